package consul

// This file finds the X-Consul-Index of an answer. Clients compare indexes and nothing else, so an
// index must grow when the answer changes, and should stay otherwise.
//
// The index is the last entry of the log that has changed a key of the query. Live keys have their
// revisions, but the store keeps nothing of a deleted key. So a node remembers the keys that the
// latest entries have changed (recent). All nodes have the same log, and so give the same index.
//
// If the last change is older than what the node remembers, the oldest entry that it remembers
// serves as the index. That entry moves on, so the node also keeps the index that it has given to
// each query, with a hash of the answer (given). A client that has an index from elsewhere keeps
// it if the node can tell that nothing has changed since. Otherwise it gets a higher index at once:
// a needless reload is better than a missed deletion.

import (
	"context"
	"crypto/sha256"
	"fmt"
	"hash/maphash"
	"slices"
	"strings"
	"sync"

	"github.com/raftcask/raftcask/internal/data/feed"
	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// scope is the keys that an answer depends on.
type scope struct {
	name   string
	prefix bool
	form   string // tells apart the queries that show different things of the same keys
}

// sessionScope has the hidden key that changes when a session begins or ends.
var sessionScope = scope{name: string(keyspace.LeaseCount)}

func (s scope) has(key string) bool {
	if key == s.name {
		return true
	}
	return s.prefix && strings.HasPrefix(key, s.name) && key != sessionScope.name
}

// queryID stands for a scope, whose name may be long.
type queryID [sha256.Size]byte

func (s scope) id() queryID {
	return sha256.Sum256(fmt.Appendf(nil, "%d %s%t%s", len(s.name), s.name, s.prefix, s.form))
}

func (s scope) filter() *feed.Filter {
	if s.prefix {
		return feed.NewFilter(nil, [][]byte{[]byte(s.name)})
	}
	return feed.NewFilter([][]byte{[]byte(s.name)}, nil)
}

// view is what one read has seen of a scope.
type view struct {
	scope
	revision uint64 // the read shows all writes up to this one
	newest   uint64 // the highest revision of its keys
	hash     uint64 // of the keys and their revisions
}

var hashSeed = maphash.MakeSeed()

func (v *view) add(key string, revision uint64) {
	v.newest = max(v.newest, revision)
	v.hash += maphash.Comparable(hashSeed, change{key, revision})
}

// isKey reports whether the view shows one key that exists. Its revision is its index.
func (v *view) isKey() bool { return !v.prefix && v.newest != 0 }

// indexes is the memory of one node. It is safe for concurrent use.
type indexes struct {
	mu     sync.Mutex
	recent recent
	// An entry moves to young when it is used, and old is dropped when young is full.
	young, old map[queryID]given
}

const (
	maxQueries = 16_384 // in each of the two maps; one takes about 200 bytes
	maxGiven   = 8      // indexes of one query, which its clients have got from different nodes
)

// given is what a node remembers of a query.
type given struct {
	hash        uint64   // of the answer
	indexes     []uint64 // those that stand for this answer; new clients get the first
	since, upTo uint64   // no entry after since, up to upTo, has changed the answer
}

// of returns the index of a view for a client that has the index seen, or 0. The result is seen
// only if the client has this answer already.
func (x *indexes) of(ctx context.Context, f *feed.Feed, v *view, seen uint64) uint64 {
	id := v.id()
	switch {
	case v.isKey() && (seen <= v.newest || seen > v.revision):
		x.forget(id, v.hash)
		return v.newest
	case v.newest > v.revision: // the keys have changed during the read
		return max(v.revision, 1)
	}
	if err := f.Await(ctx, v.revision); err != nil { // the request has ended
		return max(v.revision, 1)
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	x.recent.catchUp(f, v.revision)
	before, known := x.young[id]
	if !known {
		before = x.old[id]
	}
	g := x.revise(before, v)
	index := g.indexFor(seen)
	if g.upTo >= before.upTo { // otherwise a later read has overtaken this one
		if x.young == nil || (!known && len(x.young) >= maxQueries) {
			x.young, x.old = map[queryID]given{}, x.young
		}
		x.young[id] = g
	}
	return index
}

// forget drops what is known of a query, unless its answer has this hash. A key that goes missing
// again must not get the index that it had when it was missing before.
func (x *indexes) forget(id queryID, hash uint64) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, queries := range []map[queryID]given{x.young, x.old} {
		if queries[id].hash != hash {
			delete(queries, id)
		}
	}
}

// revise returns what is known of a query after a new read. The zero before is a new query.
func (x *indexes) revise(before given, v *view) given {
	floor := min(x.recent.floor, v.revision)
	changed := max(v.newest, x.recent.last(v.scope, v.newest, v.revision))
	g := given{hash: v.hash, since: max(changed, floor, 1), upTo: max(v.revision, 1)}
	// A later read has overtaken this one, and what it has found does not hold for this one.
	overtaken := before.upTo > g.upTo && (before.hash != v.hash || before.since > g.upTo)
	switch {
	case before.indexes == nil || overtaken || changed > before.upTo:
		g.indexes = []uint64{g.since}
	case before.hash != v.hash:
		// The change is older than floor. Or a key has expired, and the log does not say so yet.
		g.since = max(g.since, before.upTo)
		g.indexes = []uint64{g.since}
	case before.upTo >= floor:
		g.since, g.indexes = before.since, slices.Clone(before.indexes)
	default: // a key may have come and gone before floor
		g.indexes = slices.Clone(before.indexes)
	}
	return g
}

func (g *given) indexFor(seen uint64) uint64 {
	switch {
	case slices.Contains(g.indexes, seen):
		return seen
	case seen > g.upTo: // from another cluster, or this node lags
		return g.indexes[0]
	case seen < g.indexes[0] && seen < g.since:
		return g.indexes[0]
	}
	index := max(seen, g.since)
	if !slices.Contains(g.indexes, index) {
		if len(g.indexes) == maxGiven {
			g.indexes = slices.Delete(g.indexes, 1, 2)
		}
		g.indexes = append(g.indexes, index)
	}
	return index
}

// recent has the keys that the entries after floor, up to upTo, have changed. It reads the log only
// when a query asks, so a node without such queries pays nothing.
type recent struct {
	floor, upTo uint64
	changes     []change // in the order of the log
	bytes       int
}

// change is a write or a deletion of a key. The empty key stands for all keys.
type change struct {
	key   string
	index uint64
}

func (c change) bytes() int { return len(c.key) + 32 }

const (
	maxRecentBytes = 8 << 20
	// One query reads at most so much of the log, while the others wait.
	maxReadEntries = 20_000
	maxReadBytes   = 32 << 20
)

// catchUp reads the log backwards from an applied entry, as far as it is new and within the limits.
func (r *recent) catchUp(f *feed.Feed, to uint64) {
	if to <= r.upTo {
		return
	}
	var found []change
	at, read, kept := to, 0, 0
	for ; at > r.upTo && to-at < maxReadEntries && read < maxReadBytes && kept < maxRecentBytes; at-- {
		e, err := f.Entry(at)
		if err != nil { // the log was cut here, or cannot be read; either way nothing older is known
			break
		}
		read += len(e.Data)
		if e.Flush || e.Flushed&1 != 0 { // of database 0
			found = append(found, change{index: at})
			kept += change{}.bytes()
		}
		for i := range e.Changes {
			if key := e.Changes[i].Key; !keyspace.Reserved(key) || string(key) == sessionScope.name {
				found = append(found, change{string(key), at})
				kept += found[len(found)-1].bytes()
			}
		}
	}
	if at > r.upTo {
		*r = recent{floor: at}
	}
	slices.Reverse(found)
	r.changes = append(r.changes, found...)
	r.bytes += kept
	r.upTo = to
	if r.bytes > maxRecentBytes {
		for r.bytes > maxRecentBytes/2 {
			r.floor = r.changes[0].index
			r.bytes -= r.changes[0].bytes()
			r.changes = r.changes[1:]
		}
		r.changes = slices.Clone(r.changes)
	}
}

// last returns the last entry after one revision, up to another, that has changed a key of the
// scope, or 0 if it knows of none.
func (r *recent) last(s scope, after, upTo uint64) uint64 {
	for _, c := range slices.Backward(r.changes) {
		if c.index <= after {
			break
		}
		if c.index <= upTo && (c.key == "" || s.has(c.key)) {
			return c.index
		}
	}
	return 0
}
