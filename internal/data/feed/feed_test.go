package feed

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/rig/seedtest"
	"github.com/raftcask/raftcask/internal/rig/vtime"
)

// node is a log in memory, and a cluster that it can be cut off from.
type node struct {
	*Feed
	mu      sync.Mutex
	entries []*Entry // entries[i] has the index i+1
	oldest  uint64
	cut     bool
	mark    time.Time
}

type nodeLog struct{ *node }

func (n nodeLog) Applied() uint64 {
	n.mu.Lock()
	defer n.mu.Unlock()
	return uint64(len(n.entries))
}

func (n nodeLog) Oldest() uint64 {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.oldest
}

func (n nodeLog) Entry(index uint64) (*Entry, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if index <= n.oldest {
		return nil, errors.New("no such entry")
	}
	return n.entries[index-1], nil
}

func (n nodeLog) Freshen(context.Context) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.cut {
		return errors.New("no leader")
	}
	n.mark = time.Now()
	return nil
}

func (n nodeLog) Age() (time.Duration, bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return time.Since(n.mark), !n.mark.IsZero()
}

func start(t *testing.T) *node {
	n := &node{}
	n.Feed = New(nodeLog{n}, nodeLog{n})
	go n.Run(t.Context())
	return n
}

func (n *node) change(fn func()) {
	n.mu.Lock()
	fn()
	n.mu.Unlock()
	n.Notify()
}

// apply adds an entry that sets keys to its index. The key "*" is a flush.
func (n *node) apply(keys ...string) {
	n.change(func() {
		e := &Entry{Index: uint64(len(n.entries) + 1)}
		for _, key := range keys {
			if e.Flush = e.Flush || key == "*"; key != "*" {
				e.Changes = append(e.Changes, Change{Key: []byte(key), Value: fmt.Append(nil, e.Index)})
			}
		}
		n.entries = append(n.entries, e)
	})
}

func filterOf(keys, prefixes []string) *Filter {
	toBytes := func(list []string) (out [][]byte) {
		for _, s := range list {
			out = append(out, []byte(s))
		}
		return out
	}
	return NewFilter(toBytes(keys), toBytes(prefixes))
}

// TestReadersGetExactlyTheirChanges lets readers with random filters read, wait and give up while
// entries arrive.
func TestReadersGetExactlyTheirChanges(t *testing.T) {
	seed := seedtest.New(t)
	rng, n := rand.New(rand.NewPCG(seed, 0)), start(t)
	words := func(most int) (list []string) {
		for range rng.IntN(most + 1) {
			word := []string{"", "", "", strings.Repeat("x", indexedBytes)}[rng.IntN(4)]
			for range 1 + rng.IntN(4) {
				word += string("ab"[rng.IntN(2)])
			}
			list = append(list, word)
		}
		return list
	}
	log := make([][]string, 2000)
	for i := range log {
		log[i] = words(3)
	}
	log[len(log)-1] = []string{"*"}
	var readers sync.WaitGroup
	for range 30 {
		keys, prefixes, count := words(2), words(2), 1+rng.IntN(5)
		timeout := []time.Duration{time.Microsecond, time.Hour}[rng.IntN(2)]
		readers.Go(func() {
			var want, got []string
			for i, entry := range log {
				for _, key := range entry {
					if slices.Contains(keys, key) || slices.ContainsFunc(prefixes, func(p string) bool { return strings.HasPrefix(key, p) }) {
						want = append(want, fmt.Sprint(key, i+1))
					}
				}
			}
			filter := filterOf(keys, prefixes)
			for at := uint64(0); ; {
				woken := make(chan struct{})
				w := n.Watch(filter, at, func() { close(woken) })
				select {
				case <-woken:
				case <-time.After(timeout):
				}
				quiet, hit, err := w.Stop()
				if at = quiet; !hit && err == nil {
					continue
				}
				var events []Event
				if events, at, err = n.Read(filter, at, Limits{Events: count}); err != nil || len(events) == 0 {
					t.Errorf("a reader was woken for %d events: %v", len(events), err)
					return
				}
				for _, e := range events {
					if e.Op == Flush {
						if !slices.Equal(got, want) {
							t.Errorf("keys %.9q, prefixes %.9q: %d events, want %d, or other ones", keys, prefixes, len(got), len(want))
						}
						return
					}
					got = append(got, string(e.Key)+string(e.Value))
				}
			}
		})
	}
	for i, entry := range log {
		if n.apply(entry...); i%8 == 0 {
			_ = n.Await(t.Context(), uint64(i))
			time.Sleep(time.Microsecond) // only mixes readers and writer better
		}
	}
	readers.Wait()
	if ws := &n.waiters; n.Stats().Waiters+len(ws.byKey)+len(ws.byPrefix)+len(ws.lengths) != 0 {
		t.Error("readers that have left still take memory")
	}
}

