package etcd

import (
	"bytes"
	"errors"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/status"

	"github.com/raftcask/raftcask/internal/api/etcd/spans"
	"github.com/raftcask/raftcask/internal/data/mvcc"
)

// stream has the watches of one call. One goroutine sends for all of them, so a progress
// notification never overtakes an event. Kubernetes would take a stale list for a consistent one.
type stream struct {
	*call
	sub     *subscription
	watches map[int64]*watch
	lastID  int64 // the ids below it have been given out
	logins  int   // session.logins when the watches were checked
	began   time.Time

	// A current watch has had all events before the revision sub.next. The others are behind, and
	// must catch up first.
	current, behind spans.Index[*watch]

	progressWatches     int // how many watches want periodic progress notifications
	progressRequested   bool
	minProgressRevision int64 // no progress notification may name an earlier revision
	lastQuietRevision   int64 // sub.next at the last call of noteQuiet

	// While the node is cut off, a stream whose watches cannot resume exactly stays open until
	// outageDeadline. lastCutOff tells one outage from the next.
	outageDeadline, lastCutOff time.Time

	sent   int  // responses with events since the last rest
	unsent bool // after an error, the watches may count events that were never sent
}

type watch struct {
	id int64
	mvcc.Span
	start                        int64 // as the client has given it
	next                         int64 // no event before this revision is sent
	compacted                    int64 // at the creation; as in etcd, its events have no previous version
	noPut, noDelete              bool
	previous, progress, fragment bool

	// resume is the revision at which etcd's library for Go would open the watch again. Without a
	// start, that is the revision of the creation, so the watch would repeat an event of it.
	resume  int64
	repeats bool
	noted   int64 // the last revision that noteQuiet has passed on

	quiet    bool                 // it has sent no event since the last tick
	in       *spans.Index[*watch] // nil after its end
	entry    *spans.Entry[*watch]
	inTail   *spans.Entry[*subscription]
	delivery *delivery // while a batch is sent
}

const (
	// noWatch is the id in a response that concerns no watch, or all.
	noWatch = -1
	// watchBytes is what a watch takes besides its keys.
	watchBytes = 512
	// After a batch for many watches, a stream rests so long for each. A response costs both sides far
	// more than an event in it, and the next batch then has more events.
	restPerWatch, leastRest, mostRest = 100 * time.Microsecond, 2 * time.Millisecond, 10 * time.Millisecond
)

