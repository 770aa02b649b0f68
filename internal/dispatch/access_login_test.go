package dispatch

import (
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/command/acl"
	"github.com/raftcask/raftcask/internal/command/eval"
)

const (
	noAuth  = "(error) NOAUTH Authentication required."
	noPerm  = "(error) NOPERM"
	learned = "(error) TRYAGAIN not applied: the users or their permissions have just changed"
)

// TestUnauthenticatedClientRunsNoCommand tries every row of the table.
func TestUnauthenticatedClientRunsNoCommand(t *testing.T) {
	c := connect(t, newDispatcher(Config{}, newFake("secret")))
	for _, spec := range command.All() {
		for _, row := range append([]*command.Spec{spec}, spec.Subs...) {
			if logsIn(row) || row.Subs != nil {
				continue
			}
			name := strings.Split(row.Name, "|")
			c.ask(strings.Join(name, " ")+strings.Repeat(" 1", max(row.Arity, -row.Arity)-len(name)), noAuth)
		}
	}
	c.ask("AUTH default wrong", "(error) WRONGPASS")
	c.ask("AUTH default secret", "OK")
	c.ask("SET k v", "OK")
	c.Reset()
	c.ask("GET k", noAuth)
}

func TestUserDoesOnlyWhatTheRulesAllow(t *testing.T) {
	b := newFake("")
	d := newDispatcher(Config{}, b)
	b.mem.Scripts = eval.New(eval.Limits{Time: time.Minute, Refuses: d.ScriptRefuses})
	admin, c := connect(t, d), connect(t, d)
	admin.ask("ACL SETUSER bob on >pw ~a* +@all -@admin", "OK")
	c.ask("AUTH bob pw", "OK")
	c.ask("ACL WHOAMI", `"bob"`)
	c.ask("SET a 1", "OK")
	for _, line := range []string{"SET b 1", "MGET a b", "RAFTCASK READ ANY GET b", "CONFIG GET x", "SLOWLOG LEN", "EVAL redis.call('set','c',1) 0"} {
		c.ask(line, noPerm)
	}
	admin.ask("EXISTS b c", "(integer) 0")
	if got := admin.ask("ACL LOG 1", ""); !strings.Contains(got, `"lua"`) || !strings.Contains(got, `"c"`) {
		t.Errorf("the script's key is not in ACL LOG: %s", got)
	}
	admin.ask("ACL SETUSER bob -set", "OK")
	c.ask("SET a 2", noPerm)
	admin.ask("ACL DELUSER bob", "(integer) 1")
	c.ask("GET a", noAuth)
	admin.ask("ACL SETUSER bob on >pw ~* +@all", "OK")
	c.ask("GET a", learned) // this is another bob
}

func TestNoWayLeadsToAReservedKey(t *testing.T) {
	c := connect(t, newDispatcher(Config{}, newFake("")))
	key := string(command.UsersKey)
	var b Batch
	for way, refused := range map[string]*command.Reply{
		"alone":       c.Add(&b, c.admit("SET "+key+" v")),
		"watched":     c.AddWatch(&b, c.admit("WATCH "+key)),
		"transaction": c.AddTransaction(&b, command.TxPlain, nil, []Request{c.admit("SET k v"), c.admit("GET " + key)}),
	} {
		if refused == nil || !strings.Contains(refused.Text(), "reserved") || b.Len() > 0 {
			t.Errorf("%s: %v, and %d commands would run", way, refused, b.Len())
		}
	}
}

func TestChangeOfAnotherUserRefusesNoCommand(t *testing.T) {
	b := newFake("")
	c := connect(t, newDispatcher(Config{}, b))
	set, list := c.admit("SET k v"), c.admit("ACL USERS")
	b.change("ACL SETUSER bob on +get")
	var batch Batch
	c.Add(&batch, set)
	if got := c.Run(&batch, Mode{})[0].String(); got != "OK" {
		t.Errorf("SET: %s", got)
	}
	if got := c.Answer(list); got.IsErr() {
		t.Errorf("ACL USERS: %s", got.String())
	}
}

func TestRequestServesOnlyItsOwnClient(t *testing.T) {
	d := newDispatcher(Config{}, newFake(""))
	r := connect(t, d).admit("FLUSHALL")
	defer func() {
		if recover() == nil {
			t.Error("another client may run it")
		}
	}()
	connect(t, d).Add(new(Batch), r)
}

