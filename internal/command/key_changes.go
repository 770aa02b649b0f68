package command

import (
	"strconv"

	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// changesRows has CHANGES. It reads the log and not the keys, so the dispatcher answers it.
var changesRows = []*Spec{
	row("changes", -1, Server, "readonly noscript blocking", []keyRange{{next: nextWatched}}, "generic", "7.4.0",
		"[AFTER cursor] [BLOCK ms] [COUNT count] [NOVALUES] [DETAILS] [KEY key ...] [PREFIX prefix ...]",
		"Return the changes of keys after a cursor, and the next cursor. Repeat KEY or PREFIX for each key or prefix.", nil,
		NotInTransaction, in("read"), in("blocking"), differs("Redis lacks this command.")),
}

// nextWatched implements keyRange.next for CHANGES.
func nextWatched(args [][]byte, after int) (int, Access) {
	for i := after + 1; i+1 < len(args); i++ {
		switch {
		case IsWord(args[i], "KEY"):
			return i + 1, reads
		case IsWord(args[i], "PREFIX"):
			return i + 1, reads | prefixed
		case !IsWord(args[i], "NOVALUES") && !IsWord(args[i], "DETAILS"):
			i++
		}
	}
	return 0, 0
}

// ChangeDetails returns a read for CHANGES DETAILS. Its reply is that of the function build, which
// gets the means to explain the records of the log.
func ChangeDetails(build func(Details) Reply) Call {
	run := func(tx Tx, _ [][]byte) Reply {
		correction, err := Correction(tx)
		must(err)
		return build(Details{correction})
	}
	return Call{Spec: &Spec{Name: "changes", Class: Read, Run: run}, Args: [][]byte{[]byte("CHANGES")}}
}

// Details makes the two fields that CHANGES DETAILS adds to an event.
type Details struct{ correction int64 }

// OfKey returns what TYPE and PEXPIRETIME answer for a record.
func (d Details) OfKey(kind keyspace.Kind, expireAt int64) (typeName, expires Reply) {
	if expireAt == 0 {
		return BulkString(kind.String()), Int(-1)
	}
	return BulkString(kind.String()), Int(shifted(expireAt, d.correction))
}

// OfAttributes returns the flags and the lease in a record of attributes, as CONSUL GET has them.
func (Details) OfAttributes(record []byte) (flags, lease Reply) {
	k := consulKey{attributes: parseAttributes(record)}
	return BulkString(strconv.FormatUint(k.flags, 10)), BulkString(k.session())
}
