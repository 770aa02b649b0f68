package command

import (
	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// changesRows has CHANGES. It reads the log and not the keys, so the dispatcher answers it.
var changesRows = []*Spec{
	row("changes", -1, Server, "readonly noscript blocking", []keyRange{{next: nextWatched}}, "generic", "7.4.0",
		"[AFTER cursor] [BLOCK ms] [COUNT count] [NOVALUES] [KEY key ...] [PREFIX prefix ...]",
		"Return the changes of keys after a cursor, and the next cursor. Repeat KEY or PREFIX for each key or prefix.", nil,
		NotInTransaction, level(keyspace.LevelRanges), in("read"), in("blocking"), differs("Redis lacks this command.")),
}

// nextWatched implements keyRange.next for CHANGES.
func nextWatched(args [][]byte, after int) (int, Access) {
	for i := after + 1; i+1 < len(args); i++ {
		switch {
		case IsWord(args[i], "KEY"):
			return i + 1, reads
		case IsWord(args[i], "PREFIX"):
			return i + 1, reads | prefixed
		case !IsWord(args[i], "NOVALUES"):
			i++
		}
	}
	return 0, 0
}
