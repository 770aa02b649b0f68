// Package workload sends commands of every kind to a cluster, and looks for wrong answers. The
// chaos tests and the simulation use it, and break the cluster meanwhile.
//
//	traffic := workload.Start(t, workload.Options{Addrs: addrs, Kinds: workload.Kinds()}, rng)
//	traffic.Checkpoint(nil) // now and then, while the cluster is whole
//	violations := traffic.Finish().Violations
//
// Traffic of several kinds (kinds.go) goes through two sorts of clients (callers.go). Some of it is
// transactions (transactions.go) and stale reads (stalereads.go), and some registers are used over
// HTTP (httpcaller.go).
//
// At each checkpoint the clients pause. The replicas must have equal digests at the same entry
// (replicas.go). Every key is read through every node, and keys from before earlier checkpoints
// must have kept their values (settled.go). The tool porcupine checks the histories (histories.go)
// against the meaning of the commands (semantics.go). If no order explains a history, its text and
// a picture of it are written to ArtifactsDir. To add traffic, append to kinds.
//
// Four stories (stories.go) have checkers of their own: watchers and subscribers get exactly the
// committed writes (events.go), no two leases hold one key (leases.go), no job is lost or taken
// twice (jobs.go), and a transaction is applied whole or not at all (transfers.go). The tests give
// each checker wrong histories, which it must refuse.
//
// Workers (workers.go) run beside the traffic, on queues whose jobs must not get lost. They send
// every kind of plain pop, and avoid the limits of redelivery: their replies stay below 4 KiB, and
// they seldom reset a connection. The checkers that allow no element to return have their keys in
// --at-most-once. The chaos tests and the simulation each decide which faults excuse a repeated
// job.
package workload

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/rig/checklist"
	"github.com/raftcask/raftcask/tests/integration/harness"
)

const (
	// HealBound limits the time from the end of a fault until clients of every kind are served.
	// Restarted nodes have to open their stores and elect a leader; a client may have to wait for
	// its operation to end first (harness.OpTimeout).
	HealBound = 30 * time.Second
	// ClockSlack is how much earlier or later a key may expire (docs/guarantees.md): because a clock
	// jumped, or because the next leader got the time in a message that was late.
	ClockSlack = time.Second

	groupCount = 4 // groups of each kind that are in use at a time: few, so that clients use the same keys
	// epochLength is how long the clients use a group of keys before they change to a new one. Each
	// unknown write stays possible for the rest of its group's history and doubles the work of the
	// check, so histories must be short.
	epochLength = 10 * time.Second
)

// Dial opens a connection, as net.Dialer.DialContext does.
type Dial = harness.Dial

// Options says which traffic goes where.
type Options struct {
	Addrs, HTTPAddrs []string // of the nodes
	Dial             Dial     // nil: the real network
	Kinds            []string // some of Kinds
	// TLS, if it is not nil, is used on top of Dial. It needs a ServerName.
	TLS *tls.Config
	// User and Password are the login of all clients. The user needs all keys and channels. With a
	// password, the replicas are compared by the user default, with checklist.AdminPassword.
	User, Password string
	// Pace is the average pause of a client between two operations. The default, 8 ms, leaves time
	// to check the histories beside the traffic.
	Pace time.Duration
	// Slack is how much earlier or later a key may expire because of the faults.
	Slack time.Duration
	// Refused, if it is not nil, gets each error reply to the clients that stay with one node.
	Refused func(addr string, args []string, text string, sent time.Time)
}

// Application returns the access of the clients. Its method Wrap adds TLS and the login to a Dial.
func (o Options) Application() harness.Access {
	return harness.Access{TLS: o.TLS, User: o.User, Password: o.Password}
}

// Operator returns the access for commands that an application may not send.
func (o Options) Operator() harness.Access {
	if o.Password == "" {
		return harness.Access{TLS: o.TLS}
	}
	return harness.Access{TLS: o.TLS, Password: checklist.AdminPassword}
}

// Kinds returns the names of all kinds of traffic. The first one is GET and SET of registers.
func Kinds() (names []string) {
	for _, k := range kinds {
		names = append(names, k.name)
	}
	return append(names, ShortReads, staleKind, httpKind, eventKind, leaseKind, jobKind, accountKind, transferKind)
}

