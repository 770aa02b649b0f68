package etcd

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"sync"

	"github.com/raftcask/raftcask/internal/data/mvcc"
)

// lists remembers how many keys are left in the lists that a connection reads page by page. Each
// page must tell that number, and counting it again takes quadratic time for the list: 40% of the
// node's work for 10,000 keys in pages of 500. The keys of a revision never change.
type lists struct {
	mu     sync.Mutex // guards what follows
	rests  [8]rest
	oldest int
}

// rest is the keys that follow a page.
type rest struct {
	name  [sha256.Size]byte // see restName
	count int64
}

// restName has a fixed size, because the keys of a span may be long.
func restName(span mvcc.Span, revision int64) [sha256.Size]byte {
	return sha256.Sum256(fmt.Appendf(nil, "%d %d %s%s", revision, len(span.Key), span.Key, span.End))
}

// pageOfList reports whether a range returns the first keys of its span, in their order.
func pageOfList(r *mvcc.Request) bool {
	return r.Limit > 0 && !r.CountOnly && r.Plain() && r.SortBy == mvcc.ByKey
}

// count returns the number of keys in a range, if that goes on after a page that note has got.
func (l *lists) count(r *mvcc.Request) (count int64, known bool) {
	if !pageOfList(r) || r.Revision <= 0 {
		return 0, false
	}
	name := restName(r.Span, r.Revision)
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, rest := range l.rests {
		if rest.name == name {
			return rest.count, true
		}
	}
	return 0, false
}

// note gets each range with its result.
func (l *lists) note(r *mvcc.Request, result *mvcc.Result) {
	if !pageOfList(r) || !result.More {
		return
	}
	revision := r.Revision
	if revision <= 0 {
		revision = result.Revision
	}
	next := append(slices.Clip(result.KVs[len(result.KVs)-1].Key), 0)
	name := restName(mvcc.Span{Key: next, End: r.End}, revision)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.rests[l.oldest] = rest{name, result.Count - int64(len(result.KVs))}
	l.oldest = (l.oldest + 1) % len(l.rests)
}
