package mvcc

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"github.com/raftcask/raftcask/internal/sys/threshold"
)

const (
	// MinTTL and maxTTL are those of etcd with its default timeouts, in seconds.
	MinTTL    = 2
	maxTTL    = 9_000_000_000
	maxLeases = 1_000_000
	// These two keep the end of a lease within the limits of a request, so that it is never refused.
	maxLeaseKeys     = 100_000
	maxLeaseKeyBytes = 8 << 20
	// A lease with more than wholeKeys ends in steps of stepKeys, each with a revision of its own.
	// All writes of etcd's API wait for a step, and 100,000 keys would take seconds.
	wholeKeys = 10_000
	stepKeys  = 2_500
)

// lease is the record of a lease. Its keys are records of their own.
type lease struct {
	id             int64
	ttl            int64 // in seconds; 0: the lease has ended, and some of its keys are still there
	deadline       int64 // by Records.Now; Records.RenewedUntil may know a later one; 0: a placeholder
	keys, keyBytes int64
	owner          []byte // the user who has granted it; empty if it was imported
}

func idBytes(id int64) []byte { return binary.BigEndian.AppendUint64(nil, uint64(id)) }

func leaseKey(id int64) []byte { return name(leasePrefix, idBytes(id), nil) }

func (l *lease) code(c *coder) {
	c.ints(&l.ttl, &l.deadline, &l.keys, &l.keyBytes)
	c.bytes(&l.owner)
}

func decodeLease(id int64, record []byte) *lease {
	l, c := &lease{id: id}, reading(record)
	l.code(&c)
	must(c.end(errDamaged))
	return l
}

// live reports whether a lease exists and has not ended. Its deadline may have passed.
func (l *lease) live() bool { return l != nil && l.ttl > 0 }

// findLease returns nil if nothing is left of the lease.
func (s *store) findLease(id int64) *lease {
	if record, found := s.get(leaseKey(id)); found {
		return decodeLease(id, record)
	}
	return nil
}

func (s *store) needLease(id int64) *lease {
	l := s.findLease(id)
	if !l.live() {
		must(ErrNoLease)
	}
	return l
}

func (s *store) saveLease(l *lease) {
	var c coder
	l.code(&c)
	must(s.records.Put(leaseKey(l.id), c.b)) // it replaces itself, so it does not count as written
}

// ErrKeysChanged refuses a request whose node has checked other keys than the lease has now.
const ErrKeysChanged Error = "raftcask: the keys of the lease have just changed; try again"

// Fingerprint stands for the keys in the Result of TimeToLive.
func Fingerprint(keys []KeyValue) []byte {
	sum := sha256.New()
	for i := range keys {
		_, _ = sum.Write(binary.AppendUvarint(nil, uint64(len(keys[i].Key)))) // never fails
		_, _ = sum.Write(keys[i].Key)
	}
	return sum.Sum(nil)
}

// runLease leaves it to the client's node to check the right to a lease's keys. That node may lag.
// So a request that would delete or show the keys of another user's lease must have the Fingerprint
// of the checked ones.
func (s *store) runLease(r *Request, user string) Result {
	own := func(l *lease) bool { return r.AnyOwner || user != "" && string(l.owner) == user }
	switch r.Verb {
	case Grant:
		return Result{TTL: s.grant(r, user).ttl}
	case Leases:
		return Result{Leases: s.listLeases(own)}
	case Renew:
		results := make([]Result, len(r.Then))
		for i := range r.Then {
			if l := s.findLease(r.Then[i].Lease); l.live() {
				s.renew(l)
				results[i].TTL = l.ttl
			}
		}
		return Result{Results: results}
	default:
	}
	l := s.findLease(r.Lease)
	switch {
	case l == nil && r.Verb == Revoke:
		must(ErrNoLease)
	case !l.live() && r.Verb != Revoke:
		s.checkLease(r.Lease)
		return Result{TTL: -1}
	case r.Verb == Revoke:
		if !own(l) && l.live() {
			checkAuthorized(r, s.keysOf(l))
			l = s.findLease(r.Lease) // keysOf may have buried keys
		}
		return Result{More: s.revoke(l, r.Left != 0)}
	}
	result := Result{GrantedTTL: l.ttl, TTL: min(max(s.deadlineOf(l)-s.records.Now(), 0)/1000, l.ttl)}
	if r.WithKeys {
		if result.KVs = s.keysOf(l); !own(l) {
			checkAuthorized(r, result.KVs)
		}
	}
	s.checkLease(r.Lease)
	return result
}

