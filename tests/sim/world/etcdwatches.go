package world

// The watches of the program in etcdkeys.go.

import (
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/raftcask/raftcask/tests/sim/ledger"
)

// teach lets the ledger learn the events from one node, for a while. It leaves a quiet node soon,
// because a compaction would take the events that the ledger lacks.
func (u *keyUsers) teach() {
	const silence = 2500 * time.Millisecond
	c := dialGRPC(u.desk, u.anyMachine())
	defer c.close()
	ctx, cancel := context.WithTimeout(context.Background(), upTo(time.Minute))
	defer cancel()
	quiet := time.AfterFunc(silence, cancel)
	defer quiet.Stop()
	stream, err := pb.NewWatchClient(c).Watch(ctx)
	if err != nil {
		return
	}
	request := &pb.WatchCreateRequest{Key: []byte(keyPrefix), RangeEnd: []byte(keysEnd), PrevKv: true}
	w := u.ledger.Teach(c.to.index+1, request)
	for r, err := firstOf(stream, creation(request)); err == nil; r, err = stream.Recv() {
		quiet.Reset(silence)
		if w.Got(r); !r.Canceled {
			continue
		}
		list, err := recorded(ctx, u, c, pb.NewKVClient(c).Range, &pb.RangeRequest{Key: request.Key, RangeEnd: request.RangeEnd})
		if through, _ := u.ledger.Latest(); err == nil && through+1 < r.CompactRevision {
			u.say("lacks the events after revision %d, and lists the keys", through)
			u.ledger.Listed(list)
		}
		return
	}
}

func creation(r *pb.WatchCreateRequest) *pb.WatchRequest {
	return &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: r}}
}

// watchStream has the watches of one stream.
type watchStream struct {
	*keyUsers
	pb.Watch_WatchClient
	conn etcdConn

	mu      sync.Mutex
	asked   []*ledger.Watch // the node creates them in this order
	watches map[int64]*ledger.Watch
	ending  map[int64]bool // the client has canceled them
}

// watch stays with one node for a while, whatever happens to that node. It begins and ends watches,
// and asks for their progress.
func (u *keyUsers) watch() {
	s := u.newStream(dialEtcd(u.net, u.anyMachine()))
	defer s.conn.close()
	ctx, cancel := context.WithTimeout(context.Background(), upTo(30*time.Second))
	defer cancel()
	var err error
	if s.Watch_WatchClient, err = pb.NewWatchClient(s.conn).Watch(ctx); err != nil || s.Send(s.create(s.newDraft().watchRequest())) != nil {
		return
	}
	go func() {
		for time.Sleep(upTo(time.Second)); !s.conn.isJSON && s.sendSome() == nil; {
			time.Sleep(upTo(2*time.Second) * time.Duration(rand.IntN(2)))
		}
	}()
	for r, err := s.Recv(); err == nil; r, err = s.Recv() {
		s.take(r)
	}
}

func (u *keyUsers) newStream(c etcdConn) *watchStream {
	return &watchStream{keyUsers: u, conn: c, watches: map[int64]*ledger.Watch{}, ending: map[int64]bool{}}
}

// sendSome sends one request, or begins several nearly equal watches at one moment.
func (s *watchStream) sendSome() error {
	if !oneIn(s.groupsIn) {
		return s.Send(s.someRequest())
	}
	d := s.newDraft()
	base := d.watchRequest()
	requests := []*pb.WatchCreateRequest{base, d.nearly(base), d.nearly(base), d.nearly(base)}
	for _, r := range requests {
		if err := s.Send(s.create(r)); err != nil {
			return err
		}
	}
	return nil
}

// compactAndReplay lets each node show all history that is left, before the sweep or after it.
func (u *keyUsers) compactAndReplay() {
	if d := u.newDraft(); u.compacts && d.revision > 1 {
		c := dialEtcd(u.net, u.anyMachine())
		defer c.close()
		_ = within(2*time.Second, func(ctx context.Context) error { // the ledger has the outcome
			return u.compactAt(ctx, c, max(d.revision-rand.Int64N(20), 1))
		})
		time.Sleep(upTo(2 * time.Second))
	} else {
		time.Sleep(upTo(20 * time.Second)) // the history is long
	}
	var nodes sync.WaitGroup
	for _, m := range u.machines {
		nodes.Go(func() { u.replay(m) })
	}
	nodes.Wait()
}

// replay watches from the first revision on, and then from the one that the node says it has.
func (u *keyUsers) replay(m *machine) {
	s := u.newStream(dialGRPC(u.net, m))
	defer s.conn.close()
	ctx, cancel := context.WithTimeout(context.Background(), 500*time.Millisecond)
	defer cancel()
	var err error
	if s.Watch_WatchClient, err = pb.NewWatchClient(s.conn).Watch(ctx); err != nil {
		return
	}
	from := func(revision int64) { // after an error, Recv fails too
		_ = s.Send(s.create(&pb.WatchCreateRequest{Key: []byte(keyPrefix), RangeEnd: []byte(keysEnd), StartRevision: revision, PrevKv: true}))
		_ = s.Send(progressRequest)
	}
	from(1)
	for r, err := s.Recv(); err == nil; r, err = s.Recv() {
		if s.take(r); r.CompactRevision > 0 {
			u.reach(replayedCompacted)
			from(r.CompactRevision)
		}
	}
}

var progressRequest = &pb.WatchRequest{RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}}}

func (s *watchStream) create(r *pb.WatchCreateRequest) *pb.WatchRequest {
	if oneIn(4) {
		r.WatchId = 1000 + rand.Int64N(1<<60)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.asked = append(s.asked, s.ledger.Watch(s.conn.to.index+1, r))
	return creation(r)
}

func (s *watchStream) someRequest() *pb.WatchRequest {
	s.mu.Lock()
	ids := slices.Sorted(maps.Keys(s.watches))
	if len(ids) > 4 && oneIn(2) {
		defer s.mu.Unlock()
		id := ids[rand.IntN(len(ids))]
		s.ending[id] = true
		return &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CancelRequest{CancelRequest: &pb.WatchCancelRequest{WatchId: id}}}
	}
	if s.mu.Unlock(); oneIn(2) {
		return s.create(s.newDraft().watchRequest())
	}
	return progressRequest
}

// take passes a response to the watches that it concerns.
func (s *watchStream) take(r *pb.WatchResponse) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r.Created && len(s.asked) > 0 && s.watches[r.WatchId] == nil {
		s.watches[r.WatchId], s.asked = s.asked[0], s.asked[1:]
	}
	switch w := s.watches[r.WatchId]; {
	case r.WatchId == -1 && !r.Created:
		for _, w := range s.watches {
			w.Got(r)
		}
	case w == nil || r.Canceled && r.CompactRevision == 0 && !s.ending[r.WatchId]:
		s.object(etcdEvents, "%s has sent {%v}, which nobody has asked for", s.conn.to.name, r)
	default:
		if w.Got(r); r.Canceled {
			delete(s.watches, r.WatchId)
		}
	}
}
