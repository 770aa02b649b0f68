// Package feed reads the applied entries of a node's log, and waits for new ones. Watches, blocking
// commands, Pub/Sub and continuous backups are all made of it.
//
//	filter := feed.NewFilter(keys, prefixes)
//	events, cursor, err := f.Read(filter, cursor, limits)
//	w := f.Watch(filter, cursor, wake)    // if there were no events
//	cursor, hit, err := w.Stop()          // after wake, or when the time is over
//
// A reader is only a position: the index of the last entry that it has seen. It pulls, so a slow
// reader holds neither a queue nor the log, and fast and slow readers take the same path. All nodes
// have the same entries, so a position is valid on every node. A reader whose next entry has left
// the log gets a TooOldError, never a gap.
//
// # A node that is cut off must not look quiet
//
// While anybody waits, the feed asks twice a second whether this node has all acknowledged writes.
// After two seconds without a yes, it ends all waits with ErrCutOff. Outage says how long a reader
// then goes on.
//
// # Cost
//
// While nobody waits, a commit costs one atomic load. Otherwise one goroutine decodes each entry,
// and looks each key up: once among the watched keys, and once for each length of a watched prefix.
// The number of waiters does not matter.
//
// Files: feed.go follows the log, entry.go decodes it once for all readers, filter.go says which
// keys a reader wants, read.go makes events, watch.go has the waiters, fresh.go notices a cut-off.
package feed

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raftcask/raftcask/internal/sys/wait"
)

// Errors that end a wait. The reader has lost nothing, and may go on from the same position.
var (
	ErrCutOff = errors.New("this node cannot confirm with a leader that it has all changes")
	ErrClosed = errors.New("this node is stopping")
)

// TooOldError says that the entries after a position have left the log.
type TooOldError struct {
	Oldest uint64 // the lowest position from which this node can read
}

func (e *TooOldError) Error() string {
	return fmt.Sprintf("the log of this node begins after entry %d", e.Oldest)
}

// Log is the log of a node.
type Log interface {
	// Applied returns the index of the last entry that reads can see.
	Applied() uint64
	// Oldest returns the lowest position after which the log has all applied entries.
	Oldest() uint64
	// Entry reads and decodes an applied entry.
	Entry(index uint64) (*Entry, error)
}

// Staleness knows how far a node is behind its cluster.
type Staleness interface {
	// Freshen returns nil when the node shows every write that was acknowledged before the call.
	Freshen(ctx context.Context) error
	// Age returns the highest possible age of the node's data.
	Age() (age time.Duration, known bool)
}

// Feed is the feed of one log. Its methods are safe for concurrent use.
type Feed struct {
	// Slack returns how much longer than usual commits take, because the cluster is slow. It may be
	// set before Run.
	Slack func() time.Duration
	// Lagging reports whether this node shows writes noticeably later than the leader does, or not at
	// all. It may be replaced before Run.
	Lagging func() bool

	log       Log
	staleness Staleness
	cache     cache
	growth    atomic.Pointer[chan struct{}] // closed by the next Notify; nil if nobody waits for that
	closed    chan struct{}

	toMatch, toFreshen wait.Signal // the first waiter has come
	waiters            waiters
	unanswered         atomic.Bool // the last request of keepFresh has failed

	events, tooOld, cutOff atomic.Uint64
}

// New returns a feed. Waiters are served only while Run runs.
func New(log Log, staleness Staleness) *Feed {
	f := &Feed{log: log, staleness: staleness, closed: make(chan struct{}), toMatch: wait.NewSignal(), toFreshen: wait.NewSignal()}
	f.Slack = func() time.Duration { return 0 }
	f.Lagging = func() bool { return false }
	f.waiters.init()
	return f
}

// Run serves the waiters until ctx ends. Then all waits end with ErrClosed.
func (f *Feed) Run(ctx context.Context) {
	var worker sync.WaitGroup
	worker.Go(func() { f.keepFresh(ctx) })
	f.match(ctx)
	close(f.closed)
	f.waiters.endAll(ErrClosed)
	worker.Wait()
}

// Notify must be called whenever Log.Applied has grown.
func (f *Feed) Notify() {
	if f.growth.Load() == nil {
		return
	}
	if grown := f.growth.Swap(nil); grown != nil {
		close(*grown)
	}
}

// Applied returns the index of the last entry that reads can see.
func (f *Feed) Applied() uint64 { return f.log.Applied() }

// Await returns nil when an entry is applied. It is for entries that are known to be committed: it
// does not notice that the node is cut off.
func (f *Feed) Await(ctx context.Context, index uint64) error {
	for f.log.Applied() < index {
		grown := f.growth.Load()
		if grown == nil {
			f.growth.CompareAndSwap(nil, new(make(chan struct{})))
			continue
		}
		if f.log.Applied() >= index { // Notify may have come before the channel
			break
		}
		select {
		case <-*grown:
		case <-f.closed:
			return ErrClosed
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// Next returns the entry that follows a position, and waits for it if necessary.
func (f *Feed) Next(ctx context.Context, after uint64) (*Entry, error) {
	if f.log.Applied() <= after {
		woken := wait.NewSignal()
		w := f.Watch(everyEntry, after, woken.Notify)
		select {
		case <-woken:
		case <-ctx.Done():
		}
		if _, hit, err := w.Stop(); err != nil {
			return nil, err
		} else if !hit {
			return nil, ctx.Err()
		}
	}
	return f.Entry(after + 1)
}

// Stats are the numbers of a feed.
type Stats struct {
	Waiters int    // at present
	Oldest  uint64 // see Log.Oldest
	Events  uint64 // that Read has returned
	TooOld  uint64 // calls of Read whose position had left the log
	CutOff  uint64 // waits that ended with ErrCutOff
}

// Stats returns the present numbers.
func (f *Feed) Stats() Stats {
	return Stats{f.waiters.count(), f.log.Oldest(), f.events.Load(), f.tooOld.Load(), f.cutOff.Load()}
}

// Cursor returns a position as clients see it. A revision is a position too.
func Cursor(position uint64) string { return strconv.FormatUint(position, 10) }

// ParseCursor is the inverse of Cursor.
func ParseCursor(cursor []byte) (position uint64, ok bool) {
	const mostDigits = 19
	if len(cursor) > mostDigits {
		return 0, false
	}
	position, err := strconv.ParseUint(string(cursor), 10, 63)
	return position, err == nil
}
