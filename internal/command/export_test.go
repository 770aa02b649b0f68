package command

import (
	"testing"

	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// MakeNew treats a command as one that the last release lacks, until the test ends.
func MakeNew(t *testing.T, name string) {
	spec, _ := Find([]byte(name))
	level(keyspace.KnownLevel).apply(spec)
	t.Cleanup(func() { spec.Level = 0 })
}
