package acl

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/internal/command"
)

func TestRolesAreStoredAndReachOnlyTheirRanges(t *testing.T) {
	users, err := New("").Set("ops", []string{"on", "+@all", "-acl|setuser", "~*"})
	for _, change := range []string{"ADDUSER,app,", "ADDROLE,a b", "PERMIT,a b,b\n,d,READ", "PERMIT,a b,d,f,READWRITE", "PERMIT,a b,x,,READ", "GRANT,app,a b", "ADDUSER,root,", "GRANT,root,root", "ENABLE"} {
		if err != nil {
			t.Fatalf("before %s: %v", change, err)
		}
		users, err = users.ChangeEtcd(strings.Split(ScopeEtcd+","+change, ","))
	}
	stored, parseErr := Parse(users.Text())
	if err != nil || parseErr != nil || string(stored.Text()) != string(users.Text()) || !stored.Etcd().Required() {
		t.Fatalf("%v, %v: %s", err, parseErr, users.Text())
	}
	for line, allowed := range map[string]bool{
		"app ETCD GET c": true, "app ETCD KEYS d": true, "app ETCD GET x": true, "app ETCD KEYS x": false, "app ETCD GET f": false, "app ETCD KEYS b": false,
		"app GET c": false, "app ETCD COMPACT 1": false, "app ETCD AUTH ETCD DISABLE": false, "ops ETCD AUTH ETCD DISABLE": false,
		"root ETCD COMPACT 1": true, "root ETCD AUTH ETCD DISABLE": true, "root ETCD AUTH ALL DISABLE": false, "root GET c": false, "default ETCD AUTH ALL DISABLE": true,
	} {
		words := bytes.Fields([]byte(line))
		spec, _ := command.Find(words[1])
		if got := stored.Find(string(words[0])).Check(spec, words[1:]) == nil; got != allowed {
			t.Errorf("%s: %t", line, got)
		}
	}
	if _, err := stored.ChangeEtcd([]string{ScopeEtcd, "PASSWORD", "ops", ">mine"}); !errors.Is(err, errNotYours) {
		t.Errorf("root takes over a user of Redis: %v", err)
	}
}

func TestRightsOnRedisGiveNoneOnEtcd(t *testing.T) {
	for _, c := range []struct {
		user, rules, command string
		allowed              bool
	}{
		{"app", "+@all ~*", "ETCD GET key", false},
		{"app", "+@read +@admin ~*", "ETCD KEYS k", false},
		{"app", "+@all ~*", "RAFTCASK READ ANY ETCD GET key", false},
		{"app", "+etcd ~k*", "ETCD GET key", true},
		{"app", "+etcd ~k*", "ETCD GET other", false},
		{"app", "+etcd ~ke*", "ETCD KEYS k", false},
		{"app", "+etcd %R~*", "ETCD COMPACT 1", false},
		{"app", "+etcd ~k*", "ETCD IMPORT 1", false},
		{Default, "+@all ~*", "ETCD GET key", true},
		{Default, "+@read ~*", "ETCD GET key", false},
		{Default, "+@all -etcd ~*", "ETCD GET key", false},
	} {
		u := newUser(c.user, "")
		for rule := range strings.FieldsSeq("on " + c.rules) {
			if err := u.apply(rule); err != nil {
				t.Fatal(err)
			}
		}
		var args [][]byte
		for word := range strings.FieldsSeq(c.command) {
			args = append(args, []byte(word))
		}
		spec, _ := command.Find(args[0])
		if got := u.Check(spec, args) == nil; got != c.allowed {
			t.Errorf("%s with %s may run %s: %t", c.user, c.rules, c.command, got)
		}
	}
}

func TestRuleAgainstEtcdOverridesRoles(t *testing.T) {
	users, err := New("").ChangeEtcd([]string{ScopeEtcd, "ADDUSER", "ada", ""})
	if err == nil {
		users, err = users.ChangeEtcd([]string{ScopeEtcd, "GRANT", "ada", "root"})
	}
	if err != nil {
		t.Fatal(err)
	}
	for rules, want := range map[string]string{
		"-@all": "GET COMPACT AUTH", "-etcd": "", "-etcd|compact": "GET AUTH", "-etcd|auth": "GET COMPACT", "-etcd +etcd|get": "GET", "-etcd +etcd": "GET COMPACT AUTH",
	} {
		changed, err := users.Set("ada", strings.Fields(rules))
		if err != nil {
			t.Fatal(err)
		}
		var allowed []string
		for _, line := range []string{"ETCD GET key", "ETCD COMPACT 1", "ETCD AUTH ETCD DISABLE"} {
			words := bytes.Fields([]byte(line))
			if spec, _ := command.Find(words[0]); changed.Find("ada").Check(spec, words) == nil {
				allowed = append(allowed, string(words[1]))
			}
		}
		if got := strings.Join(allowed, " "); got != want {
			t.Errorf("the role root with %s allows %q, want %q", rules, got, want)
		}
	}
	shown := users.Find("ada").describe().Elems()
	if last := shown[len(shown)-2:]; string(last[0].Bytes()) != "roles" || string(last[1].Elems()[0].Bytes()) != "root" {
		t.Errorf("ACL GETUSER ends with %v", last)
	}
}
