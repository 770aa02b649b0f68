package command_test

import (
	"strings"
	"testing"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/command/acl"
	"github.com/raftcask/raftcask/internal/data/keyspace"
)

func TestNewCommandAndItsRulesWaitForTheirLevel(t *testing.T) {
	if spec := acl.NeedsLevel("-delprefix"); spec != nil {
		t.Errorf("a rule for a command of the last release needs level %d", spec.Level)
	}
	command.MakeNew(t, "delprefix")
	if spec := acl.NeedsLevel("-delprefix"); spec == nil || spec.Level != keyspace.KnownLevel {
		t.Errorf("a rule for a new command waits for %v", spec)
	}
	s := newRunner(t)
	s.do("SET", "k", "v")
	for _, level := range []int{keyspace.FloorLevel, keyspace.KnownLevel} {
		if err := s.mem.Put(keyspace.Level, keyspace.FormatLevel(level), 0); err != nil {
			t.Fatal(err)
		}
		reply := s.try("DELPREFIX", "k")
		refused := strings.HasPrefix(reply.Text(), "ERR not applied: DELPREFIX needs feature level")
		if refused != (level < keyspace.KnownLevel) || refused != (s.do("EXISTS", "k").Int() == 1) {
			t.Errorf("at level %d: %s", level, reply)
		}
	}
}
