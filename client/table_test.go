package client

import (
	"strings"
	"testing"

	"github.com/raftcask/raftcask/command"
)

// rows returns the server's commands and subcommands, by the names that this package uses.
func rows() map[string]*command.Spec {
	byName := map[string]*command.Spec{}
	for _, top := range command.All() {
		for _, s := range append([]*command.Spec{top}, top.Subs...) {
			byName[strings.ToUpper(strings.ReplaceAll(s.Name, "|", " "))] = s
		}
	}
	return byName
}

func TestListsAgreeWithTheServersTable(t *testing.T) {
	table := rows()
	for name, k := range kinds {
		s := table[name]
		if s == nil {
			t.Errorf("kinds: there is no command %s", name)
			continue
		}
		writes := s.Class == command.Write && !strings.Contains(strings.Join(s.Flags, " "), "readonly")
		if k.read && (writes || s.Is(command.Audited)) {
			t.Errorf("kinds: %s changes something, and would be sent again", name)
		}
		if k.quick && (s.Is(command.Computes) || s.InCategory("blocking")) {
			t.Errorf("kinds: %s may take long, and would hold up a shared connection", name)
		}
	}
	for name := range readsKeys {
		if s := table[name]; s == nil || !s.InCategory("read") {
			t.Errorf("readsKeys: RAFTCASK READ refuses %s", name)
		}
	}
	for name, s := range table {
		if s.InCategory("read") && !kinds[name].read {
			t.Errorf("kinds lacks the read %s, so a failover would give it an unknown outcome", name)
		}
		ofEtcd := strings.HasPrefix(name, "ETCD ") // that API has no state on a connection
		if (s.Is(command.NotQueued) || s.Is(command.NotInTransaction) && !kinds[name].read && !s.Class.Data() && !ofEtcd) && !changesConnection[name] {
			t.Errorf("changesConnection lacks %s", name)
		}
		if s.Class.Data() && changesConnection[name] {
			t.Errorf("changesConnection: %s is a command on data", name)
		}
	}
}

// TestRepeatedWritesDoNotDependOnTheValue: the second try would see what the first has written.
func TestRepeatedWritesDoNotDependOnTheValue(t *testing.T) {
	for name, s := range rows() {
		for _, option := range strings.Fields("1 GET IFEQ IFNE IFREV") {
			r := newRequest(name, "k", "1", option, "1")
			args := [][]byte{[]byte(name), []byte("k"), []byte("1"), []byte(option), []byte("1")}
			if s.Arity > 0 && s.Arity < len(args) || strings.Contains(name, "EXPIRE") {
				n := min(max(s.Arity, -s.Arity), len(args))
				r.args, args = r.args[:n-1], args[:n]
			}
			if !r.onlySets() {
				continue
			}
			for _, access := range s.KeysOf(args) {
				if access.Reads() || !access.Writes() {
					t.Errorf("%s is sent again, and its access is %s", args, access)
				}
			}
		}
	}
}
