package command

import (
	"bytes"
	"fmt"

	"github.com/raftcask/raftcask/internal/data/keyspace"
)

const (
	maxListedLeases = 1000
	// listedLeaseKeys is how many keys LEASE LIST names for each lease. A lock has one.
	listedLeaseKeys = 3
)

// runLeaseList returns the id after which the next page begins, or nil, and the leases of this page.
// The count includes the leases of other users, which are left out. So the work is bounded, and a
// page may be empty although more follow.
func runLeaseList(tx Tx, args [][]byte) Reply {
	if len(args) > 4 {
		return errSyntax
	}
	count, from := countUpTo("the count", args[2], maxListedLeases), keyspace.Leases
	if len(args) == 4 {
		id, ok := parseLeaseID(args[3])
		if !ok {
			return Err(fmt.Sprintf("ERR '%s' is not the id of a lease", Quote(args[3])))
		}
		from = after(keyspace.Lease(id[:]))
	}
	var names [][]byte
	more := false
	_, values, err := tx.Walk(keyspace.Leases, from, func(key []byte, _ Meta) Step {
		if more = len(names) == count; !more {
			names = append(names, bytes.Clone(key))
		}
		return Step{Take: !more, Stop: more}
	})
	if err != nil {
		return walkFailed(tx, err)
	}
	var leases []Reply
	next, who := Nil(), callerOf(args)
	for i, name := range names {
		l := parseLease(name, values[i], Meta{})
		if l.usableBy(who) {
			leases = append(leases, l.listed(tx))
		}
		if more && i == len(names)-1 {
			next = BulkString(l.id.String())
		}
	}
	return Array(next, Array(leases...))
}

// listed returns the lease as LEASE LIST shows it.
func (l *lease) listed(tx Tx) Reply {
	var keys []Reply
	for i := range min(l.keys, listedLeaseKeys) {
		// Since the walk, the key may have left the lease. After FLUSHDB, it leaves with a delay.
		if key, _, found := fetch(tx, keyspace.Member(l.id[:], i)); found {
			if _, exists := tx.Lookup(key); exists {
				keys = append(keys, Bulk(key))
			}
		}
	}
	return Map(
		BulkString("id"), BulkString(l.id.String()), BulkString("owner"), BulkString(l.owner),
		BulkString("ttl"), Int(l.ttl), BulkString("remaining"), Int(l.remaining(tx)), BulkString("count"), Int(int64(l.keys)),
		BulkString("keys"), Array(keys...), BulkString("description"), Bulk(notNil(l.data)),
	)
}
