package etcd

import (
	"errors"
	"slices"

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
	result  *mvcc.Result // without keys; nil until all are read
}

// sendList sends a range as one message.
func (c *call) sendList(mode dispatch.Mode, r *mvcc.Request) error {
	before := c.conn.rests.find(r)
	l, err := c.takeAhead(mode, r, before.ahead)
	if l == nil && err == nil {
		l, err = c.readList(mode, r)
	}
	if err != nil {
		return err
	}
	defer l.encoded.free()
	c.passTurn()
	c.pin(0)
	c.noteRest(r, l, before)
	return c.wire.send(&spliced{rangeResponse(c.header(l.result.Revision), l.result), kvsField, l.encoded.chunks()})
}

// readList reads a range in pages. The caller must free listing.encoded.
func (c *call) readList(mode dispatch.Mode, r *mvcc.Request) (_ *listing, err error) {
	l := &listing{call: c, query: &r.Query, encoded: c.newList(kvsField)}
	defer c.release()
	complete := false
	defer func() { // also after a panic
		if !complete {
			l.encoded.free()
		}
	}()
	l.result, err = c.pages(mode, r, l.add)
	if err == nil && l.waiting != nil {
		l.waiting, l.more = r.Arrange(l.waiting)
		err = l.encode(l.waiting)
	}
	if err != nil {
		return nil, err
	}
	l.result.More, l.waiting = l.more, nil
	l.last = slices.Clone(l.last) // it would keep its whole page alive
	complete = true
	return l, nil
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

// readPages reads the keys that decide the result of a range, in pieces and at one revision. Its
// result has the revision for the header, and the count.
func (c *call) readPages(mode dispatch.Mode, r *mvcc.Request, visit func(page *mvcc.Result) error) (*mvcc.Result, error) {
	next, total, have := *r, &mvcc.Result{}, int64(0)
	for {
		next.Query = r.Page(have, pageBytes)
		next.Continued = r.Continued || total.Revision != 0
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