// TestPasswordChangedDuringALoginLetsNobodyIn: a login with the old password had to wait behind
// guesses from the same address. Meanwhile the administrator had changed the password and closed
// all of the user's connections.
func TestPasswordChangedDuringALoginLetsNobodyIn(t *testing.T) {
	for meanwhile, want := range map[string]string{
		"ACL SETUSER bob resetpass >new": learned,
		"ACL DELUSER bob":                noAuth,
		"ACL SETUSER alice on":           "OK",
	} {
		b := newFake("secret")
		b.change("ACL SETUSER bob on >old ~* +@all")
		b.meanwhile = func(method string) {
			if method == "Login" {
				b.change(meanwhile)
			}
		}
		c := connect(t, newDispatcher(Config{}, b))
		c.ask("AUTH bob old", want)
		c.ask("SET k v", want)
	}
}

func TestCertificateGoesByCurrentUsers(t *testing.T) {
	for change, want := range map[string]string{"ACL SETUSER bob on": `"bob"`, "ACL DELUSER bob": noAuth} {
		b := newFake("secret")
		if want == noAuth {
			b.change("ACL SETUSER bob on +@all")
		}
		b.meanwhile = func(string) {
			b.change("ACL SETUSER bob +@all")
			b.change(change)
		}
		c := connectFrom(t, newDispatcher(Config{}, b), Origin{Addr: somewhere, Certified: true})
		if refused := c.LoginCertified("bob"); refused != nil {
			t.Fatal(refused)
		}
		c.ask("ACL WHOAMI", want)
	}
}

func TestLoginInAnOutageEndsOnlyIfItsPasswordHasChanged(t *testing.T) {
	withCluster(t, func(t *testing.T, f *fakeCluster, d *Dispatcher) {
		f.change("ACL SETUSER alice on >pw ~* +@all")
		f.change("ACL SETUSER bob on >pw ~* +@all")
		f.knowsUsers = true
		f.loseLeader()
		alice, bob := connect(t, d), connect(t, d)
		alice.ask("AUTH alice pw", "OK")
		bob.ask("AUTH bob pw", "OK")
		f.change("ACL SETUSER bob resetpass >new")
		f.elect()
		alice.ask("SET k v", "OK")
		bob.ask("SET k v", learned)
	})
}

func TestWithoutAPasswordOnlyThisMachineGetsIn(t *testing.T) {
	d := newDispatcher(Config{LocalOnly: true}, newFake(""))
	connectFrom(t, d, Origin{Addr: somewhere, Local: true}).ask("SET k v", "OK")
	connectFrom(t, d, Origin{Addr: somewhere, Certified: true}).ask("SET k v", "OK")
	remote := connect(t, d)
	for _, line := range []string{"GET k", "AUTH default x", "GET k"} {
		remote.ask(line, noAuth+" The cluster has no password yet")
	}
}

// TestRestartedNodeLetsNobodyInByOldUsers: the node was away while the cluster got a password. It
// learns of that while a command waits.
func TestRestartedNodeLetsNobodyInByOldUsers(t *testing.T) {
	later := acl.New("secret")
	for _, test := range []struct {
		during, line string
		mode         Mode
	}{
		{"UsersKnown", "SET k v", Mode{}},
		{"UsersKnown", "ACL SETUSER thief on", Mode{}},
		{"ExecStale", "GET k", Mode{Stale: true}},
		{"Server", "RAFTCASK READ 100 GET k", Mode{}},
	} {
		b := newFake("")
		b.meanwhile = func(method string) {
			if method == test.during {
				b.users.Store(later)
			}
		}
		c := connect(t, newDispatcher(Config{}, b))
		c.mode = test.mode
		c.ask(test.line, learned)
		c.ask(test.line, noAuth)
		c.ask("AUTH default secret", "OK")
		c.ask("GET k", "(nil)")
	}
}

func TestACLLogKeepsEtcdsKeysFromUsersOfRedis(t *testing.T) {
	d := newDispatcher(Config{}, newFake(""))
	admin, c := connect(t, d), connect(t, d)
	admin.ask("ACL SETUSER app on >pw +etcd ~/app/*", "OK")
	admin.ask("ACL SETUSER redis on >pw +@all ~*", "OK")
	c.ask("AUTH app pw", "OK")
	c.ask("ETCD GET /secret", noPerm)
	if got := admin.ask("ACL LOG", ""); !strings.Contains(got, "/secret") {
		t.Errorf("a user who may read the key gets %s", got)
	}
	c.ask("AUTH redis pw", "OK")
	if got := c.ask("ACL LOG", ""); strings.Contains(got, "/secret") || !strings.Contains(got, redacted) {
		t.Errorf("a user without +etcd gets %s", got)
	}
}
