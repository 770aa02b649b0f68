package chaos

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

const (
	groupCount = 4 // groups of each kind that are in use at a time: few, so that clients use the same keys
	// epochLength is how long the clients use a group of keys before they change to a new one. Each
	// unknown write stays possible for the rest of its group's history and doubles the work of the
	// check, so histories must be short.
	epochLength = 10 * time.Second
	// pace is the average pause of a client between two operations. It leaves time to check the
	// histories beside the traffic.
	pace = 8 * time.Millisecond
)

// traffic is a set of clients. For each kind, one client follows the leader, and two stay with one
// node each, even if that node was just deposed.
type traffic struct {
	semantics
	t       testing.TB
	begin   time.Time
	addrs   []string
	history *history
	counts  map[string]*counts // by kind
	stories []story
	cancel  context.CancelFunc
	wg      sync.WaitGroup
	gate    sync.RWMutex // held for reading during each operation; quiesce holds it for writing
	segment atomic.Int64 // counts the histories that were taken
}

// counts has the numbers of operations of one kind, by outcome. A read without an answer counts as
// refused.
type counts struct{ done, unknown, refused atomic.Uint64 }

// extras is the traffic of a whole chaos run besides the kinds: stale reads, stories, and clients of
// the HTTP API at these addresses.
type extras struct{ httpAddrs []string }

// startTraffic begins traffic of some kinds through the nodes at addrs. more may be nil.
func startTraffic(t testing.TB, addrs []string, rng *rand.Rand, kinds []kind, more *extras) *traffic {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	f := &traffic{
		semantics: semantics{slack: roundingSlack},
		t:         t, begin: time.Now(), addrs: addrs, history: newHistory(), counts: map[string]*counts{}, cancel: cancel,
	}
	t.Cleanup(f.stop)
	names := []string{shortReadKind}
	if more != nil {
		names = append(append(names, staleKind), storyKinds...)
		if len(more.httpAddrs) > 0 {
			names = append(names, httpKind)
		}
	}
	for _, name := range names { // the map must be complete before the first client reads it
		f.counts[name] = &counts{}
	}
	for _, k := range kinds {
		f.counts[k.name] = &counts{}
	}
	id := 0
	for i, k := range kinds {
		sdk, err := newSDKCaller(addrs)
		if err != nil {
			t.Fatal(err)
		}
		if k.name == transactionKind {
			sdk.close()
			sdk = &rawCaller{addr: addrs[i%len(addrs)]}
		}
		for _, c := range []caller{sdk, &rawCaller{addr: addrs[i%len(addrs)]}, &rawCaller{addr: addrs[(i+1)%len(addrs)]}} {
			id++
			me, clientRng := id, rand.New(rand.NewPCG(rng.Uint64(), uint64(id)))
			f.wg.Go(func() {
				defer c.close()
				f.work(ctx, me, k, f.counts[k.name], c, clientRng)
			})
		}
	}
	f.startShortReads(ctx, rng)
	if more != nil {
		f.startStaleReads(ctx, id, rng)
		f.startStories(ctx, rng)
		f.startHTTP(ctx, more.httpAddrs, rng)
	}
	return f
}

// stop ends the clients. Each client finishes its operation first.
func (f *traffic) stop() {
	f.cancel()
	f.wg.Wait()
}

func (f *traffic) now() int64 { return time.Since(f.begin).Nanoseconds() }

// group returns a random group that is in use.
func (f *traffic) group(kind string, rng *rand.Rand) string {
	epoch := time.Since(f.begin) / epochLength
	return fmt.Sprintf("%s-%d-%d-%d", strings.ReplaceAll(kind, " ", "-"), f.segment.Load(), epoch, rng.IntN(groupCount))
}

func (f *traffic) work(ctx context.Context, id int, k kind, n *counts, c caller, rng *rand.Rand) {
	for i := 0; ctx.Err() == nil; i++ {
		f.gate.RLock()
		group := f.group(k.name, rng)
		commands := k.draw(&draw{Rand: rng, group: group, unique: fmt.Sprintf("%d.%d", id, i)})
		settled := f.operate(harness.OpTimeout, id, n, group, c, commands)
		f.gate.RUnlock()
		rest := harness.RandomDuration(rng, 2*pace)
		if !settled {
			rest += 20 * time.Millisecond // do not fill the history with refusals while there is no leader
		}
		harness.Sleep(ctx, rest)
	}
}

