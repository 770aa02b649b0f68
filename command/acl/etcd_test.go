package acl

import (
	"strings"
	"testing"

	"github.com/raftcask/raftcask/command"
)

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
