package etcd

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sort"
	"sync"
	"sync/atomic"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/raftcask/raftcask/internal/api/etcd/spans"
	"github.com/raftcask/raftcask/internal/data/feed"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/mvcc"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// tail has the newest events, so that each is read and encoded once, and it wakes the subscriptions
// that they hit. A subscription is only a revision: one that is further behind reads the same
// events from the disk, and holds no queue.
type tail struct {
	history History
	log     *slog.Logger
	joined  wait.Signal // the first subscription has come, or the last one has left
	cutOff  atomic.Bool // this node cannot confirm with a leader that it has all events

	mu     sync.RWMutex // guards what follows
	events []*event     // all from the revision first up to last; elements never change
	first  int64
	last   int64 // 0 while the tail does not follow
	all    map[*subscription]struct{}
	index  spans.Index[*subscription]
	hit    []*subscription // by events after last, or eager
	within bool            // index has been shown a part of the events after last
}

// event is shared by all subscriptions, so nobody may modify it.
type event struct {
	key      []byte
	encoded  []byte // an mvccpb.Event, whose last field is the previous version
	plain    int    // the length of encoded without that field
	revision int64
	deleted  bool
	end      int64 // the bytes of the events up to this one, from any beginning
}

const (
	// tailBytes limits the tail, and batchBytes what a stream takes from it at once.
	tailBytes  = 8 << 20
	batchBytes = 1 << 20
	// eventBytes is what the struct of an event takes.
	eventBytes = 96
)

// batch has all events from the place that a subscription has asked for up to next.
type batch struct {
	events []*event
	next   mvcc.Place
	// compacted is the oldest revision that can be watched, if the events are gone, and otherwise 0.
	compacted int64
	bytes     int // of memory, if the events are not those of the tail
}

func newTail(history History, log *slog.Logger) *tail {
	return &tail{history: history, log: log, joined: wait.NewSignal(), all: map[*subscription]struct{}{}}
}

// subscription tells one call from which revision on there may be events in its spans.
type subscription struct {
	tail  *tail
	woken wait.Signal

	// The call owns these. It has had all events before next, and seen is the tail's last revision
	// at the last look.
	next, seen int64

	// The tail's mu guards these. Each is the first revision with an event in a span, or 0.
	due    int64 // up to the tail's last one, since the last look
	coming int64 // after it
	listed bool  // in tail.hit
}

// subscribe returns a subscription without spans. The caller must close it.
func (t *tail) subscribe() *subscription {
	state, _ := t.history.State()
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.last == 0 {
		t.last = max(state.Revision, 1)
		t.first = t.last + 1
		t.joined.Notify()
	}
	s := &subscription{tail: t, woken: wait.NewSignal(), next: t.last + 1, seen: t.last}
	t.all[s] = struct{}{}
	return s
}

// close must follow the removal of all spans.
func (s *subscription) close() {
	t := s.tail
	t.mu.Lock()
	defer t.mu.Unlock()
	if s.listed { // the next revision, which empties hit, may never come
		t.hit = slices.DeleteFunc(t.hit, func(other *subscription) bool { return other == s })
	}
	if delete(t.all, s); len(t.all) == 0 {
		t.joined.Notify()
	}
}

// add adds a span. It counts for the revisions from s.next on, which add moves on as look does.
func (s *subscription) add(span mvcc.Span) *spans.Entry[*subscription] {
	t := s.tail
	t.mu.Lock()
	defer t.mu.Unlock()
	if s.lookLocked(); t.within {
		s.hitLocked(t.last + 1)
	}
	return t.index.Add(span, s)
}

func (s *subscription) remove(e *spans.Entry[*subscription]) {
	s.tail.mu.Lock()
	defer s.tail.mu.Unlock()
	s.tail.index.Remove(e)
}

// look updates seen, and moves next past the revisions that have no event in the spans. If the tail
// lacks the revision wanted, its next change wakes the call.
func (s *subscription) look(wanted int64) {
	s.tail.mu.Lock()
	defer s.tail.mu.Unlock()
	if s.lookLocked(); s.seen < wanted {
		s.hitLocked(0)
	}
}

func (s *subscription) lookLocked() {
	last, caughtUp := s.tail.last, s.next > s.seen
	switch {
	case caughtUp && s.due == 0:
		s.next = max(s.next, last+1)
	case caughtUp:
		s.next = max(s.next, s.due)
	}
	s.seen, s.due = last, 0
}

// hitLocked makes the next change of the tail wake the call. A revision of 0 has no event for it.
func (s *subscription) hitLocked(revision int64) {
	if revision != 0 && (s.coming == 0 || revision < s.coming) {
		s.coming = revision
	}
	if !s.listed {
		s.listed, s.tail.hit = true, append(s.tail.hit, s)
	}
}

// read returns some events from a place on, or an error of gRPC.
func (t *tail) read(from mvcc.Place) (batch, error) {
	t.mu.RLock()
	events, first, last := t.events, t.first, t.last
	t.mu.RUnlock()
	if from.Revision < first || from.Revision > last || from.Number > 0 {
		return t.load(from, 0)
	}
	events = events[sort.Search(len(events), func(i int) bool { return events[i].revision >= from.Revision }):]
	if n := wholeRevisions(events, batchBytes); n < len(events) {
		return batch{events: events[:n], next: mvcc.Place{Revision: events[n].revision}}, nil
	}
	return batch{events: events, next: mvcc.Place{Revision: last + 1}}, nil
}

