package etcd

import (
	"bytes"
	"errors"
	"maps"
	"math"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/raftcask/raftcask/internal/data/mvcc"
)

// stream has the watches of one call. One goroutine sends for all of them, so a notice of progress
// never overtakes an event. Kubernetes would take a stale list for a consistent one.
type stream struct {
	*call
	watches map[int64]*watch
	lastID  int64 // the ids below it have been given out
	logins  int   // session.logins when the watches were judged

	// The watches that have had all events before the revision next, by their keys, and the others.
	next    int64
	byKey   map[string][]*watch
	byRange []*watch
	behind  []*watch

	asked bool  // for a notice of progress
	least int64 // the highest revision that a response has named; no notice may go back before it
}

type watch struct {
	id int64
	mvcc.Span
	start                        int64 // as the client has given it
	next                         int64 // no event before this revision is sent
	compacted                    int64 // at the creation; as in etcd, its events have no previous version
	noPut, noDelete              bool
	previous, progress, fragment bool

	quiet   bool // it has sent no event since the last tick
	pending []*event
}

const (
	// noWatch is the id in a response that concerns no watch, or all.
	noWatch = -1
	// watchBytes is what a watch takes besides its keys.
	watchBytes = 256
	maxWatches = 100_000
)

func (c *call) watch() error {
	s := &stream{call: c, watches: map[int64]*watch{}, byKey: map[string][]*watch{}, logins: c.session.logins}
	c.server.tail.join(1)
	defer c.server.tail.join(-1)
	defer func() { c.server.metrics.watches.Sub(float64(len(s.watches))) }()
	requests := requestsOf[pb.WatchRequest](c, 0)
	tick := time.NewTicker(c.server.cfg.ProgressInterval)
	defer tick.Stop()
	now := make(chan struct{})
	close(now)
	for {
		last, cutOff, changed := c.server.tail.state()
		if cutOff && c.needsLeader {
			return rpctypes.ErrGRPCNoLeader
		}
		more, err := s.advance(last)
		if err != nil {
			return err
		} else if more {
			changed = now
		}
		select {
		case <-changed:
		case <-tick.C:
			err = s.tick(last)
		case r := <-requests:
			if err = r.err; ended(err) { // the client has said all, and still listens
				err, requests = nil, nil
			} else if err == nil {
				err = s.answer(r.request)
			}
		case <-c.ctx.Done():
			return status.FromContextError(c.ctx.Err()).Err()
		case <-c.server.closing:
			return rpctypes.ErrGRPCStopped
		}
		if err != nil {
			return err
		}
	}
}

func (s *stream) answer(r *pb.WatchRequest) error {
	switch {
	case r.GetCreateRequest() != nil:
		return s.create(r.GetCreateRequest())
	case r.GetCancelRequest() != nil:
		if w := s.watches[r.GetCancelRequest().WatchId]; w != nil {
			return s.cancel(w, &pb.WatchResponse{})
		}
	case r.GetProgressRequest() != nil:
		s.asked = true
	}
	return nil
}

func (s *stream) create(r *pb.WatchCreateRequest) error {
	w := &watch{
		id: r.WatchId, Span: mvcc.Span{Key: r.Key, End: r.RangeEnd}, start: r.StartRevision, next: r.StartRevision,
		noPut: slices.Contains(r.Filters, pb.WatchCreateRequest_NOPUT), noDelete: slices.Contains(r.Filters, pb.WatchCreateRequest_NODELETE),
		previous: r.PrevKv, progress: r.ProgressNotify, fragment: r.Fragment, quiet: true,
	}
	if len(w.Key) == 0 {
		w.Key = []byte{0}
	}
	held := s.held
	result, err := s.do(linearizable, w.request())
	_ = s.hold(int(held - s.held))
	reason := s.refusal(w)
	if errors.Is(err, rpctypes.ErrGRPCPermissionDenied) {
		reason = err.Error()
	} else if err != nil {
		return err
	}
	if reason != "" {
		return s.wire.send(&pb.WatchResponse{Header: s.localHeader(), WatchId: noWatch, Created: true, Canceled: true, CancelReason: reason})
	}
	if w.id == 0 {
		for w.id = s.lastID; s.watches[w.id] != nil; {
			w.id++
		}
		s.lastID = w.id + 1
	}
	if err := s.add(w, result.State); err != nil {
		return err
	}
	if err := s.wire.send(&pb.WatchResponse{Header: s.header(result.Revision), WatchId: w.id, Created: true}); err != nil || w.next >= w.compacted {
		return err
	}
	return s.cancel(w, &pb.WatchResponse{CompactRevision: w.compacted})
}

func (w *watch) request() *mvcc.Request { return &mvcc.Request{Verb: mvcc.Watch, Span: w.Span} }

