package etcd

// This file lets a client open its watches again, at this node or at another one.

import (
	"errors"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/raftcask/raftcask/internal/data/mvcc"
)

func (w *watch) name() mvcc.QuietName { return mvcc.NameWatch(w.Span, w.noPut, w.noDelete) }

// untilNote returns the time until noteQuiet is due. It is at most a minute, because etcd-history
// can change meanwhile.
func (s *stream) untilNote(last time.Time) time.Duration {
	interval := s.server.cfg.History.QuietInterval()
	if interval == 0 {
		return time.Minute
	}
	return min(interval-time.Since(last), time.Minute)
}

// noteQuiet records the watches that have had no event since its last call; see mvcc.Quiet.
func (s *stream) noteQuiet() {
	s.sub.look(0)
	for _, w := range s.watches {
		quiet := mvcc.Quiet{From: w.resume, Through: s.sub.next - 1}
		if w.in != &s.current || w.resume > s.lastQuietRevision || quiet.From > quiet.Through || w.noted == quiet.Through {
			continue
		}
		known := !w.repeats
		if w.repeats && w.noted == 0 { // later notes continue the first one
			quiet.First, known = s.repeated(w)
		}
		if !known || keyValuesBytes(quiet.First) > mvcc.MaxQuietBytes {
			quiet.From, quiet.First = quiet.From+1, nil
		}
		w.noted = quiet.Through
		s.server.cfg.History.NoteQuiet(w.name(), quiet)
	}
	s.lastQuietRevision = s.sub.next
}

// repeated returns the events from the revision of a watch's creation. If there are none, the
// watch no longer counts as one that repeats.
func (s *stream) repeated(w *watch) (events []mvcc.KeyValue, known bool) {
	events, known = s.server.cfg.History.Revision(w.resume, w.Span)
	events = slices.DeleteFunc(events, func(kv mvcc.KeyValue) bool { return !w.wants(kv.Version == 0) })
	w.repeats = !known || len(events) > 0
	return events, known
}

func (w *watch) wants(deletion bool) bool { return deletion && !w.noDelete || !deletion && !w.noPut }

// passCompaction moves a watch that needs the events from one revision on to a later one, before
// which they are gone. If the watch may have had any of them, it ends.
func (s *stream) passCompaction(w *watch, from, compacted int64, reason string) error {
	quiet, found := s.server.cfg.History.Quiet(w.name(), from)
	if !found || quiet.Through+1 < compacted {
		return s.cancel(w, &pb.WatchResponse{CompactRevision: compacted, CancelReason: reason})
	}
	if w.next = quiet.Through + 1; w.in == &s.behind {
		s.place(w)
	}
	if len(quiet.First) == 0 {
		return nil
	}
	if err := s.reauthorize(); err != nil || w.in == nil {
		s.unsent = err != nil
		return err
	}
	out := &pb.WatchResponse{Header: s.header(from), WatchId: w.id}
	for i := range quiet.First {
		e := &mvccpb.Event{Kv: keyValue(&quiet.First[i])}
		if e.Kv.Version == 0 {
			e.Type = mvccpb.Event_DELETE
		}
		out.Events = append(out.Events, e)
	}
	w.resume, w.repeats = from+1, false
	err := s.wire.send(out)
	s.unsent = err != nil
	return err
}

const (
	// leastStay keeps clients from opening their streams in a loop while no node has a leader.
	leastStay = 2 * time.Second
	// longestStay is how long a stream stays while it has a watch that cannot be resumed exactly.
	longestStay = time.Minute
	// Troubles that are less than outageGap apart count as one outage.
	outageGap = 15 * time.Second
)

// leave ends the stream while this node is cut off, so that a client which resumes its watches
// tries another node. This node cannot tell whether there is a better one, so leaving must do no
// harm. A quiet watch may resume at a revision that is compacted, or repeat an event. A progress
// notification prevents both, but the program has not asked for one, so that is the last resort.
func (s *stream) leave() error {
	now := time.Now()
	if now.Sub(s.began) < leastStay {
		return nil
	}
	if now.Sub(s.lastCutOff) >= outageGap {
		s.outageDeadline = now.Add(longestStay)
	}
	s.lastCutOff = now
	if now.Before(s.outageDeadline) && !s.server.contact.endsCallsSoon() && len(s.inexact()) > 0 {
		return nil
	}
	return errMoveOn
}

// prepareResume comes before a stream ends with an error. If the client will open its watches
// again, those that it could not resume exactly get a progress notification. After a failed
// delivery, such a notification could make the client skip events.
func (s *stream) prepareResume(why error) {
	if s.ctx.Err() != nil {
		why = s.whyEnded()
	}
	if !s.resumes || s.unsent || status.Code(why) != codes.Unavailable || s.needsLeader && errors.Is(why, rpctypes.ErrGRPCNoLeader) {
		return
	}
	for _, w := range s.inexact() {
		if s.notify(w) != nil { // the client is gone
			return
		}
	}
}

// inexact returns the watches that the client could not resume exactly.
func (s *stream) inexact() (found []*watch) {
	s.sub.look(0)
	state, _ := s.server.cfg.History.State()
	for _, w := range s.watches {
		if !s.resumesExactly(w, state.Compacted) {
			found = append(found, w)
		}
	}
	return found
}

func (s *stream) resumesExactly(w *watch, compacted int64) bool {
	if w.resume < compacted {
		quiet, found := s.server.cfg.History.Quiet(w.name(), w.resume)
		return found && len(quiet.First) == 0
	}
	if w.repeats {
		s.repeated(w)
	}
	return !w.repeats
}
