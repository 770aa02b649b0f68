package frometcd

import (
	"context"
	"errors"
	"sync"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/metadata"

	"github.com/raftcask/raftcask/internal/data/mvcc"
)

// maxGatheredBytes lets a watch keep up while all keys are copied or compared. A watch that falls
// behind slows etcd down; see recentRevisions.
const maxGatheredBytes = 128 << 20

// watch passes on all events of etcd from a revision on. One goroutine receives them, and one
// gathers them while the move is busy. With maxGatheredBytes, etcd has to wait.
type watch struct {
	stream  pb.Watch_WatchClient
	changes chan changes
	cancel  func()
	running sync.WaitGroup
}

// changes is the next events of a watch.
type changes struct {
	events  []mvcc.KeyValue
	bytes   int
	through int64 // all events up to this revision have come, if it is not 0
	err     error // has ended the watch after these events
}

// watch needs a recent call before it, which has renewed the token. The caller must close it.
// Without fragments, a response beyond pageBytes ends the watch. They are the last resort, because
// etcd's work for a fragment grows with the square of its events.
func (s *running) watch(ctx context.Context, from int64, fragments bool) (*watch, error) {
	ctx, cancel := context.WithCancel(metadata.AppendToOutgoingContext(ctx, rpctypes.MetadataRequireLeaderKey, rpctypes.MetadataHasLeader))
	w := &watch{changes: make(chan changes), cancel: cancel}
	as, err := s.logIn(ctx, false)
	if err == nil {
		w.stream, err = pb.NewWatchClient(s.conn).Watch(as)
	}
	if err == nil {
		create := &pb.WatchCreateRequest{Key: mvcc.All().Key, RangeEnd: mvcc.All().End, StartRevision: from, Fragment: fragments}
		err = w.stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}})
	}
	if err != nil {
		cancel()
		return nil, s.wrap(err)
	}
	received := make(chan changes)
	w.running.Go(func() {
		for c := (changes{}); c.err == nil; {
			c = w.receive(from)
			c.err = s.wrap(c.err)
			select {
			case received <- c:
			case <-ctx.Done():
			}
		}
	})
	w.running.Go(func() { w.gather(ctx, received) })
	return w, nil
}

func (w *watch) close() {
	w.cancel()
	w.running.Wait()
}

// askProgress makes etcd say so if the first revision of the watch has no further events.
func (w *watch) askProgress() {
	_ = w.stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}}) // receive gets the error
}

// receive reads one response of a watch that has begun at the revision from.
func (w *watch) receive(from int64) (c changes) {
	r, err := w.stream.Recv()
	switch {
	case err != nil:
		return changes{err: err}
	case r.CompactRevision != 0:
		return changes{err: rpctypes.ErrGRPCCompacted}
	case r.Canceled:
		return changes{err: errors.New("the watch has ended: " + r.CancelReason)}
	case len(r.Events) == 0 && !r.Created && r.Header.GetRevision() == from:
		// Only this progress notification counts. In older releases, one can overtake events.
		return changes{through: from}
	}
	for _, e := range r.Events {
		kv := keyValue(e.Kv)
		if e.Type == mvccpb.Event_DELETE {
			kv = mvcc.KeyValue{Key: kv.Key, Mod: kv.Mod}
		}
		if c.through = kv.Mod; r.Fragment {
			c.through--
		}
		c.events, c.bytes = append(c.events, kv), c.bytes+kv.Size()
	}
	return c
}

func (w *watch) gather(ctx context.Context, received <-chan changes) {
	var all changes
	for {
		in, out := received, w.changes
		if all.bytes >= maxGatheredBytes {
			in = nil
		}
		if all.through == 0 && all.bytes == 0 && all.err == nil {
			out = nil
		}
		select {
		case c := <-in:
			all = changes{append(all.events, c.events...), all.bytes + c.bytes, max(all.through, c.through), c.err}
		case out <- all:
			all = changes{}
		case <-ctx.Done():
			return
		}
	}
}
