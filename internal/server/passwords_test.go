package server

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// restartWith restarts a node with other settings, and returns as soon as its ports are open.
func (m *rackMachine) restartWith(change func(cfg *Config)) {
	m.rack.t.Helper()
	m.rack.kill(m)
	m.change = change
	m.start()
	m.rack.await("the node listens", func() bool { return m.node() != nil })
}

func withPassword(password string) func(cfg *Config) {
	return func(cfg *Config) { cfg.Password = password }
}

// onlyLogin checks that of all the passwords of these tests, only one lets a client read. "" stands
// for no login. It begins with the given node.
func (r *rack) onlyLogin(first *rackMachine, want string) {
	r.t.Helper()
	check := func(m *rackMachine) {
		r.t.Helper()
		for _, password := range []string{"", "old", "new", "other"} {
			lines := "GET first"
			if password != "" {
				lines = "AUTH " + password + ";" + lines
			}
			if got := m.pipe(lines); (got == "1") != (password == want) {
				r.t.Errorf("the password must be %q, and %s answers %q with %q", want, m.name, lines, got)
			}
		}
	}
	check(first)
	r.awaitWhole()
	time.Sleep(3 * time.Second)
	for _, m := range r.machines {
		check(m)
	}
}

// withPasswords is withRack whose nodes have been started with the password "old".
func withPasswords(t *testing.T, test func(r *rack, m *rackMachine)) {
	t.Parallel()
	withRack(t, 3, nil, func(r *rack) {
		for _, m := range r.machines {
			m.restartWith(withPassword("old"))
			r.awaitWhole()
			m.dial().send("AUTH old").gets("+OK")
		}
		test(r, r.roles()[1])
	})
}

func TestPasswordFileClosesAClusterThatHasAUser(t *testing.T) {
	t.Parallel()
	for name, remembers := range map[string]bool{"restart": true, "upgrade": false} {
		t.Run(name, func(t *testing.T) {
			withRack(t, 3, nil, func(r *rack) {
				m := r.roles()[1]
				m.dial("ACL SETUSER app on >app ~* +@all")
				if !remembers {
					if err := m.disk.Remove(filepath.Join(rackDir, "default-user")); err != nil {
						r.t.Fatal(err)
					}
				}
				m.restartWith(withPassword("new"))
				r.onlyLogin(m, "new")
				m.dial("AUTH app app")
			})
		})
	}
}

func TestEditedPasswordTakesEffectAtTheNextStart(t *testing.T) {
	withPasswords(t, func(r *rack, m *rackMachine) {
		m.dial("AUTH old", "ACL SETUSER default >other -flushall")
		m.restartWith(withPassword("new"))
		r.onlyLogin(m, "new")
		m.dial("AUTH new").send("FLUSHALL").gets("-NOPERM")

		unedited := r.roles()[0]
		if unedited == m {
			unedited = r.roles()[1]
		}
		unedited.restartWith(withPassword("old"))
		r.onlyLogin(unedited, "new")
	})
}

func TestStartBringsNoRevokedPasswordBack(t *testing.T) {
	withPasswords(t, func(r *rack, m *rackMachine) {
		m.dial("AUTH old", "ACL SETUSER default resetpass >other")
		for _, password := range []string{"old", "", "old"} {
			m.restartWith(withPassword(password))
			r.onlyLogin(m, "other")
		}
		m.restartWith(withPassword("new")) // so that the cluster forgets the edit to "old"
		m.dial("AUTH new", "ACL SETUSER default resetpass >other")
		r.kill(m)
		m.disk = simdisk.NewMem()
		m.restartWith(withPassword("old"))
		r.awaitWhole()
		r.onlyLogin(m, "other")
		if !strings.Contains(r.log.String(), "RAFTCASK_PASSWORD is out of date") {
			r.t.Error("no node says that its password is out of date")
		}
	})
}

func TestEditThatIsInEffectIsNotRepeatedAfterALaterChange(t *testing.T) {
	file := filepath.Join(t.TempDir(), "password")
	withPasswords(t, func(r *rack, m *rackMachine) {
		edit := func(password string) func(cfg *Config) {
			if err := os.WriteFile(file, []byte(password), 0o600); err != nil {
				r.t.Fatal(err)
			}
			return func(cfg *Config) { cfg.Password, cfg.Sources.PasswordFile = password, file }
		}
		for _, m := range r.machines {
			m.restartWith(edit("old"))
			r.awaitWhole()
		}
		m.dial("AUTH old", "ACL SETUSER default resetpass >new")
		restart := edit("new")
		r.onlyLogin(m, "new")
		m.dial("AUTH new", "ACL SETUSER default resetpass >other")
		m.restartWith(restart)
		r.onlyLogin(m, "other")
	})
}

func TestNodeThatWasDownDuringAnEditBringsNoRevokedPasswordBack(t *testing.T) {
	withPasswords(t, func(r *rack, m *rackMachine) {
		down := r.roles()[2]
		r.kill(down)
		m.restartWith(withPassword("new"))
		r.await("the password is stored", func() bool { return m.pipe("AUTH new;GET first") == "1" })
		m.dial("AUTH new", "ACL SETUSER default reset on >other ~* &* +@all")
		down.restartWith(withPassword("new"))
		r.onlyLogin(down, "other")
		down.restartWith(withPassword("old"))
		r.onlyLogin(down, "old")
	})
}

func TestUpgradedNodeSaysAtOnceThatItsPasswordIsOutOfDate(t *testing.T) {
	withPasswords(t, func(r *rack, m *rackMachine) {
		if err := m.disk.Remove(filepath.Join(rackDir, "default-user")); err != nil {
			r.t.Fatal(err)
		}
		m.restartWith(withPassword("new"))
		r.await("the node warns", func() bool { return strings.Contains(r.log.String(), "RAFTCASK_PASSWORD is out of date") })
		r.onlyLogin(m, "old")
	})
}

func TestForgottenResetUndoesNoLaterChange(t *testing.T) {
	withPasswords(t, func(r *rack, m *rackMachine) {
		reset := func(cfg *Config) { cfg.Password, cfg.ResetDefaultUser = "old", true }
		m.dial("AUTH old", "ACL SETUSER default resetpass >other -get")
		m.restartWith(reset)
		r.onlyLogin(m, "old")
		m.dial("AUTH old", "ACL SETUSER default resetpass >new")
		m.restartWith(reset)
		r.onlyLogin(m, "new")
	})
}

func TestEtcdsAuthEnableShutsTheRedisPortToo(t *testing.T) {
	t.Parallel()
	withRack(t, 3, nil, func(r *rack) {
		m := r.roles()[1]
		anybody := m.dial("ETCD AUTH ALL ADDUSER root >old", "ETCD AUTH ALL GRANT root root", "ETCD AUTH ALL ENABLE")
		anybody.send("ACL SETUSER guest on >guest ~* +etcd").gets(`-NOAUTH Authentication required. Since etcd's "auth enable"`)
		r.onlyLogin(m, "old")
		admin := m.dial("AUTH old", "ETCD AUTH ALL PASSWORD root >new")
		r.onlyLogin(m, "new")
		admin.send("ETCD AUTH ALL DISABLE").gets("+OK")
		m.dial().send("SET k v").gets("+OK")
		m.dial("ETCD AUTH ALL ENABLE")
		m.restartWith(withPassword("other"))
		r.onlyLogin(m, "other")
	})
}
