package etcd

// This file has what a connection remembers between the pages of a list, in order to read ahead.

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/raftcask/raftcask/internal/data/mvcc"
	"github.com/raftcask/raftcask/internal/sys/threshold"
)

// rests has an entry for each of the last pages that a connection has sent.
type rests struct {
	mu     sync.Mutex // guards what follows
	ring   [8]rest
	oldest int
}

// rest is the keys that follow a page.
type rest struct {
	name  [sha256.Size]byte // see restName
	noted time.Time
	ahead *ahead // their first page, or nil
}

// restName has a fixed size, because the keys of a span may be long.
func restName(span mvcc.Span, revision int64) [sha256.Size]byte {
	return sha256.Sum256(fmt.Appendf(nil, "%d %d %s%s", revision, len(span.Key), span.Key, span.End))
}

// find returns the newest rest that a range covers, or the zero value.
func (l *rests) find(r *mvcc.Request) rest {
	if !pageOfList(r) || r.Revision <= 0 {
		return rest{}
	}
	name := restName(r.Span, r.Revision)
	l.mu.Lock()
	defer l.mu.Unlock()
	for i := range l.ring {
		if rest := l.ring[(l.oldest+len(l.ring)-1-i)%len(l.ring)]; rest.name == name {
			return rest
		}
	}
	return rest{}
}

// add returns the rest that it has forgotten instead.
func (l *rests) add(next rest) (forgotten rest) {
	l.mu.Lock()
	defer l.mu.Unlock()
	forgotten, l.ring[l.oldest] = l.ring[l.oldest], next
	l.oldest = (l.oldest + 1) % len(l.ring)
	return forgotten
}

// shed discards the pages that were read ahead.
func (l *rests) shed() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i := range l.ring {
		l.ring[i].ahead.discard()
	}
}

// noteRest gets each range with its answer, and with the rest that it covers, if any.
func (c *call) noteRest(r *mvcc.Request, l *listing, before rest) {
	if !pageOfList(r) || !l.result.More {
		return
	}
	next := *r
	next.Key = slices.Concat(l.last, []byte{0})
	if next.Revision <= 0 {
		next.Revision = l.result.Revision
	}
	after := rest{name: restName(next.Span, next.Revision), noted: time.Now()}
	// Many clients want only a first page. One that has soon asked for a second will likely go on.
	if after.noted.Sub(before.noted) < aheadTime && l.encoded.bytes > threshold.Bytes(smallBytes) && c.mayReadAhead(0, l.encoded.bytes) {
		after.ahead = c.readAhead(next)
	}
	c.conn.rests.add(after).ahead.discard()
}
