package dispatch

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/command/acl"
	"github.com/raftcask/raftcask/internal/data/feed"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/rig/vtime"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// testWait is the Policy.LeaderWait of withCluster.
const testWait = 15 * time.Second

// fakeCluster is a Backend with a real feed, whose leader a test can take away.
type fakeCluster struct {
	*fake
	feed  *feed.Feed
	empty bool // the node is new, and must ask the leader for the feature level
	// knowsUsers: the node has compared its users with the leader's a moment ago.
	knowsUsers bool
	catchUp    time.Duration // how long LeaderTerm waits for the node's disk

	mu      sync.Mutex
	term    uint64
	down    bool
	removed bool
	mark    time.Time
	entries []*feed.Entry
	// refuse returns the reply that replaces a call, or nil. It may be nil.
	refuse func(command.Call) *command.Reply
}

// withCluster runs a test on a simulated clock.
func withCluster(t *testing.T, test func(t *testing.T, f *fakeCluster, d *Dispatcher)) {
	t.Helper()
	vtime.Test(t, func(t *testing.T) {
		f := &fakeCluster{fake: newFake(""), term: 1}
		f.feed = feed.New(f, f)
		go f.feed.Run(t.Context())
		test(t, f, dispatcherOf(Config{LeaderWait: testWait}, f))
	})
}

func (f *fakeCluster) set(change func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	change()
}

func (f *fakeCluster) loseLeader() { f.set(func() { f.down = true }) }
func (f *fakeCluster) elect()      { f.set(func() { f.down, f.term = false, f.term+1 }) }

// awaitLeader waits for a leader as long as package accounts does.
func (f *fakeCluster) awaitLeader(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, 1200*time.Millisecond)
	defer cancel()
	for ctx.Err() == nil && f.Freshen(ctx) != nil {
		wait.For(ctx, 10*time.Millisecond)
	}
	return ctx.Err() == nil
}

func (f *fakeCluster) Try(ctx context.Context, calls []command.Call, _ *wait.Budget) ([]command.Reply, bool) {
	if ctx.Err() != nil || f.Freshen(ctx) != nil {
		return slices.Repeat([]command.Reply{command.NoLeader()}, len(calls)), false
	}
	return f.Exec(ctx, calls), true
}

func (f *fakeCluster) Exec(_ context.Context, calls []command.Call) (replies []command.Reply) {
	defer f.feed.Notify()
	f.mu.Lock()
	defer f.mu.Unlock()
	for i, call := range calls {
		if f.refuse != nil {
			if refused := f.refuse(call); refused != nil {
				return append(replies, slices.Repeat([]command.Reply{*refused}, len(calls)-i)...)
			}
		}
		replies = append(replies, f.Peek(call))
		if call.Spec.Class == command.Write {
			f.entries = append(f.entries, &feed.Entry{Index: uint64(len(f.entries) + 1), Changes: []feed.Change{{Key: call.Args[1]}}})
		}
	}
	return replies
}

func (f *fakeCluster) Peek(call command.Call) command.Reply {
	return f.mem.Exec([]command.Call{call})[0]
}

func (f *fakeCluster) Feed() (*feed.Feed, bool)            { return f.feed, true }
func (f *fakeCluster) UsersKnown(ctx context.Context) bool { return f.knowsUsers || f.awaitLeader(ctx) }

func (f *fakeCluster) CompareUsers(ctx context.Context) bool { return f.awaitLeader(ctx) }

func (f *fakeCluster) StoredUsers() *acl.Users { return f.Users() }
func (f *fakeCluster) Level() int              { return keyspace.KnownLevel }

func (f *fakeCluster) NeedLevel(ctx context.Context, _ int) error {
	for f.empty && !f.awaitLeader(ctx) {
		if ctx.Err() != nil {
			return errors.New("no leader has answered")
		}
	}
	return nil
}

func (f *fakeCluster) LeaderTerm(ctx context.Context) (term uint64) {
	if (f.catchUp == 0 || wait.For(ctx, f.catchUp)) && f.feed.Freshen(ctx) == nil {
		f.set(func() { term = f.term })
	}
	return term
}

func (f *fakeCluster) Removed() (removed bool) {
	f.set(func() { removed = f.removed })
	return removed
}

func (f *fakeCluster) Applied() (index uint64) {
	f.set(func() { index = uint64(len(f.entries)) })
	return index
}

func (*fakeCluster) Oldest() uint64 { return 0 }

func (f *fakeCluster) Entry(index uint64) (e *feed.Entry, _ error) {
	f.set(func() { e = f.entries[index-1] })
	return e, nil
}

func (f *fakeCluster) Freshen(context.Context) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.down {
		return errors.New("no leader")
	}
	f.mark = time.Now()
	return nil
}

func (f *fakeCluster) Age() (age time.Duration, known bool) {
	f.set(func() { age, known = time.Since(f.mark), !f.mark.IsZero() })
	return age, known
}

// pending is a command that runs beside the test.
type pending struct {
	*tester
	line  string
	reply chan string
}

// begin starts a command, and returns when it waits or has ended.
func (c *tester) begin(line string) pending {
	p := pending{c, line, make(chan string, 1)}
	go func() { p.reply <- c.ask(line, "") }()
	synctest.Wait()
	return p
}

// waitsFor lets time pass, in which the command must get no reply.
func (p pending) waitsFor(d time.Duration) {
	p.t.Helper()
	select {
	case got := <-p.reply:
		p.t.Fatalf("%s must wait, and got %s", p.line, got)
	case <-time.After(d):
	}
}

// gets waits up to d for a reply that begins with want.
func (p pending) gets(want string, d time.Duration) {
	p.t.Helper()
	select {
	case got := <-p.reply:
		if !strings.HasPrefix(got, want) {
			p.t.Fatalf("%s got %s, want %s", p.line, got, want)
		}
	case <-time.After(d):
		p.t.Fatalf("%s has no reply after %v, want %s", p.line, d, want)
	}
}

func quick(c *tester) *tester {
	c.FailFast = true
	return c
}
