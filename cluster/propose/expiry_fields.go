package propose

// This file lets the fields of hashes expire. Package command does the work when a hash's timer is
// removed, be it by the sweep or by a command that has looked the timer up.

import (
	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/sys/threshold"
)

const (
	// fieldsStep is how many fields one step of the sweep removes, from all hashes together. Other
	// writes wait for that, about 5 ms.
	fieldsStep = 256
	// fieldsInPassing is how many a command removes. The others only count as expired.
	fieldsInPassing = 16
)

// sweepFields removes a timer that has expired, unless the step has no room left for its fields.
func (tx *Tx) sweepFields(timer []byte, room *int) {
	if *room > 0 {
		tx.op.fieldRoom = room
		tx.Lookup(timer)
		tx.op.fieldRoom = nil
	}
}

// expireFields is called after a key has expired. If the key is the timer of a hash, expireFields
// removes expired fields of that hash.
func (tx *Tx) expireFields(key []byte) {
	if !keyspace.IsFieldTimer(key) {
		return
	}
	room := tx.op.fieldRoom
	if room == nil {
		room = new(threshold.Count(fieldsInPassing))
	}
	tx.cleanUp(forExpiry, func() error {
		expired, used := command.ExpireFields(tx, key, *room)
		*room -= max(used, 1)
		tx.Later(func() { tx.counters.ExpiredFields.Add(uint64(expired)) })
		return nil
	})
}

// dropFieldTimer is called before a key is replaced or deleted, with the kind that the key has.
func (tx *Tx) dropFieldTimer(key []byte, kind keyspace.Kind) {
	if timer := keyspace.FieldTimerOf(key, kind); timer != nil && tx.has(timer) {
		tx.set(effect{key: keyString(timer), deleted: true})
	}
}