// refusal returns why a watch cannot begin, in etcd's words, or "".
func (s *stream) refusal(w *watch) string {
	switch {
	case w.start < 0:
		return rpctypes.ErrCompacted.Error()
	case len(w.End) > 0 && string(w.End) != "\x00" && bytes.Compare(w.Key, w.End) >= 0:
		return "mvcc: watcher range is empty"
	case w.id == noWatch || w.id != 0 && s.watches[w.id] != nil:
		return "mvcc: duplicate watch ID provided on the WatchStream"
	case len(s.watches) >= maxWatches:
		return "raftcask: a stream has at most 100000 watches"
	}
	return ""
}

func (s *stream) add(w *watch, state *mvcc.State) error {
	if len(s.watches) == 0 {
		s.next = state.Revision + 1
	}
	if w.start == 0 {
		w.next = state.Revision + 1
	}
	w.compacted, s.least, s.watches[w.id] = state.Compacted, max(s.least, state.Revision), w
	s.place(w)
	s.server.metrics.watches.Inc()
	return s.hold(w.bytes())
}

func (w *watch) bytes() int { return watchBytes + 2*len(w.Key) + len(w.End) }

// place puts a watch into the list that fits it.
func (s *stream) place(w *watch) {
	switch {
	case w.next < s.next:
		s.behind = append(s.behind, w)
	case len(w.End) == 0:
		s.byKey[string(w.Key)] = append(s.byKey[string(w.Key)], w)
	default:
		s.byRange = append(s.byRange, w)
	}
}

// cancel ends a watch, and tells the client with the given response.
func (s *stream) cancel(w *watch, why *pb.WatchResponse) error {
	same := func(other *watch) bool { return other == w }
	s.behind, s.byRange = slices.DeleteFunc(s.behind, same), slices.DeleteFunc(s.byRange, same)
	if s.byKey[string(w.Key)] = slices.DeleteFunc(s.byKey[string(w.Key)], same); len(s.byKey[string(w.Key)]) == 0 {
		delete(s.byKey, string(w.Key))
	}
	delete(s.watches, w.id)
	s.server.metrics.watches.Dec()
	_ = s.hold(-w.bytes())
	why.Header, why.WatchId, why.Canceled = s.localHeader(), w.id, true
	return s.wire.send(why)
}

// judge ends the watches that the user may no longer have. It must be called after events were read,
// and before they are sent. Users and events come from the same log, so no event is then newer than
// the rights.
func (s *stream) judge() error {
	if err := s.logIn(); err != nil || s.logins == s.session.logins {
		return err
	}
	s.logins = s.session.logins
	for _, w := range s.watches {
		if s.may(w.request()) {
			continue
		}
		if err := s.cancel(w, &pb.WatchResponse{CancelReason: rpctypes.ErrGRPCPermissionDenied.Error()}); err != nil {
			return err
		}
	}
	return nil
}

// advance sends one batch of events up to the revision last, and one to the watches that are behind.
// It reports whether more are waiting.
func (s *stream) advance(last int64) (more bool, err error) {
	if len(s.watches) == 0 {
		s.asked = false
		return false, nil
	}
	if s.next <= last {
		err = s.forward()
	}
	if err == nil && len(s.behind) > 0 {
		more, err = s.catchUp()
	}
	if err == nil && s.asked && len(s.behind) == 0 && s.current(last) {
		err = s.reportProgress()
	}
	return more || s.next <= last && len(s.watches) > 0, err
}

// forward sends the next batch to the watches that are not behind.
func (s *stream) forward() error {
	b, err := s.read(s.next)
	defer s.drop(&b)
	if err != nil {
		return err
	}
	if b.compacted != 0 {
		s.next = b.compacted
		return s.cancelBefore(b.compacted, slices.Collect(maps.Values(s.watches)))
	}
	var hit []*watch
	for _, e := range b.events {
		hit = offer(e, s.byRange, offer(e, s.byKey[string(e.Key)], hit))
	}
	s.next = max(s.next, b.through+1)
	return s.flush(hit, b.through)
}

// catchUp sends the next batch to the watches that are behind. It returns false if this node does
// not have their events yet.
func (s *stream) catchUp() (more bool, err error) {
	from := int64(math.MaxInt64)
	for _, w := range s.behind {
		from = min(from, w.next)
	}
	b, err := s.read(from)
	defer s.drop(&b)
	if err != nil {
		return false, err
	}
	if b.compacted != 0 {
		return true, s.cancelBefore(b.compacted, slices.Clone(s.behind))
	}
	through := min(b.through, s.next-1)
	var hit []*watch
	for _, e := range b.events {
		if e.Mod <= through {
			hit = offer(e, s.behind, hit)
		}
	}
	behind := s.behind
	s.behind = nil
	for _, w := range behind {
		w.next = max(w.next, through+1)
		s.place(w)
	}
	return through >= from, s.flush(hit, through)
}

