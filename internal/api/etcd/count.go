package etcd

// Each page of a list must tell how many keys are left. Counting them for each page would take
// quadratic time. But the keys of a revision never change. So the node remembers how many keys follow
// each page that it has sent, on whichever connection. For a later page it counts only the keys in
// between, which other nodes have sent.

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"errors"
	"slices"
	"sync"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/raftcask/raftcask/internal/data/mvcc"
	"github.com/raftcask/raftcask/internal/dispatch"
)

// listName is what the pages of one list have in common.
type listName struct {
	revision int64
	written  uint64            // see History.Written
	end      [sha256.Size]byte // a hash, because the key may be long
}

// bookmark says how many keys a list has from a key on. It never changes.
type bookmark struct {
	list listName
	key  []byte
	left int64
}

func compareBookmarks(a, b *bookmark) int {
	return cmp.Or(cmp.Compare(a.list.revision, b.list.revision), cmp.Compare(a.list.written, b.list.written),
		bytes.Compare(a.list.end[:], b.list.end[:]), bytes.Compare(a.key, b.key))
}

func (b *bookmark) bytes() int { return 100 + len(b.key) }

// maxBookmarkBytes has room for the last 7,000 pages, if their keys have 50 bytes.
const maxBookmarkBytes = 1 << 20

// bookmarks has the newest bookmarks of a node.
type bookmarks struct {
	mu     sync.Mutex // guards what follows
	sorted []*bookmark
	byAge  []*bookmark // the oldest first
	bytes  int
}

// before returns the last bookmark of a list that is not above a key, or nil.
func (m *bookmarks) before(list listName, key []byte) *bookmark {
	m.mu.Lock()
	defer m.mu.Unlock()
	i, found := slices.BinarySearchFunc(m.sorted, &bookmark{list: list, key: key}, compareBookmarks)
	if !found {
		i--
	}
	if i < 0 || m.sorted[i].list != list {
		return nil
	}
	return m.sorted[i]
}

func (m *bookmarks) add(b *bookmark) {
	m.mu.Lock()
	defer m.mu.Unlock()
	i, found := slices.BinarySearchFunc(m.sorted, b, compareBookmarks)
	if found {
		return
	}
	m.sorted, m.byAge = slices.Insert(m.sorted, i, b), append(m.byAge, b)
	m.bytes += b.bytes()
	for m.bytes > maxBookmarkBytes {
		oldest := m.byAge[0]
		i, _ = slices.BinarySearchFunc(m.sorted, oldest, compareBookmarks)
		m.sorted = slices.Delete(m.sorted, i, i+1)
		m.byAge[0], m.byAge = nil, m.byAge[1:]
		m.bytes -= oldest.bytes()
	}
}

// pageOfList reports whether a range returns the first keys of its span, in their order.
func pageOfList(r *mvcc.Request) bool {
	return r.Limit > 0 && !r.CountOnly && r.Plain() && r.SortBy == mvcc.ByKey
}

// pages is readPages, but counts with bookmarks if the range is a page of a list.
func (c *call) pages(mode dispatch.Mode, r *mvcc.Request, visit func(page *mvcc.Result) error) (*mvcc.Result, error) {
	if !pageOfList(r) {
		return c.readPages(mode, r, visit)
	}
	uncounted := *r
	uncounted.Uncounted = true
	var next []byte // where the following page begins
	have := int64(0)
	result, err := c.readPages(mode, &uncounted, func(page *mvcc.Result) error {
		if last := r.Limit - 1 - have; last >= 0 && last < int64(len(page.KVs)) {
			next = slices.Concat(page.KVs[last].Key, []byte{0})
		}
		have += int64(len(page.KVs))
		return visit(page)
	})
	if err != nil || have <= r.Limit { // the range has passed all keys
		return result, err
	}
	left, err := c.countLeft(r, cmp.Or(max(r.Revision, 0), result.Revision), next)
	result.Count = r.Limit + left
	return result, err
}

// countLeft counts the keys that follow a full page. They begin at next.
func (c *call) countLeft(page *mvcc.Request, revision int64, next []byte) (left int64, err error) {
	if !c.server.contact.has(revision) { // then it is unknown which entry has written it
		return c.count(mvcc.Span{Key: next, End: page.End}, revision)
	}
	list := listName{revision, c.server.cfg.History.Written(revision), sha256.Sum256(page.End)}
	left, err = c.countByBookmark(c.server.bookmarks.before(list, next), page, next)
	if errors.Is(err, errNoBookmark) {
		left, err = c.count(mvcc.Span{Key: next, End: page.End}, revision)
	}
	if err == nil {
		c.server.bookmarks.add(&bookmark{list, next, left})
	}
	return left, err
}

var errNoBookmark = errors.New("no bookmark is of use")

// countByBookmark is countLeft with a bookmark, which may be nil, or come from another user's list.
func (c *call) countByBookmark(b *bookmark, page *mvcc.Request, next []byte) (left int64, err error) {
	switch {
	case b == nil:
		return 0, errNoBookmark
	case bytes.Equal(b.key, next):
		return b.left, nil
	case bytes.Equal(b.key, page.Key):
		return b.left - page.Limit, nil
	}
	between := mvcc.Span{Key: b.key, End: next}
	if !c.may(&mvcc.Request{Span: between}) {
		return 0, errNoBookmark
	}
	passed, err := c.count(between, b.list.revision)
	if errors.Is(err, rpctypes.ErrGRPCPermissionDenied) { // the rights have just changed
		return 0, errNoBookmark
	}
	return b.left - passed, err
}

// count counts keys at a revision at which the call has already read.
func (c *call) count(span mvcc.Span, revision int64) (int64, error) {
	r := mvcc.Request{Span: span, Revision: revision, Query: mvcc.Query{CountOnly: true, Continued: true}}
	result, err := c.readPages(serializable, &r, func(*mvcc.Result) error { return nil })
	if err != nil {
		return 0, err
	}
	return result.Count, nil
}
