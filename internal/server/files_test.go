package server

import (
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/server/admin/doctor"
	"github.com/raftcask/raftcask/internal/sys/certs"
	"github.com/raftcask/raftcask/internal/sys/certs/certtest"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
	"github.com/raftcask/raftcask/transport"
)

// filed is a rack whose nodes have a secret and certificates in files.
type filed struct {
	*rack
	dir string
	ca  certtest.Pair
}

func (f *filed) put(m *rackMachine, name, text string) {
	if err := os.WriteFile(filepath.Join(f.dir, m.name+name), []byte(text), 0o600); err != nil {
		f.t.Fatal(err)
	}
}

// issue gives a machine a certificate, and one authority to trust.
func (f *filed) issue(m *rackMachine, by, trusted certtest.Pair) {
	own := by.Issue(f.t, m.name, -time.Hour, certtest.Year)
	f.put(m, ".crt", certtest.Text(f.t, own.Cert))
	f.put(m, ".key", certtest.Text(f.t, own.Key))
	f.put(m, ".ca", certtest.Text(f.t, trusted.Cert))
}

// servesFor fails unless each node takes writes all the time.
func (f *filed) servesFor(seconds int, when string) {
	f.t.Helper()
	for range seconds {
		for _, m := range f.machines {
			if got := m.do("SET k v"); got != "+OK" || !m.ready() {
				f.t.Fatalf("%s, %s answers %s", when, m.name, got)
			}
		}
		time.Sleep(time.Second)
	}
}

// usesOnly reports whether a node has a certificate of this authority, and trusts no other.
func (m *rackMachine) usesOnly(ca certtest.Pair) bool {
	chain, trusted := m.server.Load().supervisor.current.Load().secrets.Credentials().Certificates()
	return len(trusted) == 1 && trusted[0].Equal(ca.Parsed) && certs.Signer(chain, trusted) != nil
}

func withFiles(t *testing.T, pki bool, test func(f *filed, secret string)) {
	withRack(t, 3, nil, func(r *rack) {
		f, secret := &filed{r, t.TempDir(), certtest.Authority(r.t)}, transport.NewSecret().Text()
		r.kill(r.machines...)
		r.client.Kill()
		r.client = r.net.Start(netip.MustParseAddr("127.0.0.1"))
		for _, m := range r.machines {
			f.put(m, ".secret", secret)
			f.issue(m, f.ca, f.ca)
			m.change = func(cfg *Config) {
				base := filepath.Join(f.dir, m.name)
				if cfg.Access = (Access{SecretFile: base + ".secret"}); pki {
					cfg.Access.PKI = &transport.PKI{Cert: base + ".crt", Key: base + ".key", CA: base + ".ca"}
				}
			}
		}
		r.start(r.machines...)
		r.awaitWhole()
		time.Sleep(5 * time.Second)
		test(f, secret)
	})
}

func TestWrongCertificateFilesCutNoNodeOff(t *testing.T) {
	t.Parallel()
	withFiles(t, true, func(f *filed, _ string) {
		m, other := f.leader(), certtest.Authority(f.t)
		for _, wrong := range [][2]certtest.Pair{{other, f.ca}, {f.ca, other}, {other, other}} {
			f.issue(m, wrong[0], wrong[1])
			f.servesFor(10, "after a mistake")
		}
		if !strings.Contains(f.log.String(), "put its authority into --peer-ca on all nodes") {
			f.t.Error("the log names no procedure")
		}
		f.issue(m, f.ca, f.ca)
		f.await("the mistake is forgotten", func() bool { return m.usesOnly(f.ca) })
	})
}

func TestMistakenAuthorityIsNotTrustedOnceTheOldFileIsBack(t *testing.T) {
	t.Parallel()
	withFiles(t, true, func(f *filed, _ string) {
		m := f.roles()[1]
		f.put(m, ".ca", certtest.Text(f.t, certtest.Authority(f.t).Cert))
		f.await("the node reads the file", func() bool { return !m.usesOnly(f.ca) })
		f.put(m, ".ca", certtest.Text(f.t, f.ca.Cert))
		f.await("the mistake is forgotten", func() bool { return m.usesOnly(f.ca) })
	})
}

