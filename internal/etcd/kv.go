package etcd

import (
	"errors"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/raftcask/raftcask/internal/data/mvcc"
	"github.com/raftcask/raftcask/internal/dispatch"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// check refuses a wrong request on this node, before it waits for a leader.
func check(r *mvcc.Request) error {
	if refusal, ok := errors.AsType[mvcc.Error](r.Check()); ok {
		return refusalOf(refusal)
	}
	return nil
}

func (c *call) checked(mode dispatch.Mode, r *mvcc.Request) (*mvcc.Result, error) {
	if err := check(r); err != nil {
		return nil, err
	}
	return c.do(mode, r)
}

func (c *call) put(r *pb.PutRequest) (*pb.PutResponse, error) {
	result, err := c.checked(linearizable, new(putRequest(r)))
	if err != nil {
		return nil, err
	}
	return putResponse(c.header(result.Revision), result), nil
}

func (c *call) deleteRange(r *pb.DeleteRangeRequest) (*pb.DeleteRangeResponse, error) {
	result, err := c.checked(linearizable, new(deleteRequest(r)))
	if err != nil {
		return nil, err
	}
	return deleteResponse(c.header(result.Revision), result), nil
}

func (c *call) txn(r *pb.TxnRequest) (*pb.TxnResponse, error) {
	request, err := txnRequest(r, c.server.cfg.MaxTxnOps)
	if err != nil {
		return nil, err
	}
	// Unlike etcd, a transaction of nothing but comparisons is linearizable.
	strict := func(op *pb.RequestOp) bool { return !op.GetRequestRange().GetSerializable() }
	stale := len(r.Success)+len(r.Failure) > 0 && !slices.ContainsFunc(r.Success, strict) && !slices.ContainsFunc(r.Failure, strict)
	result, err := c.checked(modeOf(stale), &request)
	if err != nil {
		return nil, err
	}
	return txnResponse(c.header(result.Revision), &request, result), nil
}

func modeOf(stale bool) dispatch.Mode {
	if stale {
		return serializable
	}
	return linearizable
}

const (
	// pageBytes is how much of a range one command reads.
	pageBytes = 1 << 20
	// mostPicked is the highest limit for which one command sorts or filters a whole range. Clients
	// of locks ask for the first or the last waiter in this way.
	mostPicked = 16
)

func (c *call) rangeOf(r *pb.RangeRequest) (*pb.RangeResponse, error) {
	request, mode := rangeRequest(r), modeOf(r.Serializable)
	if err := check(&request); err != nil {
		return nil, err
	}
	if len(request.End) == 0 || !request.Plain() && request.SortBy != mvcc.ByValue && request.Limit > 0 && request.Limit <= mostPicked {
		result, err := c.do(mode, &request)
		if err != nil {
			return nil, err
		}
		return rangeResponse(c.header(result.Revision), result), nil
	}
	count, known := c.conn.lists.count(&request)
	request.Uncounted = known
	for {
		var kvs []mvcc.KeyValue
		result, err := c.pages(mode, &request, func(page *mvcc.Result) error {
			// The response takes as much again. An error now spares the other calls of the connection.
			if kvs = append(kvs, page.KVs...); c.held > 4*pageBytes && c.conn.owner.Memory.Scarce() {
				return errMemory
			}
			return nil
		})
		if errors.Is(err, rpctypes.ErrGRPCCompacted) && request.Revision <= 0 { // meanwhile; the client wants any present revision
			c.release()
			continue
		} else if err != nil {
			return nil, err
		}
		if result.KVs, result.More = request.Arrange(kvs); known {
			result.Count = count
		}
		c.conn.lists.note(&request, result)
		return rangeResponse(c.header(result.Revision), result), nil
	}
}

// pages reads the keys that decide the result of a range, in pieces and at one revision. Its result
// has the revision for the header, and the count.
func (c *call) pages(mode dispatch.Mode, r *mvcc.Request, visit func(page *mvcc.Result) error) (*mvcc.Result, error) {
	next, total, have := *r, &mvcc.Result{}, int64(0)
	for {
		next.Query = r.Page(have, pageBytes)
		page, err := c.do(mode, &next)
		if errors.Is(err, rpctypes.ErrGRPCFutureRev) && total.Revision != 0 { // the leader has answered the first page
			page, err = c.do(linearizable, &next)
		}
		if err != nil {
			return nil, err
		}
		if total.Revision == 0 {
			total.Revision = page.Revision
		}
		total.Count, have = total.Count+page.Count, have+int64(len(page.KVs))
		if err := visit(page); err != nil || page.Next == nil {
			return total, err
		}
		if next.Key, mode = page.Next, serializable; next.Revision <= 0 { // a revision is the same on every node
			next.Revision = total.Revision
		}
	}
}

// rangeStream sends each page as it is read. As in etcd, only the last message has the header.
func (c *call) rangeStream() error {
	var r pb.RangeRequest
	if err := c.receiveOnly(&r); err != nil {
		return err
	}
	request := rangeRequest(&r)
	if err := check(&request); err != nil {
		return err
	}
	if !request.Plain() || request.SortBy != mvcc.ByKey {
		return status.Error(codes.Unimplemented, "RangeStream does not support custom sort orders or revision filters")
	}
	var last []mvcc.KeyValue
	sent := int64(0)
	result, err := c.pages(modeOf(r.Serializable), &request, func(page *mvcc.Result) error {
		if last = page.KVs; request.Limit > 0 {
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

// sweptPause is the pause between two looks of a physical compaction at the sweep.
const sweptPause = 50 * time.Millisecond

func (c *call) compact(r *pb.CompactionRequest) (*pb.CompactionResponse, error) {
	result, err := c.do(linearizable, &mvcc.Request{Verb: mvcc.Compact, Revision: r.Revision})
	if err != nil {
		return nil, err
	}
	for r.Physical && wait.For(c.session.client.Context(), sweptPause) {
		now, err := c.do(linearizable, &mvcc.Request{Verb: mvcc.Status})
		if err != nil || !now.State.NeedsSweep() || now.State.Compacted > r.Revision { // in any case, it is compacted
			break
		}
	}
	return &pb.CompactionResponse{Header: c.header(result.Revision)}, nil //nolint:nilerr // it is compacted, even if the sweep cannot be seen
}
