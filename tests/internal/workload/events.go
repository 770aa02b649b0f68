package workload

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/tests/integration/harness"
)

const eventKind = "event"

// eventScript numbers the committed writes without gaps. So a watcher or subscriber can tell by
// itself whether it has missed one, or got one twice.
const eventScript = `local n = redis.call('INCR', 'event/number')
redis.call('SET', 'event/writer', ARGV[1])
redis.call('PUBLISH', 'events', n .. ' ' .. ARGV[1])
return n`

// events checks that watchers and subscribers get exactly the committed writes, that a read after
// an event sees it, and that no write is applied twice. Rollbacks and previews commit nothing.
type events struct {
	findings
	writers          map[int64]string // by number, from answers, events and messages
	numbers          map[string]int64 // the inverse
	refused          []string
	heard, restarted int
	watchers         [2]atomic.Int64 // the last number that each has seen
}

func newEvents() *events { return &events{writers: map[int64]string{}, numbers: map[string]int64{}} }

func (f *Traffic) startEvents(ctx context.Context, rng *rand.Rand) story {
	e := newEvents()
	f.cast(ctx, eventKind, rng, func(a *actor) {
		got := writeEvent(a)
		e.Lock()
		defer e.Unlock()
		if n, ok := got.reply.(int64); ok {
			e.noteLocked("an answer", n, a.unique)
		} else if got.outcome == harness.NotApplied {
			e.refused = append(e.refused, a.unique)
		}
	})
	hops := rand.New(rand.NewPCG(rng.Uint64(), 0))
	f.wg.Go(func() { e.watchHopping(ctx, f, hops) })
	f.wg.Go(func() { e.watchWithSDK(ctx, f.newSDK()) })
	for _, addr := range f.addrs {
		f.wg.Go(func() {
			for ; ctx.Err() == nil; harness.Sleep(ctx, 100*time.Millisecond) {
				e.subscribe(ctx, f, addr)
			}
		})
	}
	return e
}

// writeEvent runs eventScript, alone or in a transaction. A rollback or a preview counts as a
// refused write, whatever its client is told, so nobody may hear of it. The read lets Transact run
// the script in a preview first.
func writeEvent(a *actor) answer {
	write, read := []string{"EVAL", eventScript, "1", "event/number", a.unique}, []string{"GET", "event/number"}
	_, isSDK := a.caller.(sdkCaller)
	switch n := a.IntN(8); {
	case n == 0:
		a.askTransaction(atomicMulti, write, read, failingCommand())
		return answer{outcome: harness.NotApplied}
	case n == 1 && !isSDK:
		a.askTransaction(previewMulti, write, read)
		return answer{outcome: harness.NotApplied}
	case n == 2:
		got := a.askTransaction(atomicMulti, write, read)
		if replies, ok := got.reply.([]any); ok {
			got.reply = replies[0]
		}
		return got
	}
	return a.ask(write...)
}

func (e *events) noteLocked(source string, n int64, writer string) {
	if known, ok := e.writers[n]; ok && known != writer {
		e.violateLocked("write %d is by %s according to %s, and by %s otherwise", n, writer, source, known)
	}
	if known, ok := e.numbers[writer]; ok && known != n {
		e.violateLocked("write %s was applied twice: as %d, and according to %s as %d", writer, known, source, n)
	}
	e.writers[n], e.numbers[writer] = writer, n
}

// hear checks that a number follows the last one of its listener. A last one of 0 allows any.
func (e *events) hear(listener string, last *atomic.Int64, number, writer string) {
	e.Lock()
	defer e.Unlock()
	n, _ := strconv.ParseInt(number, 10, 64) // anything else is 0, which follows no number
	if before := last.Swap(n); before != 0 && n != before+1 || n == 0 {
		e.violateLocked("%s got write %q after write %d", listener, number, before)
	}
	e.heard++
	e.noteLocked(listener, n, writer)
}

// hearBatch checks one answer of a watch. pairs has the key and the value of each event.
func (e *events) hearBatch(listener string, last *atomic.Int64, pairs []string) {
	for ; len(pairs) > 0; pairs = pairs[4:] {
		if len(pairs) < 4 || pairs[0] != "event/number" || pairs[2] != "event/writer" {
			e.violate("%s got a part of a transaction: %.100q", listener, pairs)
			return
		}
		e.hear(listener, last, pairs[1], pairs[3])
	}
}

// restart follows TOOOLD: the nodes of a chaos run keep very little of their log.
func (e *events) restart(last *atomic.Int64) {
	e.Lock()
	defer e.Unlock()
	last.Store(0)
	e.restarted++
}

