package command

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// attributes are what a key has besides its value and its expiry. They are a hidden record, which
// ordinary keys lack. A key keeps them until it is deleted, so SET pays nothing for them, and a
// deletion pays one lookup.
type attributes struct {
	lease            leaseID
	member           int    // the key's number in the lease
	flags, lockIndex uint64 // as in Consul
}

// attributesOf returns the attributes of a key, which must exist.
func attributesOf(tx Tx, key []byte) attributes {
	name := keyspace.AttributesOf(key)
	if len(name) > MaxKeyBytes || databaseOf(tx) != 0 {
		return attributes{}
	}
	value, _, found := fetch(tx, name)
	if !found || !hides(tx, name) {
		return attributes{}
	}
	return parseAttributes(value)
}

// parseAttributes reads the record that save has written. A missing record has no attributes.
func parseAttributes(value []byte) (a attributes) {
	if value == nil {
		return a
	}
	d := decoder{rest: value}
	a = attributes{flags: d.uvarint(), lockIndex: d.uvarint(), member: int(d.uvarint())}
	if copy(a.lease[:], d.rest); d.err != nil {
		must(fmt.Errorf("the attributes of a key: %w", d.err))
	}
	return a
}

func (a attributes) save(tx Tx, key []byte) {
	name, leased := keyspace.AttributesOf(key), a.lease != leaseID{}
	if !leased && a.flags == 0 && a.lockIndex == 0 {
		if len(name) <= MaxKeyBytes {
			must(tx.Delete(name))
		}
		return
	}
	b := binary.AppendUvarint(binary.AppendUvarint(binary.AppendUvarint(nil, a.flags), a.lockIndex), uint64(a.member))
	if leased {
		b = append(b, a.lease[:]...)
	}
	must(tx.Put(name, b, 0))
}

// setAttributes replaces the attributes of a key, and moves the key from its old lease to the new
// one. The key must exist at the end of the command. If the attributes are not allowed,
// setAttributes ends the command before it writes anything.
func setAttributes(tx Tx, key []byte, a attributes) {
	tx.Lookup(key) // an expired key loses its attributes now, and not after they were set
	old := attributesOf(tx, key)
	if a.member = old.member; a == old {
		return
	}
	if most := MaxKeyBytes - len(keyspace.AttributesOf(nil)); len(key) > most {
		panic(*refuse("a key with flags or a lease may have %d bytes, and this one has %d", most, len(key)))
	}
	if a.lease != old.lease {
		a.member = 0
		if a.lease != (leaseID{}) {
			a.member = join(tx, a.lease, key)
		}
		old.leave(tx)
	}
	a.save(tx, key)
}

// join adds a key to a lease, and returns its number there.
func join(tx Tx, id leaseID, key []byte) (member int) {
	l, found := findLease(tx, id)
	if l.keys >= maxLeaseKeys && justFlushed(tx) {
		l.liveMembers(tx)
		l, found = findLease(tx, id)
	}
	switch {
	case !found:
		panic(errNoLease)
	case len(key) > maxLeasedKeyBytes:
		panic(*refuse("a key with a lease may have %d bytes, and this one has %d", maxLeasedKeyBytes, len(key)))
	case l.keys >= maxLeaseKeys:
		panic(*refuse("the lease has %d keys, which is the limit", maxLeaseKeys))
	}
	must(tx.Put(keyspace.Member(id[:], l.keys), key, 0))
	l.keys++
	l.save(tx)
	return l.keys - 1
}

// leave takes the key with these attributes out of its lease. The last member fills the gap.
func (a attributes) leave(tx Tx) {
	if a.lease == (leaseID{}) {
		return
	}
	l, found := findLease(tx, a.lease)
	if !found { // it is ending
		return
	}
	l.keys--
	l.save(tx)
	last := keyspace.Member(l.id[:], l.keys)
	if a.member != l.keys {
		key, _, _ := fetch(tx, last)
		must(tx.Put(keyspace.Member(l.id[:], a.member), key, 0))
		moved := attributesOf(tx, key)
		moved.member = a.member
		moved.save(tx, key)
	}
	must(tx.Delete(last))
}

// setLease gives a key to a lease, or takes it out of its lease if the id is zero. It reports
// whether that is a change.
func setLease(tx Tx, key []byte, id leaseID) bool {
	tx.Lookup(key) // as in setAttributes
	a := attributesOf(tx, key)
	if a.lease == id {
		return false
	}
	a.lease = id
	setAttributes(tx, key, a)
	return true
}

// refuseLeased ends a command that would give a key another name, if the key has a lease. The new
// key would have none, and would stay for ever.
func refuseLeased(tx Tx, key []byte) {
	if _, found := tx.Lookup(key); found && attributesOf(tx, key).lease != (leaseID{}) {
		panic(Err("ERR the key has a lease: PERSIST takes it out of the lease"))
	}
}

// DropAttributes removes the attributes of a key. A Tx calls it when it has deleted a key that has
// some, for whatever reason.
func DropAttributes(tx Tx, key []byte) (err error) {
	defer recoverReply(&err)
	if a := attributesOf(tx, key); a != (attributes{}) {
		a.leave(tx)
		attributes{}.save(tx, key)
	}
	return nil
}

// recoverReply turns the reply with which a command would end into an error.
func recoverReply(err *error) {
	switch reason := recover().(type) { //nolint:revive // its callers defer it
	case nil:
	case Reply:
		*err = errors.New(reason.text)
	default:
		panic(reason)
	}
}

// lockDelayed reports whether a lease that had this key has ended so recently that its holder may
// not know it yet.
func lockDelayed(tx Tx, key []byte) bool {
	_, found := tx.Lookup(keyspace.LockDelayOf(key))
	return found
}