func (c *call) watch() (err error) {
	s := &stream{call: c, sub: c.server.tail.subscribe(), watches: map[int64]*watch{}, logins: c.session.logins, began: time.Now()}
	c.server.metrics.streams.Inc()
	defer s.close()
	defer func() { s.prepareResume(err) }()
	requests := preparedRequestsOf(c, 0, c.watchPreparer())
	tick := time.NewTicker(c.server.cfg.ProgressInterval)
	defer tick.Stop()
	noted := time.Now()
	notes := time.After(s.untilNote(noted))
	for s.lastQuietRevision = s.sub.next; requests != nil || len(s.watches) > 0; {
		again, err := s.advance()
		if err != nil || requests == nil && len(s.watches) == 0 {
			return err
		}
		select {
		case <-s.sub.woken:
			c.server.cfg.Dispatcher.Pace()
		case <-again:
		case <-tick.C:
			err = s.tick()
		case <-notes:
			if s.untilNote(noted) <= 0 {
				s.noteQuiet()
				noted = time.Now()
			}
			notes = time.After(s.untilNote(noted))
		case <-c.troubled:
			err = s.leave()
		case r := <-requests:
			if err = r.err; ended(err) { // the client has said all, and still listens
				err, requests = nil, nil
			} else if err == nil {
				err = s.answer(r.request)
			}
		case <-c.ctx.Done():
			return c.whyEnded()
		case <-c.server.closing:
			return rpctypes.ErrGRPCStopped
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (s *stream) close() {
	for _, w := range s.watches {
		s.remove(w)
	}
	s.sub.close()
	s.server.metrics.streams.Dec()
}

// watchPreparer returns what runs beside the stream for each request. A watch without a start
// begins after all acknowledged writes. If no leader tells which those are, it begins after the
// revisions that this node has told anybody. Watches that follow each other within freshTime share
// a request.
func (c *call) watchPreparer() func(*pb.WatchRequest) {
	const freshTime = 2 * time.Millisecond
	var answered time.Time
	return func(r *pb.WatchRequest) {
		if create := r.GetCreateRequest(); create == nil || create.StartRevision != 0 || time.Since(answered) < freshTime {
			return
		}
		if !c.freshen() {
			_ = await(c, c.server.contact.started) // after an error, the stream ends too
		}
		answered = time.Now()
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
		s.progressRequested, s.minProgressRevision = true, max(s.minProgressRevision, s.server.contact.told.Load())
	}
	return nil
}

func (s *stream) create(r *pb.WatchCreateRequest) error {
	w := &watch{
		id: r.WatchId, Span: mvcc.Span{Key: r.Key, End: r.RangeEnd}, start: r.StartRevision, next: r.StartRevision, resume: r.StartRevision,
		noPut: slices.Contains(r.Filters, pb.WatchCreateRequest_NOPUT), noDelete: slices.Contains(r.Filters, pb.WatchCreateRequest_NODELETE),
		previous: r.PrevKv, progress: r.ProgressNotify, fragment: r.Fragment, quiet: true,
	}
	if len(w.Key) == 0 {
		w.Key = []byte{0}
	}
	held := s.held
	result, err := s.do(serializable, w.request())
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
	revision := max(result.Revision, s.server.contact.told.Load())
	if w.compacted = result.State.Compacted; w.start == 0 {
		w.next, w.resume, w.repeats = revision+1, revision, true
	}
	s.minProgressRevision = max(s.minProgressRevision, revision)
	if err := s.add(w); err != nil {
		return err
	}
	if err := s.wire.send(&pb.WatchResponse{Header: s.header(revision), WatchId: w.id, Created: true}); err != nil || w.next >= w.compacted {
		return err
	}
	return s.passCompaction(w, w.next, w.compacted, "")
}

func (w *watch) request() *mvcc.Request { return &mvcc.Request{Verb: mvcc.Watch, Span: w.Span} }

func (w *watch) bytes() int { return watchBytes + 3*len(w.Key) + len(w.End) }

// refusal returns why a watch cannot begin, in etcd's words, or "".
func (s *stream) refusal(w *watch) string {
	switch {
	case w.start < 0:
		return rpctypes.ErrCompacted.Error()
	case len(w.End) > 0 && string(w.End) != "\x00" && bytes.Compare(w.Key, w.End) >= 0:
		return "mvcc: watcher range is empty"
	case w.id == noWatch || w.id != 0 && s.watches[w.id] != nil:
		return "mvcc: duplicate watch ID provided on the WatchStream"
	case !s.conn.owner.Memory.HasRoom(int64(w.bytes())):
		return status.Convert(errStreams).Message()
	}
	return ""
}

func (s *stream) add(w *watch) error {
	s.watches[w.id], w.inTail = w, s.sub.add(w.Span)
	s.place(w)
	if s.server.metrics.watches.Add(1); w.progress {
		s.progressWatches++
	}
	return s.hold(w.bytes())
}

// place puts a watch into the index that fits it.
func (s *stream) place(w *watch) {
	in := &s.current
	if w.next < s.sub.next {
		in = &s.behind
	}
	s.move(w, in)
}

func (s *stream) move(w *watch, to *spans.Index[*watch]) {
	if w.in == to {
		return
	}
	if w.in == &s.behind {
		s.server.metrics.slow.Dec()
	}
	if w.in != nil {
		w.in.Remove(w.entry)
	}
	if w.in = to; to != nil {
		w.entry = to.Add(w.Span, w)
	}
	if to == &s.behind {
		s.server.metrics.slow.Inc()
	}
}

func (s *stream) remove(w *watch) {
	s.move(w, nil)
	s.sub.remove(w.inTail)
	delete(s.watches, w.id)
	if s.server.metrics.watches.Add(-1); w.progress {
		s.progressWatches--
	}
	_ = s.hold(-w.bytes())
}

// cancel ends a watch, and tells the client with the given response.
func (s *stream) cancel(w *watch, why *pb.WatchResponse) error {
	s.remove(w)
	why.Header, why.WatchId, why.Canceled = s.localHeader(), w.id, true
	return s.wire.send(why)
}

// reauthorize ends the watches that the user may no longer have. It must be called after events
// were read, and before they are sent. Users and events come from the same log, so no event is then
// newer than the rights.
func (s *stream) reauthorize() error {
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

// advance sends one batch of events to the current watches, and one to those that are behind.
// Unless again is nil, it says when to call advance again.
func (s *stream) advance() (again <-chan time.Time, err error) {
	wanted := int64(0)
	if s.progressRequested = s.progressRequested && len(s.watches) > 0; s.progressRequested {
		wanted = s.minProgressRevision
	}
	s.sub.look(wanted)
	moved := true
	if from := s.sub.next; from <= s.sub.seen {
		err = s.forward()
		moved = s.sub.next > from
	}
	if err == nil && !s.behind.Empty() {
		moved, err = s.catchUp()
	}
	if s.behind.Empty() {
		s.pin(0)
	}
	if err == nil && s.progressRequested && s.behind.Empty() && s.upToDate() {
		err = s.reportProgress()
	}
	rest := time.Duration(s.sent) * restPerWatch
	switch s.sent = 0; {
	case err != nil:
	case !moved: // the events are not stored yet
		again = time.After(retryPause)
	case s.sub.next <= s.sub.seen || !s.behind.Empty():
		s.sub.woken.Notify()
	case rest >= leastRest:
		err = s.pause(min(rest, mostRest))
	}
	return again, err
}

// upToDate reports whether the current watches have had all events that this node has.
func (s *stream) upToDate() bool {
	return s.sub.next > s.sub.seen && s.sub.next > s.minProgressRevision
}

// reportProgress answers a request for progress. As in etcd, there is no answer while a watch begins
// at a later revision: the client would resume it too early.
func (s *stream) reportProgress() error {
	s.progressRequested = false
	if err := s.reauthorize(); err != nil {
		return err
	}
	for _, w := range s.watches {
		if w.start >= s.sub.next {
			return nil
		}
	}
	for _, w := range s.watches {
		w.resume, w.repeats = s.sub.next, false
	}
	return s.wire.send(&pb.WatchResponse{Header: s.header(s.sub.next - 1), WatchId: noWatch})
}

// tick tells the quiet watches that have asked for it how far they are.
func (s *stream) tick() error {
	if err := s.reauthorize(); err != nil || s.progressWatches == 0 {
		return err
	}
	s.sub.look(0)
	for _, w := range s.watches {
		if w.progress && w.quiet && s.upToDate() {
			if err := s.notify(w); err != nil {
				return err
			}
		}
		w.quiet = true
	}
	return nil
}

// notify sends a progress notification for one watch, if that has begun and is not behind.
func (s *stream) notify(w *watch) error {
	next := s.sub.next
	if w.repeats { // a node that lags may still lack the revision of the creation
		next = max(next, w.resume+1)
	}
	if w.in != &s.current || w.start >= next || w.next > next {
		return nil
	}
	w.resume, w.repeats = next, false
	return s.wire.send(&pb.WatchResponse{Header: s.header(next - 1), WatchId: w.id})
}