// Traffic is a set of clients. For each kind, one client follows the leader, and two stay with one
// node each, even if that node was just deposed.
type Traffic struct {
	semantics
	t       testing.TB
	begin   time.Time
	addrs   []string
	dial    Dial
	refused func(addr string, args []string, text string, sent time.Time)
	pace    time.Duration
	history *history
	counts  map[string]*counts // by kind
	stories []story
	cancel  context.CancelFunc
	wg      sync.WaitGroup
	gate    *gate
	segment atomic.Int64 // counts the histories that were taken

	application, operator harness.Access

	// The caller of Checkpoint and Finish owns these fields.
	rng        *rand.Rand
	checker    *checker
	settled    map[string]any // the final values of keys of earlier segments
	violations []error
}

// counts has the numbers of operations of one kind, by outcome.
type counts struct {
	done, unknown, refused atomic.Uint64
	written                atomic.Uint64 // the writes among the done ones
}

// Counts has the numbers of operations by outcome. A read without an answer counts as refused.
type Counts struct{ Done, Unknown, Refused uint64 }

// Result is what the checkers have found.
type Result struct {
	Operations int               // how many were checked for linearizability
	Counts     map[string]Counts // by kind
	Stories    []string          // a line for each
	Violations []error
}

// Start begins the traffic.
func Start(t testing.TB, o Options, rng *rand.Rand) *Traffic {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	f := &Traffic{
		semantics: semantics{slack: roundingSlack + o.Slack},
		t:         t, begin: time.Now(), addrs: o.Addrs, dial: o.Dial, refused: o.Refused, pace: cmp.Or(o.Pace, 8*time.Millisecond),
		history: newHistory(), counts: map[string]*counts{}, cancel: cancel, gate: newGate(), rng: rng, settled: map[string]any{},
		application: o.Application(), operator: o.Operator(),
	}
	f.checker = &checker{semantics: f.semantics}
	if f.dial == nil {
		f.dial = new(net.Dialer).DialContext
	}
	t.Cleanup(f.Stop)
	for _, name := range o.Kinds { // the map must be complete before the first client reads it
		if name != httpKind || len(o.HTTPAddrs) > 0 {
			f.counts[name] = &counts{}
		}
	}
	id := 0
	for i, k := range kinds {
		if !f.has(k.name) {
			continue
		}
		for _, c := range []caller{f.newSDKCaller(), f.raw(f.addrs[i%len(f.addrs)]), f.raw(f.addrs[(i+1)%len(f.addrs)])} {
			id++
			me, clientRng := id, rand.New(rand.NewPCG(rng.Uint64(), uint64(id)))
			f.wg.Go(func() {
				defer c.close()
				f.work(ctx, me, k, f.counts[k.name], c, clientRng)
			})
		}
	}
	if f.has(ShortReads) {
		f.startShortReads(ctx, rng)
	}
	if f.has(staleKind) {
		f.startStaleReads(ctx, id, rng)
	}
	if f.has(httpKind) {
		f.startHTTP(ctx, o.HTTPAddrs, rng)
	}
	f.startStories(ctx, rng)
	return f
}

func (f *Traffic) has(kind string) bool { return f.counts[kind] != nil }

// Checkpoint pauses the clients, compares the replicas, and checks the values of earlier segments.
// It also starts the check of the new histories. All nodes must be running. If atRest is not nil,
// it is called while the replicas are equal.
func (f *Traffic) Checkpoint(atRest func()) {
	f.t.Helper()
	f.gate.close()
	defer f.gate.open()
	for _, s := range f.stories {
		s.drain(f)
	}
	if err := f.compareReplicas(); err != nil {
		f.violations = append(f.violations, err)
	}
	if atRest != nil {
		atRest()
	}
	f.readAll()
	f.segment.Add(1)
	f.checker.begin(f.history.take())
	f.violations = append(f.violations, f.checkSettled()...)
}

// Stop ends the clients. Each client finishes its operation first.
func (f *Traffic) Stop() {
	f.cancel()
	f.wg.Wait()
}

// Finish ends the clients, and checks what is left.
func (f *Traffic) Finish() Result {
	f.Stop()
	f.checker.begin(f.history.take())
	operations, violations := f.checker.result()
	r := Result{Operations: operations, Counts: map[string]Counts{}, Violations: slices.Concat(f.violations, violations)}
	for _, s := range f.stories {
		violations, summary := s.verdict()
		r.Violations, r.Stories = append(r.Violations, violations...), append(r.Stories, summary)
	}
	for name, n := range f.counts {
		r.Counts[name] = Counts{n.done.Load(), n.unknown.Load(), n.refused.Load()}
	}
	return r
}

func (f *Traffic) now() int64 { return time.Since(f.begin).Nanoseconds() }

