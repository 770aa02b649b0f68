package etcd

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"sync"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/raftcask/raftcask/internal/data/mvcc"
	"github.com/raftcask/raftcask/internal/dispatch"
)

const (
	// pageBytes is how much of a range one command reads.
	pageBytes = 1 << 20
	// mostPicked is the highest limit for which one command sorts or filters a whole range. Clients
	// of locks ask for the first or the last waiter in this way.
	mostPicked = 16
	// A sorted range with a limit drops the keys that cannot make it whenever it has sortBytes.
	sortBytes = 16 << 20
)

func (c *call) rangeOf() error {
	var r pb.RangeRequest
	if err := c.receiveOnly(&r); err != nil {
		return err
	}
	request := rangeRequest(&r)
	if err := check(&request); err != nil {
		return err
	}
	send := c.sendList
	if len(request.End) == 0 || !request.Plain() && request.SortBy != mvcc.ByValue && request.Limit > 0 && request.Limit <= mostPicked {
		send = c.sendFew
	}
	c.takesTurns = true
	for {
		switch err := send(c.modeOf(r.Serializable), &request); {
		case errors.Is(err, errNoTurn):
			c.pin(0)
			if err := c.awaitTurn(); err != nil {
				return err
			}
		case !errors.Is(err, rpctypes.ErrGRPCCompacted) || request.Revision > 0: // otherwise any present revision will do
			return err
		}
	}
}

// sendFew sends a range that one command reads.
func (c *call) sendFew(mode dispatch.Mode, r *mvcc.Request) error {
	result, err := c.do(mode, r)
	if err != nil {
		return err
	}
	c.release()
	c.passTurn()
	return c.wire.send(rangeResponse(c.header(result.Revision), result))
}

// listing is the answer to a range while its pages are read.
type listing struct {
	*call
	query   *mvcc.Query
	waiting []mvcc.KeyValue // for the last page, because the query sorts them
	encoded list
	keys    int64  // in encoded
	last    []byte // the last of them
	more    bool
}

// sendList reads a range in pages, and sends it as one message.
func (c *call) sendList(mode dispatch.Mode, r *mvcc.Request) error {
	l := &listing{call: c, query: &r.Query, encoded: c.newList(kvsField)}
	defer l.drop()
	count, known := c.conn.counts.count(r)
	r.Uncounted = known
	result, err := c.pages(mode, r, l.add)
	if err == nil && l.waiting != nil {
		l.waiting, l.more = r.Arrange(l.waiting)
		err = l.encode(l.waiting)
	}
	if err != nil {
		return err
	}
	if result.More, l.waiting = l.more, nil; known {
		result.Count = count
	}
	c.conn.counts.note(r, result, l.last, l.keys)
	c.release()
	c.passTurn()
	c.pin(0)
	return c.wire.send(&spliced{rangeResponse(c.header(result.Revision), result), kvsField, l.encoded.chunks()})
}

func (l *listing) add(page *mvcc.Result) error {
	q := l.query
	if q.SortBy == mvcc.ByKey && q.Order != mvcc.Descending {
		defer l.release()
		if q.Limit > 0 && int64(len(page.KVs)) > q.Limit-l.keys {
			page.KVs, l.more = page.KVs[:q.Limit-l.keys], true
		}
		return l.encode(page.KVs)
	}
	if l.waiting = append(l.waiting, page.KVs...); l.held > sortBytes && q.Limit > 0 && int64(len(l.waiting))/2 > q.Limit {
		l.waiting = q.Best(l.waiting)
		l.release()
		if err := l.hold(keyValuesBytes(l.waiting) + len(l.waiting)*keyValueBytes); err != nil {
			return err
		}
	}
	return l.makeRoom(0)
}

func (l *listing) encode(kvs []mvcc.KeyValue) error {
	if len(kvs) == 0 {
		return nil
	}
	if err := l.makeRoom(keyValuesBytes(kvs)); err != nil {
		return err
	}
	l.encoded.addKeyValues(kvs)
	l.keys, l.last = l.keys+int64(len(kvs)), kvs[len(kvs)-1].Key
	return nil
}

