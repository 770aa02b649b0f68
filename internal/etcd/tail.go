package etcd

import (
	"context"
	"errors"
	"log/slog"
	"sort"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/raftcask/raftcask/internal/data/feed"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/mvcc"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// tail has the newest events, so that each is read once for all streams. A stream is only a
// revision: one that is further behind reads the same events from the disk, and holds no queue.
type tail struct {
	history History
	log     *slog.Logger
	joined  wait.Signal // the first stream has come, or the last one has left

	mu      sync.RWMutex // guards what follows
	streams int
	events  []*event // all from the revision first up to last; elements never change
	first   int64
	last    int64 // 0 while the tail does not follow
	cutOff  bool  // this node cannot confirm with a leader that it has all events
	changed chan struct{}
}

// event is shared by all streams, so nobody may modify it.
type event struct {
	mvcc.Event
	plain, withPrevious *mvccpb.Event
	end                 int64 // the bytes of the events up to this one, from any beginning
}

const (
	// tailBytes limits the tail, and batchBytes what a stream takes from it at once.
	tailBytes  = 8 << 20
	batchBytes = 1 << 20
	// eventBytes is what the structs of an event take.
	eventBytes = 640
	// retryPause follows a read that has failed.
	retryPause = 100 * time.Millisecond
)

// batch has all events from the revision that a stream has asked for up to through.
type batch struct {
	events  []*event
	through int64
	// compacted is the oldest revision that can be watched, if the events are gone, and otherwise 0.
	compacted int64
	bytes     int // of memory, if the events are not those of the tail
}

func newTail(history History, log *slog.Logger) *tail {
	return &tail{history: history, log: log, joined: wait.NewSignal(), changed: make(chan struct{})}
}

// join adds a stream if change is 1, and removes one if it is -1.
func (t *tail) join(change int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.streams += change; t.streams <= 1 {
		t.joined.Notify()
	}
}

// state returns the newest revision, and a channel that is closed when it or cutOff changes.
func (t *tail) state() (last int64, cutOff bool, changed <-chan struct{}) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.last, t.cutOff, t.changed
}

// read returns some events from a revision on, which must not be above the newest one.
func (t *tail) read(from int64) (batch, error) {
	t.mu.RLock()
	events, first, last := t.events, t.first, t.last
	t.mu.RUnlock()
	if from < first || from > last {
		return t.load(from, 0)
	}
	events = events[sort.Search(len(events), func(i int) bool { return events[i].Mod >= from }):]
	if n := wholeRevisions(events, batchBytes); n < len(events) {
		return batch{events: events[:n], through: events[n].Mod - 1}, nil
	}
	return batch{events: events, through: last}, nil
}

// wholeRevisions counts the events up to the end of the revision that reaches a size.
func wholeRevisions(events []*event, bytes int64) int {
	n := sort.Search(len(events), func(i int) bool { return events[i].end-events[0].end >= bytes })
	for n > 0 && n < len(events) && events[n].Mod == events[n-1].Mod {
		n++
	}
	return n
}

// load reads events from the disk. Their sizes are counted from begin.
func (t *tail) load(from, begin int64) (batch, error) {
	got, err := t.history.Events(from)
	if err != nil {
		return batch{}, err
	}
	if got.Through == 0 && from < got.State.Compacted {
		return batch{compacted: got.State.Compacted}, nil
	}
	b := batch{events: make([]*event, len(got.List)), through: got.Through}
	for i := range got.List {
		e := &event{Event: got.List[i]}
		e.plain = &mvccpb.Event{Kv: keyValue(&e.KeyValue)}
		if e.Version == 0 {
			e.plain.Type = mvccpb.Event_DELETE
		}
		b.bytes += eventBytes + e.Size() + e.Previous.Size()
		e.withPrevious, e.end, b.events[i] = e.with(&e.Previous), begin+int64(b.bytes), e
	}
	return b, nil
}

// with returns the event with the version that it has replaced.
func (e *event) with(previous *mvcc.KeyValue) *mvccpb.Event {
	if previous.Version == 0 {
		return e.plain
	}
	return &mvccpb.Event{Type: e.plain.Type, Kv: e.plain.Kv, PrevKv: keyValue(previous)}
}

// follow keeps the tail up to date while there are streams, until ctx ends. Only it changes the tail.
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
			t.log.Warn("the events of etcd's keys cannot be read", "error", err)
			wait.For(ctx, retryPause)
			continue
		}
		waiter := log.Watch(filter, applied, woken.Notify)
		select {
		case <-woken:
		case <-t.joined:
		case <-ctx.Done():
		}
		switch _, _, err := waiter.Stop(); {
		case errors.Is(err, feed.ErrCutOff):
			t.update(func() { t.cutOff = true })
			if log.Freshen(ctx) == nil {
				t.update(func() { t.cutOff = false })
			}
		case err != nil: // a snapshot has replaced the log, or the node stops
			wait.For(ctx, retryPause)
		case t.cutOff && log.Current(ctx) == nil:
			t.update(func() { t.cutOff = false })
		}
	}
}

// wanted reports whether there are streams. If not, it empties the tail.
func (t *tail) wanted() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.streams == 0 {
		t.events, t.first, t.last, t.cutOff = nil, 0, 0, false
	}
	return t.streams > 0
}

// catchUp reads the events up to the present revision.
func (t *tail) catchUp() error {
	state, _ := t.history.State()
	for state.Import == 0 && t.last < state.Revision {
		end := int64(0)
		if n := len(t.events); n > 0 {
			end = t.events[n-1].end
		}
		var b batch
		var err error
		if t.last > 0 {
			b, err = t.load(t.last+1, end)
		}
		switch {
		case err != nil:
			return err
		case t.last == 0 || b.compacted != 0:
			t.update(func() { t.events, t.first, t.last = nil, state.Revision+1, state.Revision })
		case b.through == t.last: // an import has begun
			return nil
		default:
			t.update(func() { t.appendLocked(&b) })
		}
	}
	return nil
}

func (t *tail) appendLocked(b *batch) {
	t.events, t.last = append(t.events, b.events...), b.through
	if n := len(t.events); n > 0 && t.events[n-1].end-t.events[0].end > tailBytes {
		if old := wholeRevisions(t.events, t.events[n-1].end-t.events[0].end-tailBytes/2); t.events[old-1].Mod < t.last {
			t.first, t.events = t.events[old-1].Mod+1, append([]*event(nil), t.events[old:]...)
		}
	}
}

// update changes the tail, and wakes the streams.
func (t *tail) update(change func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	change()
	close(t.changed)
	t.changed = make(chan struct{})
}
