package command_test

import (
	"strings"
	"testing"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/command/commandtest"
	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// TestClientOfAnOldNodeCannotSetTheLevel: a node without levels does not know the key, and forwards
// the command. With a level that no version knows, no node would start again.
func TestClientOfAnOldNodeCannotSetTheLevel(t *testing.T) {
	set, _ := command.Find([]byte("set"))
	mem := commandtest.New()
	reply := mem.Exec([]command.Call{{Spec: set, Args: [][]byte{[]byte("SET"), keyspace.Level, []byte("9")}}})[0]
	if _, stored := mem.Lookup(keyspace.Level); stored || !strings.Contains(reply.Text(), "reserved") {
		t.Errorf("got %s; stored: %t", reply, stored)
	}
}