func (l *listing) makeRoom(more int) error {
	return l.grow(l.encoded.bytes+int(l.held), more)
}

func (l *listing) drop() {
	l.encoded.free()
	l.release()
}

// pages reads the keys that decide the result of a range, in pieces and at one revision. Its result
// has the revision for the header, and the count.
func (c *call) pages(mode dispatch.Mode, r *mvcc.Request, visit func(page *mvcc.Result) error) (*mvcc.Result, error) {
	next, total, have := *r, &mvcc.Result{}, int64(0)
	for {
		next.Query = r.Page(have, pageBytes)
		next.Continued = total.Revision != 0
		page, err := c.do(mode, &next)
		if errors.Is(err, rpctypes.ErrGRPCFutureRev) && next.Continued { // the leader has answered the first page
			page, err = c.do(linearizable, &next)
		}
		if err != nil {
			return nil, err
		}
		if total.Revision == 0 {
			total.Revision = page.Revision
		}
		if next.Key, mode = page.Next, serializable; next.Revision <= 0 { // a revision is the same on every node
			next.Revision = total.Revision
		}
		if page.Next != nil {
			c.pin(next.Revision)
		}
		total.Count, have = total.Count+page.Count, have+int64(len(page.KVs))
		if err := visit(page); err != nil || page.Next == nil {
			return total, err
		}
	}
}

// pin holds the sweep back for a long read, which must call it again for each page. A read that
// begins again keeps its first revision, because that hold is already in force. 0 lets go.
func (c *call) pin(revision int64) {
	if c.unpin != nil {
		defer c.unpin()
	}
	if c.unpin = nil; c.pinned == 0 || revision == 0 {
		c.pinned = revision
	}
	if revision != 0 {
		c.unpin = c.server.cfg.History.Hold(c.pinned)
	}
}

// rangeStream sends each page as it is read. As in etcd, only the last message has the header, and
// a sort target without an order sorts each message by itself.
func (c *call) rangeStream() error {
	var r pb.RangeRequest
	if err := c.receiveOnly(&r); err != nil {
		return err
	}
	request := rangeRequest(&r)
	switch err := check(&request); {
	case err != nil:
		return err
	case !(&mvcc.Query{SortBy: request.SortBy, Order: request.Order}).Plain():
		return status.Error(codes.Unimplemented, "RangeStream does not support custom sort orders")
	case !request.Plain():
		return status.Error(codes.Unimplemented, "RangeStream does not support revision filters")
	}
	var last []mvcc.KeyValue
	sent := int64(0)
	result, err := c.pages(c.modeOf(r.Serializable), &request, func(page *mvcc.Result) error {
		if last, _ = request.Arrange(page.KVs); request.Limit > 0 {
			last = last[:min(int64(len(last)), request.Limit-sent)]
		}
		if sent += int64(len(last)); page.Next == nil || len(last) == 0 {
			return nil
		}
		defer c.release()
		return c.wire.send(&pb.RangeStreamResponse{RangeResponse: &pb.RangeResponse{Kvs: keyValues(last)}})
	})
	if err != nil {
		return err
	}
	result.KVs, result.More = last, !request.CountOnly && result.Count > sent
	return c.wire.send(&pb.RangeStreamResponse{RangeResponse: rangeResponse(c.header(result.Revision), result)})
}

// counts remembers how many keys are left in the lists that a connection reads page by page. Each
// page must tell that number, and counting it again takes quadratic time for the list: 40% of the
// node's work for 10,000 keys in pages of 500. The keys of a revision never change.
type counts struct {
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
func (l *counts) count(r *mvcc.Request) (count int64, known bool) {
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

// note gets each range with its result, its last key, and the number of its keys.
func (l *counts) note(r *mvcc.Request, result *mvcc.Result, last []byte, keys int64) {
	if !pageOfList(r) || !result.More {
		return
	}
	revision := r.Revision
	if revision <= 0 {
		revision = result.Revision
	}
	next := append(slices.Clip(last), 0)
	name := restName(mvcc.Span{Key: next, End: r.End}, revision)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.rests[l.oldest] = rest{name, result.Count - keys}
	l.oldest = (l.oldest + 1) % len(l.rests)
}
