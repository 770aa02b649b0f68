package keyspace

import (
	"bytes"
	"encoding/binary"
	"slices"
)

// The hidden keys of leases. The id of a lease begins with a hash slot, and the other keys contain
// the client's key, so each of them can be given to a group.
var (
	// Leases is followed by the id of a lease. Nobody may modify this slice.
	Leases = []byte(Prefix + "L:")
	// LeaseCount has the number of leases. Nobody may modify this slice.
	LeaseCount = []byte(Prefix + "L#")
	// LeaseClock has the time by which leases end, from level 2 on. Nobody may modify this slice.
	LeaseClock = []byte(Prefix + "L=")

	timers     = []byte(Prefix + "L@")
	deadlines  = []byte(Prefix + "L~")
	members    = []byte(Prefix + "M")
	attributes = []byte(Prefix + "A")
	lockDelays = []byte(Prefix + "W")
	// etcdDeadlines are apart from deadlines, because no flush deletes etcd's leases.
	etcdDeadlines = []byte(Prefix + "L^")
)

// Lease returns the key of a lease's record.
func Lease(id []byte) []byte { return slices.Concat(Leases, id) }

// Timer returns the key of an empty record that expires when a lease may be due.
func Timer(id []byte) []byte { return slices.Concat(timers, id) }

// LeaseOfTimer is the inverse of Timer. It returns false for any other key.
func LeaseOfTimer(key []byte) (id []byte, ok bool) { return bytes.CutPrefix(key, timers) }

// IsTimer reports whether a key is that of a timer.
func IsTimer(key []byte) bool { return bytes.HasPrefix(key, timers) }

// Deadline returns the key of the record that a renewal writes, from level 3 on.
func Deadline(id []byte) []byte {
	if len(id) != leaseIDBytes {
		return slices.Concat(etcdDeadlines, id)
	}
	return slices.Concat(deadlines, id)
}

// IsRenewed reports whether a key is one that a renewal writes: a Deadline or a Timer.
func IsRenewed(key []byte) bool {
	return IsTimer(key) || bytes.HasPrefix(key, deadlines) || bytes.HasPrefix(key, etcdDeadlines)
}

// Member returns the key of the record that names the i-th key of a lease.
func Member(id []byte, i int) []byte {
	return binary.BigEndian.AppendUint16(slices.Concat(members, id), uint16(i))
}

// AttributesOf returns the key of the record with the attributes of a client's key.
func AttributesOf(key []byte) []byte { return slices.Concat(attributes, key) }

// LockDelayOf returns the key of a record that exists while no session may lock a client's key.
func LockDelayOf(key []byte) []byte { return slices.Concat(lockDelays, key) }