// lastWrite reads the number of the last write.
func lastWrite(c caller) (n int64, ok bool) {
	got := askOnce(c, "GET", "event/number")
	text, isText := got.reply.(string)
	n, _ = strconv.ParseInt(text, 10, 64) // a missing key counts as 0
	return n, got.outcome == harness.Acknowledged && (isText || got.reply == nil)
}

// watchHopping asks another node each time, and then reads through any node.
func (e *events) watchHopping(ctx context.Context, f *Traffic, rng *rand.Rand) {
	var nodes []*rawCaller
	for _, addr := range f.addrs {
		nodes = append(nodes, f.raw(addr))
		defer nodes[len(nodes)-1].close() //nolint:revive // once for each node
	}
	last, after := &e.watchers[0], []string(nil)
	for ; ctx.Err() == nil; harness.Sleep(ctx, harness.RandomDuration(rng, f.pace)) {
		got := askOnce(nodes[rng.IntN(len(nodes))], append([]string{"CHANGES", "BLOCK", "200", "PREFIX", "event/"}, after...)...)
		reply, ok := got.reply.([]any)
		if refusedWith(got.reply, "TOOOLD") {
			after = nil
			e.restart(last)
		} else if !ok && got.outcome == harness.Acknowledged {
			e.violate("CHANGES %s: %v", after, got.reply)
		}
		if !ok {
			continue
		}
		after = []string{"AFTER", as[string](reply[0])}
		var pairs []string
		for _, event := range as[[]any](reply[1]) {
			pairs = append(pairs, leaves(as[[]any](event)[1:3])...)
		}
		e.hearBatch("the watcher that changes nodes", last, pairs)
		reader := nodes[rng.IntN(len(nodes))]
		if n, ok := lastWrite(reader); ok && n < last.Load() {
			e.violate("a read through %s found write %d, after the event of write %d", reader.addr, n, last.Load())
		}
	}
}

func (e *events) watchWithSDK(ctx context.Context, db *client.Client) {
	defer func() { _ = db.Close() }() // the watch has ended
	for last := &e.watchers[1]; ctx.Err() == nil; e.restart(last) {
		for batch, err := range db.Watch(ctx, "event/") {
			if err != nil {
				if ctx.Err() == nil && !errors.Is(err, client.ErrTooOld) {
					e.violate("the SDK's watch has ended: %v", err)
					harness.Sleep(ctx, time.Second)
				}
				break
			}
			var pairs []string
			for _, event := range batch.Events {
				pairs = append(pairs, event.Key, string(event.Value))
			}
			e.hearBatch("the SDK's watch", last, pairs)
		}
	}
}

// subscribe listens until the node disconnects it. It must get every write from its subscription
// on.
func (e *events) subscribe(ctx context.Context, f *Traffic, addr string) {
	c, reader := f.raw(addr), f.raw(addr)
	defer c.close()
	defer reader.close()
	if _, ok := askOnce(c, "SUBSCRIBE", "events").reply.([]any); !ok {
		return
	}
	latest, ok := lastWrite(reader)
	conn := c.conn
	if !ok || conn.SetDeadline(time.Time{}) != nil {
		return
	}
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() }) // ends Receive
	defer stop()
	var last atomic.Int64
	for {
		reply, err := conn.Receive()
		message := leaves(reply)
		if err != nil || len(message) != 3 {
			return
		}
		first := last.Load() == 0
		number, writer, _ := strings.Cut(message[2], " ")
		if e.hear("the subscriber at "+addr, &last, number, writer); first && last.Load() > latest+1 {
			e.violate("the subscriber at %s began with write %s, although it had subscribed before write %d", addr, number, latest+1)
		}
	}
}

// drain waits until the watchers have got the last write. It makes new ones for a watcher that has
// just begun again.
func (e *events) drain(f *Traffic) {
	c := f.raw(f.addrs[0])
	defer c.close()
	tries := 0
	harness.Eventually(f.t, HealBound, "the watchers have all writes", func() error {
		n, ok := lastWrite(c)
		for i := range e.watchers {
			last := e.watchers[i].Load()
			if last == 0 {
				tries++
				askOnce(c, "EVAL", eventScript, "0", fmt.Sprintf("settle.%d.%d", f.segment.Load(), tries))
			}
			if !ok || last != n {
				return fmt.Errorf("watcher %d is at write %d of %d", i, last, n)
			}
		}
		return nil
	})
}

func (e *events) verdict() ([]error, string) {
	e.Lock()
	defer e.Unlock()
	for _, writer := range e.refused {
		if n, applied := e.numbers[writer]; applied {
			e.violateLocked("write %s was refused or taken back, and applied as %d", writer, n)
		}
	}
	return e.violations, fmt.Sprintf("%d writes were heard %d times by watchers and subscribers; watchers began again %d times", len(e.writers), e.heard, e.restarted)
}
