package ledger

import (
	"context"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/protobuf/proto"

	"github.com/raftcask/raftcask/internal/rig/vtime"
)

var key = []byte("k")

func at(revision int64) *pb.ResponseHeader { return &pb.ResponseHeader{Revision: revision} }

// version is the key after it was put at the revisions 2, 3 and so on, with lease 7.
func version(revision int64) *mvccpb.KeyValue {
	return &mvccpb.KeyValue{Key: key, Value: []byte{byte(revision)}, CreateRevision: 2, ModRevision: revision, Version: revision - 1, Lease: 7}
}

func put(revision int64) *pb.PutRequest {
	return &pb.PutRequest{Key: key, Value: []byte{byte(revision)}, Lease: 7}
}

func found(revision int64) *pb.RangeResponse {
	return &pb.RangeResponse{Header: at(revision), Kvs: Keys{version(revision)}, Count: 1}
}

func putEvents(revisions ...int64) *pb.WatchResponse {
	r := &pb.WatchResponse{Header: at(revisions[len(revisions)-1])}
	for _, revision := range revisions {
		r.Events = append(r.Events, &mvccpb.Event{Kv: version(revision)})
	}
	return r
}

// history has a lease of 10 s, and puts at the revisions 2 and 3 through node 1.
type history struct {
	*Ledger
	teacher *Watch
}

func newHistory() history {
	l := New()
	h := history{l, l.Teach(1, &pb.WatchCreateRequest{Key: key})}
	h.call(&pb.LeaseGrantRequest{ID: 7, TTL: 10}, &pb.LeaseGrantResponse{Header: at(1), ID: 7, TTL: 10}, nil)
	h.call(put(2), &pb.PutResponse{Header: at(2)}, nil)
	h.call(put(3), &pb.PutResponse{Header: at(3)}, nil)
	h.teacher.Got(putEvents(2, 3))
	return h
}

func (h history) call(request, response proto.Message, err error) {
	h.Begin(1, request)(response, err)
	time.Sleep(time.Millisecond)
}

func (h history) expire(after time.Duration) {
	time.Sleep(after)
	h.teacher.Got(&pb.WatchResponse{Header: at(4), Events: deletions(Keys{version(3)}, 4)})
}

func (h history) lateWrite(err error) {
	h.call(put(4), nil, err)
	h.call(&pb.RangeRequest{Key: key}, found(3), nil)
	h.teacher.Got(putEvents(4))
}

func (h history) watchFrom(revision int64) *Watch {
	return h.Watch(2, &pb.WatchCreateRequest{Key: key, StartRevision: revision})
}

func TestOnlyWrongHistoriesHaveFaults(t *testing.T) {
	read, stale, past := &pb.RangeRequest{Key: key}, &pb.RangeRequest{Key: key, Serializable: true}, &pb.RangeRequest{Key: key, Revision: 2}
	compact := func(h history) {
		h.call(&pb.CompactionRequest{Revision: 3}, &pb.CompactionResponse{Header: at(3)}, nil)
	}
	for name, c := range map[string]struct{ right, wrong func(history) }{
		"a read is up to date": {
			func(h history) { h.call(read, found(3), nil) },
			func(h history) { h.call(read, found(2), nil) },
		},
		"a serializable read has what its own node has told": {
			func(h history) { h.Begin(2, stale)(found(2), nil) },
			func(h history) { h.Begin(1, stale)(found(2), nil) },
		},
		"a past revision has its own keys": {
			func(h history) { h.call(past, &pb.RangeResponse{Header: at(3), Kvs: Keys{version(2)}, Count: 1}, nil) },
			func(h history) { h.call(past, found(3), nil) },
		},
		"only a compaction takes history": {
			func(h history) { compact(h); h.call(past, nil, rpctypes.ErrGRPCCompacted) },
			func(h history) { h.call(past, nil, rpctypes.ErrGRPCCompacted); h.call(read, found(3), nil) },
		},
		"an acknowledged write has its event": {
			func(h history) { h.call(put(4), &pb.PutResponse{Header: at(4)}, nil); h.teacher.Got(putEvents(4)) },
			func(h history) {
				h.call(put(4), &pb.PutResponse{Header: at(4)}, nil)
				h.teacher.Got(&pb.WatchResponse{Header: at(4)})
			},
		},
		"a write without an answer is applied once at most": {
			func(h history) { h.lateWrite(context.DeadlineExceeded) },
			func(h history) {
				h.lateWrite(context.DeadlineExceeded)
				again := putEvents(5)
				again.Events[0].Kv.Value = version(4).Value
				h.teacher.Got(again)
			},
		},
		"a read after a timeout is final": {
			func(h history) { h.call(put(4), nil, rpctypes.ErrGRPCTimeout); h.teacher.Got(putEvents(4)) },
			func(h history) { h.lateWrite(rpctypes.ErrGRPCTimeout) },
		},
		"without a leader nothing is applied": {
			func(h history) { h.call(put(4), nil, rpctypes.ErrGRPCNoLeader) },
			func(h history) { h.lateWrite(rpctypes.ErrGRPCNoLeader) },
		},
		"a lease lives for its time": {
			func(h history) { h.expire(10 * time.Second) },
			func(h history) { h.expire(9 * time.Second) },
		},
		"a watch misses nothing": {
			func(h history) { h.watchFrom(3).Got(putEvents(3)) },
			func(h history) { h.watchFrom(2).Got(putEvents(3)) },
		},
		"progress does not overtake an event": {
			func(h history) { h.watchFrom(1).Got(&pb.WatchResponse{Header: at(1)}) },
			func(h history) { h.watchFrom(1).Got(&pb.WatchResponse{Header: at(2)}) },
		},
		"a gap hides only its own revisions": {
			func(h history) { h.Listed(found(6)); h.call(read, &pb.RangeResponse{Header: at(5)}, nil) },
			func(h history) { h.Listed(found(6)); h.call(read, &pb.RangeResponse{Header: at(6)}, nil) },
		},
	} {
		t.Run(name, func(t *testing.T) {
			vtime.Test(t, func(t *testing.T) {
				if faults := faultsOf(c.right); len(faults) > 0 {
					t.Errorf("the right history has faults: %q", faults)
				}
				if len(faultsOf(c.wrong)) == 0 {
					t.Error("the wrong history has no fault")
				}
			})
		})
	}
}

func faultsOf(play func(history)) []string {
	h := newHistory()
	play(h)
	answers, events := h.Check()
	return append(answers.Faults, events.Faults...)
}
