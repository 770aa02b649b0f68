package command

// A lease is a deadline that its holder moves forward, and that many keys share. It has these
// hidden records (package keyspace):
//
//   - The lease itself. It never expires, so a lease can be renewed until one entry removes it with
//     all its keys. Nobody ever sees some of its keys without the others.
//   - A timer, which expires no later than the deadline. Only the leader's sweep looks at it; see
//     ExpireLease.
//   - The deadline that its last renewal has set, if any. So a renewal only reads the lease itself,
//     and need not wait for a long command that has given the lease a key.
//   - One member for each key, numbered without gaps, so that the keys can be found without an
//     ordered index. The key's attributes point back to its member (lease_attributes.go).
//
// A renewal is a write. So an election does not restart the time, and a deposed leader can neither
// renew nor end a lease. Outages do not count against a lease; see lease_clock.go.

import (
	"bytes"
	"crypto/rand"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/note"
)

var leaseRows = []*Spec{
	explained(container(row("lease", -2, Connection, "", noKeys, "generic", "7.4.0", "subcommand [argument ...]", "Manage leases, which delete their keys unless a client renews them.", nil, differs("Redis lacks this command.")),
		leaseRow("grant", 3, Write, grow, "milliseconds", "Create a lease, and return its id.", runLeaseGrant),
		leaseRow("renew", 3, Write, writeFast, "id", "Reset the TTL of a lease.", runLeaseRenew),
		leaseRow("revoke", 3, Write, write, "id", "Revoke a lease, and delete its keys atomically.", runLeaseRevoke),
		row("lease|list", -3, ReadAll, read+" noscript", noKeys, "generic", "7.4.0", "count [after-id]", "List the leases that the user may examine, in the order of their ids.", runLeaseList, NeedsCaller, ownRecords, Walks, differs("Redis lacks this command.")),
		leaseRow("info", -3, Read, read, "id [KEYS]", "Return the owner of a lease, its TTL and its keys.", runLeaseInfo))),
}

func leaseRow(name string, arity int, class Class, flags, syntax, summary string, run func(Tx, [][]byte) Reply) *Spec {
	return row("lease|"+name, arity, class, flags+" noscript", noKeys, "generic", "7.4.0", syntax, summary, run, NeedsCaller, ownRecords, differs("Redis lacks this command."))
}

const (
	minLeaseMillis = 100
	maxLeaseMillis = 365 * 24 * 3600 * 1000
	maxLeases      = 1_000_000
	// These two keep the entry that ends a lease below 32 MiB.
	maxLeaseKeys      = 10_000
	maxLeasedKeyBytes = 1 << 10
	// maxReleasedBytes limits the values that the end of a lease writes again.
	maxReleasedBytes = 16 << 20
)

var errNoLease = Err("NOLEASE no such lease: it has ended, or never existed")

// leaseID is a hash slot in two bytes, and 14 random ones. The zero value means no lease.
type leaseID [16]byte

// String has the form of a UUID, which clients of Consul expect of a session.
func (id leaseID) String() string {
	return fmt.Sprintf("%x-%x-%x-%x-%x", id[:4], id[4:6], id[6:8], id[8:10], id[10:])
}

func parseLeaseID(text []byte) (id leaseID, ok bool) {
	if len(text) != 36 {
		return id, false
	}
	digits := bytes.ReplaceAll(text, []byte("-"), nil)
	if len(digits) != 2*len(id) {
		return id, false
	}
	_, err := hex.Decode(id[:], digits)
	return id, err == nil && bytes.EqualFold(text, []byte(id.String()))
}

// lease is the record of a lease.
type lease struct {
	id        leaseID
	ttl       int64 // in ms; 0: the lease never ends by itself
	deadline  int64 // by the lease clock; see also renewedUntil
	owner     string
	keys      int
	release   bool   // the keys outlive the lease
	lockDelay int64  // for how many ms after the end no session may lock its keys
	data      []byte // belongs to the front end that has asked for the lease
	revision  uint64 // of the record; not stored in it
}

func (l *lease) save(tx Tx) {
	var release byte
	if l.release {
		release = 1
	}
	b := []byte{release}
	for _, n := range []int64{l.ttl, l.deadline, l.lockDelay, int64(l.keys)} {
		b = binary.AppendVarint(b, n)
	}
	b = append(binary.AppendUvarint(b, uint64(len(l.owner))), l.owner...)
	must(tx.Put(keyspace.Lease(l.id[:]), append(b, l.data...), 0))
}