func (s *stream) read(from int64) (batch, error) {
	b, err := s.server.tail.read(from)
	if err != nil {
		return b, status.Errorf(codes.Unavailable, "raftcask: read the events: %v", err)
	}
	if err := s.hold(b.bytes); err != nil {
		return b, err
	}
	return b, s.judge()
}

func (s *stream) drop(b *batch) {
	if b.bytes > 0 {
		_ = s.hold(-b.bytes)
	}
}

// cancelBefore ends those of some watches that need events from before a revision.
func (s *stream) cancelBefore(compacted int64, watches []*watch) error {
	for _, w := range watches {
		if w.next >= compacted {
			continue
		}
		if err := s.cancel(w, &pb.WatchResponse{CompactRevision: compacted}); err != nil {
			return err
		}
	}
	return nil
}

// offer gives an event to the watches that want it, and adds to hit those that had none before.
func offer(e *event, watches, hit []*watch) []*watch {
	for _, w := range watches {
		if e.Mod < w.next || e.Version == 0 && w.noDelete || e.Version != 0 && w.noPut || !w.Has(e.Key) {
			continue
		}
		if w.pending = append(w.pending, e); len(w.pending) == 1 {
			hit = append(hit, w)
		}
	}
	return hit
}

// flush sends the pending events of some watches.
func (s *stream) flush(hit []*watch, through int64) error {
	if len(hit) == 0 {
		return nil
	}
	header := s.header(through)
	for _, w := range hit {
		if err := s.send(w, header); err != nil {
			return err
		}
	}
	return nil
}

// send sends the pending events of a watch in one response, or in fragments if the client wants that.
func (s *stream) send(w *watch, header *pb.ResponseHeader) error {
	pending, held, size := w.pending, s.held, 0
	w.pending, w.quiet = nil, false
	s.server.metrics.events.Add(float64(len(pending)))
	out := &pb.WatchResponse{Header: header, WatchId: w.id, Events: make([]*mvccpb.Event, 0, len(pending))}
	for i, e := range pending {
		shown, bytes, err := s.show(w, e)
		if err != nil {
			return err
		}
		if size += bytes; w.fragment && size > s.server.cfg.MaxRequestBytes && len(out.Events) > 0 {
			out.Fragment = true
			if err := s.wire.send(out); err != nil {
				return err
			}
			_ = s.hold(int(held - s.held))
			out, size = &pb.WatchResponse{Header: header, WatchId: w.id, Events: make([]*mvccpb.Event, 0, len(pending)-i)}, bytes
		}
		out.Events = append(out.Events, shown)
	}
	if s.held != held {
		_ = s.hold(int(held - s.held))
	}
	return s.wire.send(out)
}

// show returns an event as a watch wants it, and its size.
func (s *stream) show(w *watch, e *event) (_ *mvccpb.Event, size int, err error) {
	switch {
	case !w.previous || e.Mod <= w.compacted:
		return e.plain, e.Size(), nil
	case !e.Deferred:
		return e.withPrevious, e.Size() + e.Previous.Size(), nil
	}
	previous, err := s.server.cfg.History.Previous(&e.Event)
	if err != nil {
		return nil, 0, status.Errorf(codes.Unavailable, "raftcask: read the events: %v", err)
	}
	return e.with(&previous), e.Size() + previous.Size(), s.hold(previous.Size())
}

// current reports whether the watches that are not behind have had all events that this node has.
func (s *stream) current(last int64) bool { return s.next > last && s.next > s.least }

// reportProgress answers a request for progress. As in etcd, there is no answer while a watch begins
// at a later revision: the client would resume it too early.
func (s *stream) reportProgress() error {
	s.asked = false
	if err := s.judge(); err != nil {
		return err
	}
	for _, w := range s.watches {
		if w.start >= s.next {
			return nil
		}
	}
	return s.wire.send(&pb.WatchResponse{Header: s.header(s.next - 1), WatchId: noWatch})
}

// tick tells the quiet watches that have asked for it how far they are.
func (s *stream) tick(last int64) error {
	if err := s.judge(); err != nil {
		return err
	}
	for _, w := range s.watches {
		if w.progress && w.quiet && s.current(last) && w.start < s.next && !slices.Contains(s.behind, w) {
			if err := s.wire.send(&pb.WatchResponse{Header: s.header(s.next - 1), WatchId: w.id}); err != nil {
				return err
			}
		}
		w.quiet = true
	}
	return nil
}
