package pubsub

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftcask/raftcask/internal/data/feed"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/note"
	"github.com/raftcask/raftcask/internal/rig/seedtest"
	"github.com/raftcask/raftcask/internal/rig/vtime"
	"github.com/raftcask/raftcask/internal/sys/glob"
)

// fakeFeed is a log whose entries a test writes. Next sees them only after flow.
type fakeFeed struct {
	mu      sync.Mutex
	entries []*feed.Entry
	shown   uint64
	err     error // of Next and Freshen
	age     atomic.Int64
	freshAt time.Time // the data ages while there is an error
}

func (f *fakeFeed) Applied() uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return uint64(len(f.entries))
}

func (f *fakeFeed) Age() (time.Duration, bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.err == nil || f.freshAt.IsZero() {
		f.freshAt = time.Now()
	}
	return time.Since(f.freshAt) + time.Duration(f.age.Load()), true
}

func (f *fakeFeed) Freshen(context.Context) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.err
}

func (f *fakeFeed) Next(ctx context.Context, after uint64) (*feed.Entry, error) {
	for ctx.Err() == nil {
		f.mu.Lock()
		entries, err := f.entries[:f.shown], f.err
		f.mu.Unlock()
		switch {
		case err != nil:
			return nil, err
		case after < uint64(len(entries)):
			return entries[after], nil
		}
		time.Sleep(time.Millisecond)
	}
	return nil, ctx.Err()
}

func (f *fakeFeed) fail(err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.err = err
}

// apply adds an entry that changes keys.
func (f *fakeFeed) apply(keys []string, notes ...note.Note) {
	f.mu.Lock()
	defer f.mu.Unlock()
	e := &feed.Entry{Index: uint64(len(f.entries) + 1)}
	for _, key := range keys {
		e.Changes = append(e.Changes, feed.Change{Key: []byte(key)})
	}
	for _, n := range notes {
		e.Ext = note.Append(e.Ext, n)
	}
	f.entries = append(f.entries, e)
}

func (f *fakeFeed) publish(channel, payload string) {
	f.apply(nil, note.Note{Kind: note.Message, Name: []byte(channel), Body: []byte(payload)})
}

// flow lets the hub deliver all entries.
func (f *fakeFeed) flow() {
	f.mu.Lock()
	f.shown = uint64(len(f.entries))
	f.mu.Unlock()
	time.Sleep(2 * time.Millisecond)
	synctest.Wait()
}

// conn is a listener with its owner.
type conn struct {
	*Listener
	held atomic.Int64
	cut  atomic.Bool
}

func (c *conn) Wake()             {}
func (c *conn) CutOff()           { c.cut.Store(true) }
func (c *conn) Hold(n int64) bool { c.held.Add(n); return true }

func (c *conn) got() (texts []string) {
	messages, bytes := c.Take()
	c.Hold(-bytes)
	for _, m := range messages {
		switch m.Kind {
		case InvalidAll:
			texts = append(texts, "all")
		case InvalidPrefix:
			texts = append(texts, string(m.Payload))
		case RedirectBroken:
			texts = append(texts, "broken")
		default:
			texts = append(texts, m.Pattern+string(m.Payload))
		}
	}
	return texts
}

func (c *conn) want(t *testing.T, want ...string) {
	t.Helper()
	if got := c.got(); !slices.Equal(got, want) {
		t.Fatalf("got %.40q, want %.40q", got, want)
	}
}

// withHub runs a test on fake time. At the end, closed listeners must have left nothing behind.
func withHub(t *testing.T, test func(t *testing.T, f *fakeFeed, connect func() *conn)) {
	vtime.Test(t, func(t *testing.T) {
		f := new(fakeFeed)
		h := New(Config{Feed: func() Feed { return f }, TableBytes: func() int64 { return 1 << 20 }, LeaderWait: func() time.Duration { return 0 }, Logger: slog.New(slog.DiscardHandler)})
		var conns []*conn
		defer func() {
			for _, c := range conns {
				if c.Close(); c.held.Load() != 0 {
					t.Errorf("a closed listener holds %d bytes", c.held.Load())
				}
			}
			h.Wait()
			h.stats = Stats{}
			if s := h.Stats(); s != (Stats{}) || h.Any() || h.table.bytes != 0 || len(h.channels.patterns.lengths) > 0 {
				t.Errorf("without listeners, the hub has %+v", s)
			}
		}()
		test(t, f, func() *conn {
			c := new(conn)
			c.Listener, conns = h.NewListener(c), append(conns, c)
			return c
		})
	})
}

