package resp

import (
	"slices"
	"testing"

	"github.com/raftcask/raftcask/internal/command"
)

// TestReplyOfManyMissingKeysCountsWithItsMemory: on the wire such a reply has 5 bytes for a key.
func TestReplyOfManyMissingKeysCountsWithItsMemory(t *testing.T) {
	const keys = 1000
	mget := command.Array(slices.Repeat([]command.Reply{command.Nil()}, keys)...)
	if got := size([]command.Reply{command.Array(mget)}); got < 40*keys {
		t.Errorf("%d bytes for %d keys", got, keys)
	}
}