// parseLease is the inverse of save.
func parseLease(key, value []byte, meta Meta) lease {
	d := decoder{rest: value}
	l := lease{release: d.byte() == 1, ttl: d.varint(), deadline: d.varint(), lockDelay: d.varint(), keys: int(d.varint()), owner: string(d.bytes())}
	copy(l.id[:], key[len(keyspace.Leases):])
	l.data, l.revision = d.rest, meta.Version
	if d.err != nil {
		must(fmt.Errorf("the record of lease %s: %w", l.id, d.err))
	}
	return l
}

// findLease returns a lease that has not ended. Its deadline may have passed.
func findLease(tx Tx, id leaseID) (lease, bool) {
	key := keyspace.Lease(id[:])
	value, meta, found := fetch(tx, key)
	if !found || !hides(tx, key) {
		return lease{}, false
	}
	return parseLease(key, value, meta), true
}

// grantLease gives a new lease its id, and starts its time.
func grantLease(tx Tx, l *lease) {
	countLeases(tx, 1)
	_, _ = rand.Read(l.id[:]) // never fails
	l.id[0] &= 0x3f           // there are 16,384 slots
	l.start(tx)
}

func countLeases(tx Tx, change int64) {
	value, _, _ := fetch(tx, keyspace.LeaseCount)
	n, _ := ParseInt(value)
	switch n += change; {
	case change > 0 && n > maxLeases:
		panic(*refuse("the cluster has %d leases, which is the limit", maxLeases))
	case n > 0:
		must(tx.Put(keyspace.LeaseCount, strconv.AppendInt(nil, n, 10), 0))
	default:
		must(tx.Delete(keyspace.LeaseCount))
	}
}

func (l *lease) start(tx Tx) {
	if l.ttl > 0 {
		l.deadline = startTimer(tx, l.id[:], l.ttl)
	}
	l.save(tx)
}

func (l *lease) renew(tx Tx) {
	if l.ttl == 0 {
		l.save(tx)
		return
	}
	renewApart(tx, l.id[:], l.ttl)
}

// end removes the lease, and deletes or releases its keys. It returns their number.
func (l *lease) end(tx Tx) (keys int) {
	must(tx.Delete(keyspace.Lease(l.id[:]))) // first, so that its keys need not leave it one by one
	countLeases(tx, -1)
	room, class, event := maxReleasedBytes, eventGeneric, "del"
	if l.remaining(tx) == 0 {
		class, event = note.Expired, "expired"
	}
	must(stopTimer(tx, l.id[:]))
	for i := range l.keys {
		member := keyspace.Member(l.id[:], i)
		key, _, _ := fetch(tx, member)
		must(tx.Delete(member))
		meta, found := tx.Lookup(key)
		if !found {
			continue
		}
		keys++
		if l.lockDelay > 0 {
			must(tx.Put(keyspace.LockDelayOf(key), nil, tx.Latest()+l.lockDelay))
		}
		if !l.release {
			must(tx.Delete(key))
			notify(tx, class, event, key)
			continue
		}
		a := attributesOf(tx, key)
		a.lease = leaseID{}
		a.save(tx, key)
		if room -= meta.ValueLen; room >= 0 { // a new revision tells watchers that the key is free
			value, _, _ := fetchAny(tx, key)
			rewrite(tx, key, value, meta.ExpireAt, meta.Kind)
		}
	}
	return keys
}

// ExpireLease ends the lease with the given timer (package keyspace), if its deadline has passed by
// grace. Otherwise it sets the timer again. The leader calls it for each timer that has expired.
// grace is how long a renewal that was sent in time may still be on its way.
func ExpireLease(tx Tx, timer []byte, grace time.Duration) (err error) {
	defer recoverReply(&err)
	id, _ := keyspace.LeaseOfTimer(timer)
	if len(id) == len(leaseID{}) {
		if l, found := findLease(tx, leaseID(id)); found && timerDue(tx, id, l.deadline, grace) {
			l.end(tx)
		}
	}
	if len(id) == etcdTimerBytes {
		expireEtcdLease(tx, id, grace)
	}
	tx.Lookup(timer) // deletes a stray with this name
	return nil
}