func TestExpiredCopyOfTheAuthorityCutsNoNodeOff(t *testing.T) {
	t.Parallel()
	withFiles(t, true, func(f *filed, _ string) {
		m := f.roles()[1]
		f.put(m, ".ca", f.ca.Expired(f.t))
		f.servesFor(5, "after the mistake")
		for _, other := range f.machines { // only new connections check certificates
			if other != m {
				f.kill(other)
				f.start(other)
			}
		}
		f.awaitWhole()
	})
}

func TestAuthorityOfNodesChangesInAnyOrderAndDoesNotComeBack(t *testing.T) {
	t.Parallel()
	withFiles(t, true, func(f *filed, _ string) {
		next := certtest.Authority(f.t)
		for _, ca := range []certtest.Pair{next, f.ca} {
			for _, m := range f.machines {
				f.issue(m, ca, ca)
				f.servesFor(10, "during the change")
			}
			f.servesFor(5, "after the change")
			for _, m := range f.machines {
				if !m.usesOnly(next) {
					f.t.Fatalf("%s still uses the old authority, or does so again", m.name)
				}
			}
		}
	})
}

func TestNodeHealsWhileItsFilesAreWrong(t *testing.T) {
	t.Parallel()
	withFiles(t, true, func(f *filed, _ string) {
		m := f.roles()[1]
		f.put(m, ".secret", "")
		f.put(m, ".key", "")
		before := m.node()
		m.disk = simdisk.NewMem()
		m.mount.use(m.disk)
		f.set("k", "v")
		f.await("the node restarts within its process", func() bool { return m.end.Load() != nil || m.node() != before })
		f.awaitWhole()
	})
}

func TestMemberThatStartedWithAWrongSecretTakesTheRightOne(t *testing.T) {
	t.Parallel()
	withFiles(t, false, func(f *filed, secret string) {
		m := f.roles()[1]
		f.kill(m)
		f.put(m, ".secret", transport.NewSecret().Text())
		f.start(m)
		time.Sleep(20 * time.Second)
		f.put(m, ".secret", secret)
		f.awaitWhole()
	})
}

func TestLogAndDoctorNameTheSettingsThatHaveNoEffect(t *testing.T) {
	t.Parallel()
	withFiles(t, true, func(f *filed, _ string) {
		m := f.roles()[1]
		base, files := filepath.Join(f.dir, m.name), m.change
		f.put(m, ".yaml", "voters: 1")
		f.put(m, ".password", "first")
		m.change = func(cfg *Config) {
			files(cfg)
			cfg.Password, cfg.Policy.Voters = "first", 1
			cfg.Sources = Sources{File: base + ".yaml", PasswordFile: base + ".password", Given: []string{"voters"}}
		}
		m.stop()
		f.start(m)
		f.awaitWhole()
		time.Sleep(10 * time.Second)
		findings := func() string {
			return fmt.Sprint(doctor.Check(doctor.Answer{Members: f.leader().node().Members(f.t.Context())}).Findings)
		}
		if got := findings(); strings.Contains(got, "no effect") || strings.Contains(got, "not used") || strings.Contains(got, "has changed") {
			f.t.Errorf("before any change: %s", got)
		}
		f.put(m, ".yaml", "voters: 3")
		f.put(m, ".password", "second")
		f.put(m, ".secret", transport.NewSecret().Text())
		f.put(m, ".key", "")
		apply, _ := m.server.Load().resp.Settings()[0].Set("7") // maxclients
		apply()
		time.Sleep(votesTime)
		for _, want := range []string{
			"file of settings has changed", "Restart one node to give default this password", "rotate-secret", "--peer-key", "--voters 1 takes no vote away", "CONFIG SET maxclients 100",
		} {
			if n := strings.Count(f.log.String(), want); n != 1 || !strings.Contains(findings(), want) {
				f.t.Errorf("%q is %d times in the log, and doctor says %s", want, n, findings())
			}
		}
	})
}
