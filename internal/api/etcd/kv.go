package etcd

import (
	"errors"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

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
	request, err := txnRequest(r, int(c.server.txnOps.Load()))
	if err != nil {
		return nil, err
	}
	// Unlike etcd, a transaction of nothing but comparisons is linearizable.
	strict := func(op *pb.RequestOp) bool { return !op.GetRequestRange().GetSerializable() }
	stale := len(r.Success)+len(r.Failure) > 0 && !slices.ContainsFunc(r.Success, strict) && !slices.ContainsFunc(r.Failure, strict)
	result, err := c.checked(c.modeOf(stale), &request)
	if err != nil {
		return nil, err
	}
	return txnResponse(c.header(result.Revision), &request, result), nil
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
