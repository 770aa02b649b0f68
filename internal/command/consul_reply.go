package command

// This file has the replies of CONSUL, each with its encoder and its decoder. A reply is a list
// that is read by position, also by nodes of the last release. So a new field goes to the end, and
// a decoder must do without it for one release.

import (
	"fmt"
	"strconv"
	"time"
)

// ConsulEntry is a key in a reply: [key, type, value, revision, flags, lock index, session, expires].
type ConsulEntry struct {
	Key              string
	Type             string // as TYPE answers
	Value            []byte // nil unless it is a string that was asked for
	Revision         int64  // as in GETREV
	Flags, LockIndex uint64
	Session          string
	Expires          bool // the key has a time to live
}

func (k *consulKey) reply(withValue bool) Reply {
	kind, value := "none", Nil()
	if k.exists() {
		kind = k.meta.Kind.String()
		if withValue && k.meta.Kind.IsString() {
			value = Bulk(notNil(k.value))
		}
	}
	return Array(Bulk(k.key), BulkString(kind), value, Int(int64(k.meta.Version)),
		BulkString(strconv.FormatUint(k.flags, 10)), Int(int64(k.lockIndex)), BulkString(k.session()), consulBool(k.meta.ExpireAt != 0))
}

func parseConsulEntries(list *Reply) []ConsulEntry {
	entries := make([]ConsulEntry, len(list.Elems()))
	for i := range entries {
		f := list.Elems()[i].Elems()
		flags, _ := strconv.ParseUint(string(f[4].Bytes()), 10, 64) // the encoder has written the number
		entries[i] = ConsulEntry{
			Key: string(f[0].Bytes()), Type: string(f[1].Bytes()), Value: f[2].Bytes(), Revision: f[3].Int(),
			Flags: flags, LockIndex: uint64(f[5].Int()), Session: string(f[6].Bytes()), Expires: f[7].Int() != 0,
		}
	}
	return entries
}

func consulBool(b bool) Reply {
	if b {
		return Int(1)
	}
	return Int(0)
}

func consulGetReply(revision uint64, keys []Reply) Reply {
	return Array(Int(int64(revision)), Array(keys...))
}

// ParseConsulGet reads the reply to CONSUL GET: [revision, keys]. No key is older than the revision.
func ParseConsulGet(r *Reply) (revision uint64, keys []ConsulEntry) {
	return uint64(r.Elems()[0].Int()), parseConsulEntries(&r.Elems()[1])
}

// ConsulCode says why an operation of a transaction has failed.
type ConsulCode int

// The codes. Their numbers are on the wire.
const (
	ConsulConditionFailed ConsulCode = 1
	ConsulInvalidSession  ConsulCode = 2
)

// ConsulFailure is an operation that has failed: [number of the operation, reason, code].
type ConsulFailure struct {
	Op     int
	Reason string
	Code   ConsulCode
}

// invalidSession begins the reason of ConsulInvalidSession. Consul's clients look for these words.
const invalidSession = "invalid session"

func conditionFailed(format string, a ...any) *ConsulFailure {
	return &ConsulFailure{Reason: fmt.Sprintf(format, a...), Code: ConsulConditionFailed}
}

func (f *ConsulFailure) reply() Reply {
	return Array(Int(int64(f.Op)), BulkString(f.Reason), Int(int64(f.Code)))
}

func parseConsulFailure(r *Reply) ConsulFailure {
	f := r.Elems()
	return ConsulFailure{Op: int(f[0].Int()), Reason: string(f[1].Bytes()), Code: ConsulCode(f[2].Int())}
}

// ConsulOutcome is the reply to a transaction: [revision, failures, results]. Without a failure,
// Results has a list of keys for each operation. Otherwise nothing was written.
type ConsulOutcome struct {
	Revision uint64
	Failures []ConsulFailure
	Results  [][]ConsulEntry
}

func (t *consulTxn) reply(revision uint64) Reply {
	if t.failures != nil {
		t.results = nil
	}
	return Array(Int(int64(revision)), Array(t.failures...), Array(t.results...))
}

// ParseConsulOutcome reads the reply to CONSUL READ, WRITE or PRUNE.
func ParseConsulOutcome(r *Reply) ConsulOutcome {
	f := r.Elems()
	o := ConsulOutcome{Revision: uint64(f[0].Int())}
	for _, failure := range f[1].Elems() {
		o.Failures = append(o.Failures, parseConsulFailure(&failure))
	}
	for _, keys := range f[2].Elems() {
		o.Results = append(o.Results, parseConsulEntries(&keys))
	}
	return o
}

// ConsulSessions is the reply to CONSUL SESSION and SESSIONS: [index, sessions, revision].
type ConsulSessions struct {
	// Index is the revision at which a lease last began or ended, or 0 while there is no lease.
	Index    uint64
	Sessions []ConsulSession
	// Revision is one up to which the reply shows all writes.
	Revision uint64
}

// ConsulSession is a lease: [id, milliseconds, lock delay, release, description, revision].
type ConsulSession struct {
	ID             string
	TTL, LockDelay time.Duration
	Release        bool // its keys outlive it
	Description    []byte
}

// sessionsVersion has the numbers of ConsulSessions. They must be read before the leases.
type sessionsVersion struct{ revision, index uint64 }

func (m sessionsVersion) reply(leases ...lease) Reply {
	sessions := make([]Reply, len(leases))
	for i, l := range leases {
		sessions[i] = Array(BulkString(l.id.String()), Int(l.ttl), Int(l.lockDelay), consulBool(l.release), Bulk(l.data), Int(int64(l.revision)))
	}
	return Array(Int(int64(m.index)), Array(sessions...), Int(int64(m.revision)))
}

// ParseConsulSessions reads the reply to CONSUL SESSION or SESSIONS.
func ParseConsulSessions(r *Reply) ConsulSessions {
	s := ConsulSessions{Index: uint64(r.Elems()[0].Int()), Revision: uint64(r.Elems()[2].Int())}
	for _, lease := range r.Elems()[1].Elems() {
		f := lease.Elems()
		s.Sessions = append(s.Sessions, ConsulSession{
			ID: string(f[0].Bytes()), TTL: time.Duration(f[1].Int()) * time.Millisecond,
			LockDelay: time.Duration(f[2].Int()) * time.Millisecond, Release: f[3].Int() != 0, Description: f[4].Bytes(),
		})
	}
	return s
}