// operate sends commands and adds them to the history. It reports whether all were acknowledged.
func (f *traffic) operate(timeout time.Duration, id int, n *counts, group string, c caller, commands [][]string) (settled bool) {
	// This is not the context that ends the clients, because an operation that has begun needs an
	// outcome.
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	call := f.now()
	answers := c.call(ctx, commands...)
	ret := f.now()
	commands, answers = folded(commands, answers)
	settled = true
	for i, a := range answers {
		in := opInput{args: commands[i], call: call, ret: ret}
		switch a.outcome {
		case harness.Acknowledged:
			n.done.Add(1)
			f.history.add(group, id, in, a.reply)
			continue
		case harness.NotApplied:
			n.refused.Add(1)
		default:
			if readsOnly(commands[i]) {
				n.refused.Add(1)
				break
			}
			n.unknown.Add(1)
			in.ret = forever
			f.history.add(group, id, in, outcomeless{})
		}
		settled = false
	}
	return settled
}

// quiesce waits for the operations under way and holds all clients back until resume is called.
func (f *traffic) quiesce() (resume func()) {
	f.gate.Lock()
	return f.gate.Unlock
}

// done returns how many operations of each kind were acknowledged so far.
func (f *traffic) done() map[string]uint64 {
	now := make(map[string]uint64)
	for name, n := range f.counts {
		now[name] = n.done.Load()
	}
	return now
}

// total returns how many operations of all kinds were acknowledged. It leaves out stale reads,
// which need no majority.
func (f *traffic) total() (sum uint64) {
	for name, n := range f.done() {
		if name != staleKind {
			sum += n
		}
	}
	return sum
}

// awaitEach compares the number of operations of each kind with an earlier number. It waits until
// each number has grown by the given amount.
func (f *traffic) awaitEach(since map[string]uint64, more uint64, within time.Duration) {
	f.t.Helper()
	harness.Eventually(f.t, within, "operations of every kind go on", func() error {
		for name, n := range f.done() {
			if n < since[name]+more {
				return fmt.Errorf("%q: %d done, want %d", name, n, since[name]+more)
			}
		}
		return nil
	})
}

// waitForProgress waits until the given number of new operations are acknowledged.
func (f *traffic) waitForProgress(t testing.TB, more uint64) {
	t.Helper()
	goal := f.total() + more
	harness.Eventually(t, time.Minute, "operations go on", func() error {
		if n := f.total(); n < goal {
			return fmt.Errorf("%d done, want %d", n, goal)
		}
		return nil
	})
}

// check fails the test unless the history so far is linearizable. No operation may be under way.
func (f *traffic) check(t testing.TB) {
	t.Helper()
	c := checker{semantics: f.semantics}
	c.begin(f.history.take())
	operations, violations := c.result()
	for _, err := range violations {
		t.Error(err)
	}
	var open uint64
	for _, n := range f.counts {
		open += n.unknown.Load()
	}
	t.Logf("%d operations checked, %d of unknown outcome", operations, open)
}

const (
	shortReadKind    = "short read"
	shortReadTimeout = 150 * time.Millisecond
)

// startShortReads starts one client for each node. The client gives up each read after a short time
// and begins another one. A leader that was paused, or whose disk hung, finds requests in its
// sockets when it goes on. A patient client sent its request before the pause, so even an old value
// is a right answer. An impatient client sent its last request during the pause, when others may
// have written through a new leader. So an old value is a wrong answer.
func (f *traffic) startShortReads(ctx context.Context, rng *rand.Rand) {
	for i, addr := range f.addrs {
		clientRng := rand.New(rand.NewPCG(rng.Uint64(), uint64(i)))
		f.wg.Go(func() {
			c := &rawCaller{addr: addr}
			defer c.close()
			for ctx.Err() == nil {
				f.gate.RLock()
				group := f.group(kinds[0].name, clientRng)
				f.operate(shortReadTimeout, shortReadID+i, f.counts[shortReadKind], group, c, one("GET", group+"-0"))
				f.gate.RUnlock()
				harness.Sleep(ctx, harness.RandomDuration(clientRng, 2*pace))
			}
		})
	}
}

// shortReadID is the first number of the clients of startShortReads in the histories.
const shortReadID = 500
