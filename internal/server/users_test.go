package server

import (
	"bytes"
	"net"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/command/acl"
	"github.com/raftcask/raftcask/internal/server/accounts"
	"github.com/raftcask/raftcask/internal/sys/vfs"
)

// storeUsers writes the key that holds the users, as clients of the first release could.
func storeUsers(t *testing.T, s *Server, value string) {
	t.Helper()
	set, _ := command.Find([]byte("set"))
	if r := s.backend.Exec(t.Context(), []command.Call{{Spec: set, Args: [][]byte{[]byte("set"), command.UsersKey, []byte(value)}}})[0]; r.IsErr() {
		t.Fatal(r.Text())
	}
}

// restartedAccounts returns the accounts that the node would have after a start with this password.
func restartedAccounts(s *Server, password string) *accounts.Accounts {
	return accounts.New(password, s.backend.Exec, s.node.Load(), prometheus.NewRegistry(), s.log)
}

// TestResetDefaultUserWorksWhateverIsStored: and nothing of what was stored is lost.
func TestResetDefaultUserWorksWhateverIsStored(t *testing.T) {
	const later = "user bob on nopass ~* resetchannels -@all +@all of-a-later-version\n"
	s := startPorts(t, Config{})
	for value, rescued := range map[string]bool{
		"the value of a client\x00": true, "": true, "user 17": true,
		string(acl.New("lost").Text()) + later: false,
	} {
		storeUsers(t, s, value)
		a := restartedAccounts(s, "new")
		a.Given(vfs.OS(), t.TempDir(), false).Store(t.Context())
		if now, _ := s.node.Load().Group().Store().Get(command.UsersKey); string(now) != value {
			t.Errorf("%q: without a reset it becomes %q", value, now)
		}
		a.Given(vfs.OS(), t.TempDir(), true).Store(t.Context())
		if restartedAccounts(s, "").Login(t.Context(), &net.TCPAddr{}, acl.Default, "new") == nil {
			t.Errorf("%q: nobody can log in", value)
		}
		_, key, found := strings.Cut(strings.ReplaceAll(ask(s, "KEYS *"), `"`, ""), ") ")
		if rescued {
			if got := ask(s, "GETDEL "+key); got != command.BulkString(value).String() {
				t.Errorf("%q: the key %q has %s", value, key, got)
			}
		} else if now, _ := s.node.Load().Group().Store().Get(command.UsersKey); found || !bytes.HasSuffix(now, []byte(later)) {
			t.Errorf("the users are %q, and there is the key %q", now, key)
		}
	}
}

// TestNewNodeDoesNotSayThatTheUsersHaveChanged: another node has stored the same first password,
// with another salt. Clients are refused whenever Users returns another pointer.
func TestNewNodeDoesNotSayThatTheUsersHaveChanged(t *testing.T) {
	s := startPorts(t, Config{})
	same, other := restartedAccounts(s, "first"), restartedAccounts(s, "other")
	before, otherBefore := same.Users(), other.Users()
	stored := acl.New("first")
	for range 2 { // FLUSHALL writes them again
		storeUsers(t, s, string(stored.Text()))
		if same.Users() != before || other.Users() == otherBefore {
			t.Error("the users must change where the password differs, and only there")
		}
	}
	if list := same.Answer(t.Context(), bytes.Fields([]byte("ACL LIST"))).String(); !strings.Contains(list, stored.Find(acl.Default).Secrets()) {
		t.Errorf("ACL LIST has another hash than on other nodes: %s", list)
	}
	limited, err := stored.Set(acl.Default, []string{"-set"})
	if err != nil {
		t.Fatal(err)
	}
	storeUsers(t, s, string(limited.Text()))
	for _, a := range []*accounts.Accounts{same, restartedAccounts(s, "first")} {
		if a.Users().Find(acl.Default).Unlimited() {
			t.Error("the initial user keeps rights that were taken away")
		}
	}
}