func TestSubscribersGetExactlyWhatIsPublishedWhileTheyListen(t *testing.T) {
	seed := seedtest.New(t)
	rng := rand.New(rand.NewPCG(seed, 0))
	withHub(t, func(t *testing.T, f *fakeFeed, connect func() *conn) {
		channels, patterns := []string{"", "a", "ab", "b", "a*"}, []string{"*", "a*", "a?", "ab", `a\*`, "[ab]"}
		conns := []*conn{connect(), connect(), connect()}
		want := make([][]string, len(conns))
		for step := range 3000 {
			c, kind, name := conns[rng.IntN(len(conns))], Channel, channels[rng.IntN(len(channels))]
			op := rng.IntN(8)
			if op < 5 && rng.IntN(2) == 0 {
				kind, name = Pattern, patterns[rng.IntN(len(patterns))]
			}
			switch {
			case op < 2:
				c.Subscribe(kind, name) // while the hub lags
			case op < 4:
				f.flow()
				c.Unsubscribe(kind, name)
			case op < 5:
				f.flow()
				for i, c := range conns {
					if got := c.got(); !slices.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(want[i]))) {
						t.Fatalf("step %d: got %q, want %q", step, got, want[i])
					}
					want[i] = nil
				}
				c.Reset()
			default:
				payload := fmt.Sprint(step)
				f.publish(name, payload)
				for i, c := range conns {
					if slices.Contains(c.Subscriptions(Channel), name) {
						want[i] = append(want[i], payload)
					}
					for _, pattern := range c.Subscriptions(Pattern) {
						if glob.Match([]byte(pattern), []byte(name)) {
							want[i] = append(want[i], pattern+payload)
						}
					}
				}
			}
		}
	})
}

func TestSlowSubscriberIsDisconnectedAndOthersAreNot(t *testing.T) {
	withHub(t, func(t *testing.T, f *fakeFeed, connect func() *conn) {
		slow, fast := connect(), connect()
		slow.Subscribe(Channel, "c")
		fast.Subscribe(Channel, "c")
		half := note.Note{Kind: note.Message, Name: []byte("c"), Body: make([]byte, MaxBacklogBytes/2)}
		f.apply(nil, half, half, half) // one entry is never too much
		f.flow()
		if len(fast.got()) != 3 || slow.cut.Load() {
			t.Fatal("a large entry was not delivered")
		}
		f.publish("c", "1")
		f.flow()
		slow.got()
		f.publish("c", "2")
		f.flow()
		fast.want(t, "1", "2")
		if slow.want(t); !slow.cut.Load() || fast.cut.Load() {
			t.Errorf("disconnected: the slow one %v, the fast one %v", slow.cut.Load(), fast.cut.Load())
		}
	})
}

func TestCacheIsEmptiedWhileSlowDisksKeepTheNodeBehind(t *testing.T) {
	withHub(t, func(t *testing.T, f *fakeFeed, connect func() *conn) {
		subscriber, cache := connect(), connect()
		subscriber.Subscribe(Channel, "c")
		cache.StartTracking(Tracking{})
		f.age.Store(int64(feed.MaxAge))
		time.Sleep(2 * maxCacheAge)
		cache.want(t)
		f.age.Store(int64(maxCacheAge))
		for range 2 {
			time.Sleep(maxCacheAge)
			cache.want(t, "all")
		}
		if subscriber.want(t); subscriber.cut.Load() || cache.cut.Load() {
			t.Error("a listener is disconnected")
		}
	})
}

func TestNobodyIsLeftWithAGap(t *testing.T) {
	for name, c := range map[string]struct {
		err   error
		lasts time.Duration
		cut   bool
	}{
		"the log has lost entries": {&feed.TooOldError{Oldest: 9}, time.Second, true},
		"the node is cut off":      {feed.ErrCutOff, feed.CutOffTimeout + time.Second, true},
		"an election is slow":      {feed.ErrCutOff, feed.CutOffTimeout / 2, false},
	} {
		t.Run(name, func(t *testing.T) {
			withHub(t, func(t *testing.T, f *fakeFeed, connect func() *conn) {
				subscriber, sentinel, cache, target := connect(), connect(), connect(), connect()
				subscriber.Subscribe(Channel, "c")
				sentinel.Subscribe(Channel, "+switch-master")
				cache.StartTracking(Tracking{Redirect: target.Listener})
				f.fail(c.err)
				f.publish("c", "meanwhile")
				time.Sleep(c.lasts)
				f.fail(nil)
				time.Sleep(time.Second)
				f.publish("c", "later")
				f.flow()
				if subscriber.cut.Load() != c.cut || cache.cut.Load() != c.cut || target.cut.Load() != c.cut || sentinel.cut.Load() {
					t.Fatal("the wrong listeners are disconnected")
				}
				if c.cut {
					subscriber.want(t)
					return
				}
				subscriber.want(t, "meanwhile", "later")
				target.want(t, "all") // the cache was wrong for a while
			})
		})
	}
}