func (s *store) keysOf(l *lease) (keys []KeyValue) {
	for _, key := range s.withoutDoomed(s.members(l, maxLeaseKeys)) {
		keys = append(keys, KeyValue{Key: key})
	}
	return keys
}

func checkAuthorized(r *Request, keys []KeyValue) {
	switch {
	case len(r.Key) == 0:
		must(ErrDenied)
	case !bytes.Equal(r.Key, Fingerprint(keys)):
		must(ErrKeysChanged)
	}
}

// leaseAttempts ends the attempts to read a lease whose keys change all the time. Its list then has
// every key that stayed throughout the read.
const leaseAttempts = 8

// checkLease is the last step of a read of a lease. Leases have no history, so the read begins
// again if the lease may have changed since the revision of the answer.
func (s *store) checkLease(id int64) {
	if s.writing || s.attempt >= leaseAttempts {
		return
	}
	index, found := s.records.Index(leaseKey(id))
	if _, now := s.loadState(); now != s.stateIndex && (!found || index > s.stateIndex) {
		must(errOvertaken)
	}
}

func (s *store) grant(r *Request, owner string) *lease {
	switch {
	case r.Lease == 0:
		must(ErrNoLease)
	case r.TTL > maxTTL:
		must(ErrLeaseTTL)
	case s.findLease(r.Lease) != nil:
		must(ErrLeaseExists)
	}
	s.countLease()
	l := &lease{id: r.Lease, ttl: max(r.TTL, MinTTL), owner: []byte(owner)}
	s.start(l, r.Left)
	return l
}

func (s *store) countLease() {
	if s.Leases >= maxLeases {
		must(refusal("the cluster has %d of etcd's leases, which is the limit", maxLeases))
	}
	s.Leases++
	s.changed = true
}

// start saves a lease with so many seconds left, or with all if left is 0. Only an import may give
// it more than all, because its holder has yet to find this cluster.
func (s *store) start(l *lease, left int64) {
	if left <= 0 || left > maxTTL || left > l.ttl && s.Import == 0 {
		left = l.ttl
	}
	l.deadline = s.records.StartTimer(idBytes(l.id), left*1000)
	s.saveLease(l)
}

// renewalGraceMillis is how much longer than its TTL a renewed lease lasts. etcd's library counts
// the TTL from the answer, and looks at its deadline once a second. Without the grace, a holder that
// is cut off would go on for up to a second beside the next one.
const renewalGraceMillis = 1200

func (s *store) renew(l *lease) {
	s.records.Renew(idBytes(l.id), l.ttl*1000+renewalGraceMillis)
}

func (s *store) deadlineOf(l *lease) int64 {
	return max(l.deadline, s.records.RenewedUntil(idBytes(l.id)))
}

// attach adds a key to a lease if change is 1, and takes it away if change is -1.
func (s *store) attach(id int64, key []byte, change int64) {
	if id == 0 {
		return
	}
	if member := name(memberPrefix, idBytes(id), key); change > 0 {
		s.put(member, nil)
	} else {
		s.delete(member)
	}
	l := s.findLease(id)
	if l == nil || change > 0 && !l.live() {
		must(ErrNoLease)
	}
	l.keys, l.keyBytes = l.keys+change, l.keyBytes+change*int64(len(key))
	if l.keys > maxLeaseKeys || l.keyBytes > maxLeaseKeyBytes {
		must(refusal("a lease holds at most %d keys, whose names have %d bytes together", maxLeaseKeys, maxLeaseKeyBytes))
	}
	s.saveLease(l)
}