// wholeRevisions counts the events up to the end of the revision that reaches a size.
func wholeRevisions(events []*event, bytes int64) int {
	n := sort.Search(len(events), func(i int) bool { return events[i].end-events[0].end >= bytes })
	for n > 0 && n < len(events) && events[n].revision == events[n-1].revision {
		n++
	}
	return n
}

// load reads events from the disk. Their sizes are counted from begin.
func (t *tail) load(from mvcc.Place, begin int64) (batch, error) {
	got, err := t.history.Events(from)
	if err != nil {
		return batch{}, status.Errorf(codes.Unavailable, "raftcask: read the events: %v", err)
	}
	b := batch{events: make([]*event, len(got.List)), next: got.Next, compacted: got.Compacted}
	for i := range got.List {
		e := newEvent(&got.List[i])
		b.bytes += eventBytes + cap(e.encoded)
		e.end, b.events[i] = begin+int64(b.bytes), e
	}
	return b, nil
}

func newEvent(from *mvcc.Event) *event {
	const typeField, kvField, previousField, typeBytes = 1, 2, 3, 2
	e := &event{revision: from.Mod, deleted: from.Version == 0}
	size, previousSize := keyValueSize(&from.KeyValue), keyValueSize(&from.Previous)
	b := make([]byte, 0, typeBytes+elementBytes(size)+elementBytes(previousSize))
	if e.deleted {
		b = appendNumber(b, typeField, int64(mvccpb.Event_DELETE))
	}
	b = protowire.AppendVarint(protowire.AppendTag(b, kvField, protowire.BytesType), uint64(size))
	keyEnd := len(b) + elementBytes(len(from.Key)) // the key is the first field, and never empty
	b = appendKeyValue(b, &from.KeyValue)
	if e.key, e.plain = b[keyEnd-len(from.Key):keyEnd], len(b); from.Previous.Version != 0 {
		b = protowire.AppendVarint(protowire.AppendTag(b, previousField, protowire.BytesType), uint64(previousSize))
		b = appendKeyValue(b, &from.Previous)
	}
	e.encoded = b
	return e
}

// follow keeps the tail up to date while there are subscriptions, until ctx ends.
func (t *tail) follow(ctx context.Context, log *feed.Feed) {
	filter, woken := feed.NewFilter([][]byte{keyspace.EtcdState}, nil), wait.NewSignal()
	for ctx.Err() == nil {
		if !t.wanted() {
			select {
			case <-t.joined:
			case <-ctx.Done():
			}
			continue
		}
		applied := log.Applied()
		if err := t.catchUp(); err != nil {
			t.log.Warn("cannot read the changes of etcd's keys, so watches are delayed; trying again", "error", err)
			wait.For(ctx, retryPause)
			continue
		}
		if t.cutOff.Load() { // the feed would end a wait at once
			t.cutOff.Store(log.Freshen(ctx) != nil)
			continue
		}
		waiter := log.Watch(filter, applied, woken.Notify)
		select {
		case <-woken:
		case <-t.joined:
		case <-ctx.Done():
		}
		if _, _, err := waiter.Stop(); errors.Is(err, feed.ErrCutOff) {
			t.cutOff.Store(true)
		} else if err != nil { // a snapshot has replaced the log, or the node stops
			wait.For(ctx, retryPause)
		}
	}
}

// wanted reports whether there are subscriptions. If not, it empties the tail. Until then, only the
// goroutine of follow changes the events.
func (t *tail) wanted() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.all) == 0 {
		t.events, t.hit, t.first, t.last, t.within = nil, nil, 0, 0, false
		t.cutOff.Store(false)
	}
	return len(t.all) > 0
}

// catchUp reads the events up to the present revision.
func (t *tail) catchUp() error {
	state, _ := t.history.State()
	for at := (mvcc.Place{Revision: t.last + 1}); at.Revision <= state.Revision; {
		end := int64(0)
		if n := len(t.events); n > 0 {
			end = t.events[n-1].end
		}
		b, err := t.load(at, end)
		switch {
		case err != nil:
			return err
		case b.compacted != 0:
			t.skip(max(state.Revision, b.compacted-1))
			return nil
		case b.next == at: // an import has begun, or a large deletion is not stored yet
			return nil
		}
		t.add(&b)
		at = b.next
	}
	return nil
}

// skip goes on after a revision, and leaves it to each subscription to find out what it has missed.
func (t *tail) skip(last int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for s := range t.all {
		s.hitLocked(t.last + 1)
	}
	t.events, t.first = nil, last+1
	t.advanceLocked(last)
}

// add adds the next batch. A revision that comes in several batches is not kept.
func (t *tail) add(b *batch) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, e := range b.events {
		t.index.Holding(e.key, func(s *subscription) { s.hitLocked(e.revision) })
	}
	switch {
	case b.next.Number > 0:
		t.within = true
		return
	case t.within:
		t.events, t.first = nil, b.next.Revision
	default:
		t.events = append(t.events, b.events...)
	}
	t.advanceLocked(b.next.Revision - 1)
	if n := len(t.events); n > 0 && t.events[n-1].end-t.events[0].end > tailBytes {
		if old := wholeRevisions(t.events, t.events[n-1].end-t.events[0].end-tailBytes/2); t.events[old-1].revision < t.last {
			t.first, t.events = t.events[old-1].revision+1, append([]*event(nil), t.events[old:]...)
		}
	}
}

// advanceLocked sets last, and wakes the subscriptions that were hit.
func (t *tail) advanceLocked(last int64) {
	for _, s := range t.hit {
		if s.due == 0 {
			s.due = s.coming
		}
		s.coming, s.listed = 0, false
		s.woken.Notify()
	}
	clear(t.hit)
	t.hit, t.last, t.within = t.hit[:0], last, false
}