func TestEventsOfOneEntry(t *testing.T) {
	n := start(t)
	n.apply("a", "b", "a", keyspace.Prefix+"hidden", "list")
	n.entries[0].Changes[4].Kind = 1
	n.apply("c")
	events, at, err := n.Read(filterOf(nil, []string{""}), 0, Limits{Events: 1})
	got := ""
	for _, e := range events {
		got += fmt.Sprintf("%s=%s@%d ", e.Key, e.Value, e.Revision)
	}
	// The entry is whole, an overwritten event has no revision, and a collection has no value.
	if want := "a=1@0 b=1@1 a=1@1 list=@1 "; got != want || at != 1 || err != nil {
		t.Errorf("got %q up to %d, %v; want %q", got, at, err, want)
	}
}

func TestASnapshotIsNeverAGap(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		n, filter := start(t), filterOf([]string{"k"}, nil)
		n.apply("other")
		behind, ahead := n.Watch(filter, 1, func() {}), n.Watch(filter, 9, func() {})
		n.change(func() { n.entries, n.oldest = make([]*Entry, 9), 9 })
		n.apply("k")
		synctest.Wait()
		quiet, _, err := behind.Stop()
		if old, ok := errors.AsType[*TooOldError](err); !ok || old.Oldest != 9 || quiet != 1 {
			t.Errorf("a waiter before the snapshot is at %d, with %v", quiet, err)
		}
		if quiet, hit, err := ahead.Stop(); quiet != 9 || !hit || err != nil {
			t.Errorf("a waiter after the snapshot: %d, %t, %v", quiet, hit, err)
		}
		if _, _, err := n.Read(filter, 8, Limits{Events: 1}); !errors.As(err, new(*TooOldError)) {
			t.Errorf("Read: %v", err)
		}
	})
}

func TestACutOffNodeDoesNotLookQuiet(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		n := start(t)
		time.AfterFunc(10*time.Second, func() { n.change(func() { n.cut = true }) })
		time.AfterFunc(11*time.Second, func() { n.change(func() { n.cut = false }) }) // an election
		time.AfterFunc(time.Minute, func() { n.change(func() { n.cut = true }) })
		began := time.Now()
		_, err := n.Next(t.Context(), 0)
		if took := time.Since(began) - time.Minute; !errors.Is(err, ErrCutOff) || took < 0 || took > MaxAge+retryPause {
			t.Errorf("%v, %v after the cut", err, took)
		}
		for range 2 { // while the feed is in use, and afterwards
			if err := n.Current(t.Context()); !errors.Is(err, ErrCutOff) {
				t.Errorf("Current: %v", err)
			}
			time.Sleep(time.Minute)
		}
		n.change(func() { n.cut = false })
		time.AfterFunc(time.Minute, func() { n.apply() })
		if e, err := n.Next(t.Context(), 0); err != nil || e.Index != 1 {
			t.Errorf("after the cut: %v, %v", e, err)
		}
	})
}