// group returns a random group that is in use.
func (f *Traffic) group(kind string, rng *rand.Rand) string {
	epoch := time.Since(f.begin) / epochLength
	return fmt.Sprintf("%s-%d-%d-%d", strings.ReplaceAll(kind, " ", "-"), f.segment.Load(), epoch, rng.IntN(groupCount))
}

func (f *Traffic) work(ctx context.Context, id int, k kind, n *counts, c caller, rng *rand.Rand) {
	_, forSDK := c.(sdkCaller)
	for i := 0; ctx.Err() == nil; i++ {
		f.gate.enter()
		group := f.group(k.name, rng)
		commands := k.draw(&draw{Rand: rng, group: group, unique: fmt.Sprintf("%d.%d", id, i), forSDK: forSDK})
		settled := f.operate(harness.OpTimeout, id, n, group, c, commands)
		f.gate.leave()
		rest := harness.RandomDuration(rng, 2*f.pace)
		if !settled {
			rest += 20 * time.Millisecond // do not fill the history with refusals while there is no leader
		}
		harness.Sleep(ctx, rest)
	}
}

// operate sends commands and adds them to the history. It reports whether all were acknowledged.
func (f *Traffic) operate(timeout time.Duration, id int, n *counts, group string, c caller, commands [][]string) (settled bool) {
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
			if !readsOnly(commands[i]) {
				n.written.Add(1)
			}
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

// Done returns how many operations of each kind were acknowledged so far.
func (f *Traffic) Done() map[string]uint64 {
	now := make(map[string]uint64)
	for name, n := range f.counts {
		now[name] = n.done.Load()
	}
	return now
}

// Total returns how many operations of all kinds were acknowledged. It leaves out stale reads,
// which need no majority.
func (f *Traffic) Total() (sum uint64) {
	for name, n := range f.Done() {
		if name != staleKind {
			sum += n
		}
	}
	return sum
}

// AwaitEach compares the number of operations of each kind with an earlier number. It waits until
// each number has grown by the given amount, and until a SET of a register is acknowledged: a
// cluster that stores nothing still answers reads and deletions.
func (f *Traffic) AwaitEach(since map[string]uint64, more uint64, within time.Duration) {
	f.t.Helper()
	sets := &f.counts[kinds[0].name].written
	before := sets.Load()
	harness.Eventually(f.t, within, "operations of every kind go on", func() error {
		if sets.Load() == before {
			return errors.New("no SET was acknowledged")
		}
		for name, n := range f.Done() {
			if n < since[name]+more {
				return fmt.Errorf("%q: %d done, want %d", name, n, since[name]+more)
			}
		}
		return nil
	})
}

// WaitForProgress waits until the given number of new operations are acknowledged.
func (f *Traffic) WaitForProgress(more uint64) {
	f.t.Helper()
	goal := f.Total() + more
	harness.Eventually(f.t, time.Minute, "operations go on", func() error {
		if n := f.Total(); n < goal {
			return fmt.Errorf("%d done, want %d", n, goal)
		}
		return nil
	})
}

const (
	// ShortReads is the kind of traffic of impatient readers.
	ShortReads       = "short read"
	shortReadTimeout = 150 * time.Millisecond
)

// startShortReads starts one client for each node. The client gives up each read after a short time
// and begins another one. A leader that was paused, or whose disk hung, finds requests in its
// sockets when it goes on. A patient client sent its request before the pause, so even an old value
// is a right answer. An impatient client sent its last request during the pause, when others may
// have written through a new leader. So an old value is a wrong answer.
//
// A paused node answers no handshake and no login, so only clients without them get that far.
func (f *Traffic) startShortReads(ctx context.Context, rng *rand.Rand) {
	for i, addr := range f.addrs {
		clientRng := rand.New(rand.NewPCG(rng.Uint64(), uint64(i)))
		f.wg.Go(func() {
			c := f.raw(addr)
			defer c.close()
			for ctx.Err() == nil {
				if f.application != (harness.Access{}) {
					c.connectAhead(ctx)
				}
				f.gate.enter()
				group := f.group(kinds[0].name, clientRng)
				f.operate(shortReadTimeout, shortReadID+i, f.counts[ShortReads], group, c, one("GET", group+"-0"))
				f.gate.leave()
				harness.Sleep(ctx, harness.RandomDuration(clientRng, 2*f.pace))
			}
		})
	}
}

// shortReadID is the first number of the clients of startShortReads in the histories.
const shortReadID = 500