func TestSubscriberWaitsForALeaderButACacheDoesNot(t *testing.T) {
	withHub(t, func(t *testing.T, f *fakeFeed, connect func() *conn) {
		subscriber, sdk, cache := connect(), connect(), connect()
		subscriber.hub.cfg.LeaderWait = func() time.Duration { return time.Minute }
		subscriber.Subscribe(Channel, "c")
		sdk.FailFast.Store(true)
		sdk.Subscribe(Channel, "c")
		cache.StartTracking(Tracking{})
		f.fail(feed.ErrCutOff)
		f.publish("c", "meanwhile")
		time.Sleep(59 * time.Second)
		if subscriber.cut.Load() || !sdk.cut.Load() || !cache.cut.Load() {
			t.Fatal("the wrong listeners are disconnected")
		}
		f.fail(nil)
		time.Sleep(time.Second)
		f.flow()
		subscriber.want(t, "meanwhile")
		f.fail(feed.ErrCutOff)
		if time.Sleep(61 * time.Second); !subscriber.cut.Load() {
			t.Error("the subscriber of a node that stays cut off is left in silence")
		}
	})
}

func TestKeyIsInvalidatedOnceByAChangeAfterItsRead(t *testing.T) {
	withHub(t, func(t *testing.T, f *fakeFeed, connect func() *conn) {
		c, target := connect(), connect()
		c.StartTracking(Tracking{NoLoop: true})
		f.apply([]string{"k"})
		c.Track([]byte("k"))
		f.apply([]string{"k", keyspace.Prefix + "Nk"}, note.Note{Kind: note.Writer, Number: c.Token(), Body: []byte("k")})
		f.flow()
		c.want(t)
		f.apply([]string{string(keyspace.InDatabase(3, []byte("k")))})
		f.apply([]string{"k"})
		f.flow()
		c.want(t, "k")

		c.StartTracking(Tracking{Redirect: target.Listener})
		c.Track([]byte("k"))
		target.Close()
		f.apply([]string{"k"})
		f.flow()
		c.want(t, "broken")
	})
}

func TestFullTableInvalidatesWhatItForgets(t *testing.T) {
	withHub(t, func(t *testing.T, _ *fakeFeed, connect func() *conn) {
		c := connect()
		c.StartTracking(Tracking{})
		const keys = 2000
		for i := range keys {
			c.Track(fmt.Append(nil, i, strings.Repeat("k", 1000)))
		}
		invalid := len(c.got())
		if held := c.held.Load(); held > 1<<20 || invalid+c.hub.Stats().TrackedKeys != keys {
			t.Errorf("%d bytes, %d keys invalidated, %+v", held, invalid, c.hub.Stats())
		}
		if c.hub.SetMaxTrackedKeys(10); invalid+len(c.got()) != keys-10 {
			t.Errorf("with a limit of 10 keys: %+v", c.hub.Stats())
		}
	})
}

func TestSubscriptionsHaveLimits(t *testing.T) {
	withHub(t, func(t *testing.T, _ *fakeFeed, connect func() *conn) {
		names := func(n int) (list [][]byte) {
			for i := range n {
				list = append(list, fmt.Append(nil, i))
			}
			return list
		}
		c := connect()
		for _, limit := range []struct {
			kind        Kind
			fits, extra [][]byte
		}{
			{Channel, names(MaxSubscriptions), names(MaxSubscriptions + 1)},
			{Pattern, names(MaxPatterns), names(MaxPatterns + 1)},
			{Pattern, [][]byte{make([]byte, glob.MaxBytes)}, [][]byte{make([]byte, glob.MaxBytes+1)}},
		} {
			if c.CheckSubscribe(limit.kind, limit.fits) != nil || c.CheckSubscribe(limit.kind, limit.extra) == nil {
				t.Errorf("kind %d with %d names", limit.kind, len(limit.fits))
			}
		}
	})
}