// usableBy reports whether a user may renew, revoke and examine the lease.
func (l *lease) usableBy(who Caller) bool { return !who.Limited || who.User == l.owner }

func callerOf(args [][]byte) Caller { return (&Call{Args: args}).Caller() }

// liveLease returns the lease that an argument names.
func liveLease(tx Tx, text []byte) lease {
	needFirstDatabase(tx)
	id, ok := parseLeaseID(text)
	if !ok {
		panic(Err(fmt.Sprintf("ERR '%s' is not the id of a lease: LEASE GRANT returns one", Quote(text))))
	}
	l, found := findLease(tx, id)
	if !found {
		panic(errNoLease)
	}
	return l
}

func needFirstDatabase(tx Tx) {
	if databaseOf(tx) != 0 {
		panic(Err("ERR leases exist only in database 0"))
	}
}

// ownLease returns the lease that a subcommand names.
func ownLease(tx Tx, args [][]byte) lease {
	l := liveLease(tx, args[2])
	if !l.usableBy(callerOf(args)) {
		panic(Err("NOPERM the lease belongs to another user"))
	}
	return l
}

func runLeaseGrant(tx Tx, args [][]byte) Reply {
	needFirstDatabase(tx)
	ttl, ok := ParseInt(args[2])
	if !ok || ttl < minLeaseMillis || ttl > maxLeaseMillis {
		return Err(fmt.Sprintf("ERR the time of a lease must be a whole number of milliseconds from %d to %d", minLeaseMillis, int64(maxLeaseMillis)))
	}
	l := lease{ttl: ttl, owner: callerOf(args).User}
	grantLease(tx, &l)
	return BulkString(l.id.String())
}

func runLeaseRenew(tx Tx, args [][]byte) Reply {
	l := ownLease(tx, args)
	l.renew(tx)
	return Int(l.ttl)
}

func runLeaseRevoke(tx Tx, args [][]byte) Reply {
	l := ownLease(tx, args)
	return Int(int64(l.end(tx)))
}

func runLeaseInfo(tx Tx, args [][]byte) Reply {
	if len(args) > 4 || len(args) == 4 && !IsWord(args[3], "KEYS") {
		return errSyntax
	}
	l := ownLease(tx, args)
	fields := []Reply{
		BulkString("owner"), BulkString(l.owner), BulkString("ttl"), Int(l.ttl), BulkString("remaining"), Int(l.remaining(tx)),
		BulkString("count"), Int(int64(l.keys)),
	}
	if len(args) == 4 || justFlushed(tx) {
		keys := l.liveMembers(tx)
		if fields[len(fields)-1] = Int(int64(len(keys))); len(args) == 4 {
			fields = append(fields, BulkString("keys"), Array(keys...))
		}
	}
	return Map(fields...)
}

// justFlushed reports whether leases may still have members that FLUSHDB has deleted.
func justFlushed(tx Tx) bool {
	_, found := tx.Lookup(keyspace.Scope(0).Marker())
	return found
}

// liveMembers is members without the keys that FLUSHDB has deleted. In a write, those leave the lease.
func (l *lease) liveMembers(tx Tx) []Reply {
	if !justFlushed(tx) {
		return l.members(tx)
	}
	return slices.DeleteFunc(l.members(tx), func(key Reply) bool {
		_, found := tx.Lookup(key.Bytes())
		return !found
	})
}

// remaining returns the milliseconds until the lease ends, or -1 if it never ends by itself.
func (l *lease) remaining(tx Tx) int64 {
	if l.ttl == 0 {
		return -1
	}
	return min(max(max(l.deadline, renewedUntil(tx, l.id[:]))-leaseNow(tx), 0), l.ttl)
}

// members returns the keys that the lease has at one moment, which may be later than that of l.
func (l *lease) members(tx Tx) (keys []Reply) {
	// Members have no gaps, so a missing one shows that all were read.
	for n := l.keys + 1; ; n = min(2*n, maxLeaseKeys+1) {
		names := make([][]byte, n)
		for i := range names {
			names[i] = keyspace.Member(l.id[:], i)
		}
		values, err := tx.GetAll(names, maxReplyBytes)
		must(err)
		for _, key := range values {
			if key == nil {
				return keys
			}
			keys = append(keys, Bulk(key))
		}
		keys = nil
	}
}