// revoke ends a lease, and deletes its keys in one revision. With inSteps it may leave keys of a
// large lease, and reports that. The timer then fires again at once, so the leader goes on.
func (s *store) revoke(l *lease, inSteps bool) (more bool) {
	most := maxLeaseKeys
	if inSteps && (l.keys > wholeKeys || !l.live()) {
		most = stepKeys
	}
	keys := s.members(l, most+1)
	must(s.records.StopTimer(idBytes(l.id)))
	if more, keys = len(keys) > most, keys[:min(len(keys), most)]; s.deletion != nil {
		keys = s.withoutDoomed(keys)
		l = s.findLease(l.id)
	}
	if more {
		l.ttl, l.keys, l.deadline = 0, l.keys-int64(len(keys)), s.records.StartTimer(idBytes(l.id), 1)
		s.saveLease(l)
	} else {
		s.delete(leaseKey(l.id))
		s.Leases--
	}
	for _, key := range keys { // apart from the versions, which the engine then sorts in as one run
		s.delete(name(memberPrefix, idBytes(l.id), key))
	}
	for _, key := range keys {
		head := s.head(key)
		head.Lease = 0
		s.add(KeyValue{Key: key}, &head)
	}
	s.changed = true
	return more
}

// Expire ends the lease with the id of a timer, if due agrees for its deadline. After an error, the
// caller must take back what Expire has written.
func Expire(records Records, id []byte, due func(deadline int64) bool) error {
	s := &store{records: records, writing: true}
	return s.try(func() {
		switch l := s.findLease(int64(binary.BigEndian.Uint64(id))); {
		case l == nil:
			must(records.StopTimer(id))
		case s.Import != 0: // its holder cannot renew it yet
			s.renew(l)
		case !l.live() || due(l.deadline):
			s.revoke(l, true)
		}
	})
}

// members returns the first keys of a lease.
func (s *store) members(l *lease, most int) (keys [][]byte) {
	if l.keys > 0 {
		s.walk(name(memberPrefix, idBytes(l.id), nil), false, func(key, _ []byte) bool {
			keys = append(keys, key)
			return len(keys) < most
		})
	}
	return keys
}

// listLeases returns the leases in the order in which they end, as etcd does.
func (s *store) listLeases(wanted func(*lease) bool) (ids []int64) {
	var found [][2]int64
	s.walk([]byte(leasePrefix), true, func(id, record []byte) bool {
		if l := decodeLease(int64(binary.BigEndian.Uint64(id)), record); l.live() && wanted(l) {
			found = append(found, [2]int64{s.deadlineOf(l), l.id})
		}
		return true
	})
	slices.SortFunc(found, func(a, b [2]int64) int { return slices.Compare(a[:], b[:]) })
	for _, l := range found {
		ids = append(ids, l[1])
	}
	return ids
}

// walk passes all records with a prefix, each with the rest of its name, until visit returns false.
func (s *store) walk(prefix []byte, values bool, visit func(rest, record []byte) (more bool)) {
	for from := prefix; from != nil; {
		var names [][]byte
		start := from
		from = nil
		records, err := s.records.Walk(prefix, start, func(name []byte, _ uint64, _ int) (take, stop bool) {
			if len(names) == threshold.Count(walkKeys) {
				from = bytes.Clone(name)
				return false, true
			}
			names = append(names, bytes.Clone(name[len(prefix):]))
			return values, false
		})
		must(err)
		for i, rest := range names {
			var record []byte
			if values {
				record = records[i]
			}
			if !visit(rest, record) {
				return
			}
		}
	}
}
