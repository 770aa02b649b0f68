package propose

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/cluster/internal/clustertest"
	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/rig/seedtest"
	"github.com/raftcask/raftcask/internal/rig/vtime"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

var _ command.Tx = (*Tx)(nil)
var _ command.Tx = (*ReadTx)(nil)

func testProposer(t testing.TB, change func(o *Options)) (*Proposer, *fakeRaft) {
	t.Helper()
	return testProposerAt(t, nil, change)
}

// testClock is a clock that tests set, in Unix milliseconds.
type testClock struct{ atomic.Int64 }

func (c *testClock) now() time.Time { return time.UnixMilli(c.Load()) }

func clockAt(ms int64) *testClock {
	c := new(testClock)
	c.Store(ms)
	return c
}

// testProposerAt starts a proposer whose engine takes the time from the given function.
func testProposerAt(t testing.TB, now func() time.Time, change func(o *Options)) (*Proposer, *fakeRaft) {
	t.Helper()
	r := newFakeRaft(t, now)
	return startProposer(t, r, change), r
}

func startProposer(t testing.TB, r *fakeRaft, change func(o *Options)) *Proposer {
	opts := Options{
		Timeout: 10 * time.Second, EntryBytes: 512 << 10, InFlight: 2, QueueBytes: 64 << 20, MaxValueBytes: 8 << 20,
		Doubt:    func() time.Duration { return 0 },
		Counters: &Counters{}, Logger: clustertest.Quiet(),
	}
	if change != nil {
		change(&opts)
	}
	p := New(r, r.store, opts)
	r.noteCommitted = p.NoteCommitted
	p.Start()
	t.Cleanup(func() {
		r.release(nil)
		p.Shutdown(5 * time.Second)
	})
	p.SetTerm(1)
	return p
}

// tinyEntries makes each operation fill an entry, and lets two entries be in flight.
func tinyEntries(o *Options) { o.EntryBytes, o.InFlight = effectOverhead, 2 }

func put(key, value string) func(*Tx, int) {
	return func(tx *Tx, _ int) { _ = tx.Put([]byte(key), []byte(value), 0) }
}

// do proposes one operation in the background.
func do(p *Proposer, eval func(*Tx, int)) chan error {
	return doN(p, 1, eval)
}

// mustAll waits for operations and fails the test if one was not applied.
func mustAll(t *testing.T, results ...chan error) {
	t.Helper()
	for _, result := range results {
		if err := <-result; err != nil {
			t.Error(err)
		}
	}
}

func doN(p *Proposer, n int, eval func(*Tx, int)) chan error { return doSized(p, n, int64(n), eval) }

func doSized(p *Proposer, n int, size int64, eval func(*Tx, int)) chan error {
	result := make(chan error, 1)
	go func() { result <- errors.Join(p.Propose(context.Background(), n, size, eval)...) }()
	return result
}

// queued waits until n requests wait or are in flight.
func queued(t *testing.T, p *Proposer, n int) {
	t.Helper()
	clustertest.Until(t, 5*time.Second, func() error {
		if have := len(p.queue.outstanding(time.Time{})); have != n {
			return fmt.Errorf("%d requests are outstanding, not %d", have, n)
		}
		return nil
	})
}

func value(tx *Tx, key string) string {
	v, _, ok, err := tx.Get([]byte(key))
	if err != nil {
		return err.Error()
	}
	if !ok {
		return "(none)"
	}
	return string(v)
}

func TestOperationsSeeThoseBeforeThem(t *testing.T) {
	clustertest.NoLeaks(t)
	// The 1000 increments below fill an entry. A full entry does not wait for the one in flight.
	p, r := testProposer(t, func(o *Options) { o.EntryBytes = 20_000 })
	first := r.fly(p, put("n", "1"))
	many := doN(p, 1000, func(tx *Tx, _ int) {
		n, _ := strconv.Atoi(value(tx, "n"))
		_ = tx.Put([]byte("n"), []byte(strconv.Itoa(n+1)), 0)
	})
	queued(t, p, 2)
	p.NoteStored() // raft has stored the first entry, so the next one may be built
	r.awaitEntry()
	if _, ok := r.get("n"); ok {
		t.Error("the engine shows an entry that is not applied")
	}
	r.release(nil)
	mustAll(t, first, many)
	if got, _ := r.get("n"); got != "1001" {
		t.Errorf("n is %s after 1000 increments of 1", got)
	}
	records := 0
	for _, data := range r.entries[1:] {
		records += len(changesOf(t, data))
	}
	if records != 1000 {
		t.Errorf("1000 increments of one key are %d records, so watchers would miss some", records)
	}
}

func TestReplyWaitsForTheCommitAlsoWithoutEffects(t *testing.T) {
	clustertest.NoLeaks(t)
	p, r := testProposer(t, tinyEntries)
	write := r.fly(p, put("k", "1"))
	read := do(p, func(tx *Tx, _ int) { _ = value(tx, "k") })
	queued(t, p, 2)
	p.NoteStored()
	r.awaitEntry() // the read has an entry of its own
	select {
	case err := <-read:
		t.Fatalf("the read was answered (%v) before what it read was committed", err)
	default:
	}
	r.release(nil)
	mustAll(t, write, read)
}

// fullEngine is an engine whose disk is as full as the test wants.
type fullEngine struct {
	*engine.Store
	fullness atomic.Int32
}

func (e *fullEngine) Fullness() engine.Fullness { return engine.Fullness(e.fullness.Load()) }

func testProposerOnFullDisk(t *testing.T) (*Proposer, *fakeRaft, *fullEngine) {
	t.Helper()
	other, r := testProposer(t, nil)
	full := &fullEngine{Store: r.store}
	p := New(r, full, other.opts)
	p.Start()
	t.Cleanup(func() { p.Shutdown(5 * time.Second) })
	p.SetTerm(1)
	return p, r, full
}

// TestFullDiskTakesDeletesUntilOnlyElectionsHaveRoom: refused writes must not reach raft.
func TestFullDiskTakesDeletesUntilOnlyElectionsHaveRoom(t *testing.T) {
	p, r, full := testProposerOnFullDisk(t)
	if err := <-do(p, put("k", "v")); err != nil {
		t.Fatal(err)
	}
	remove := func(tx *Tx, _ int) { _ = tx.Delete([]byte("k")) }
	for _, step := range []struct {
		fullness engine.Fullness
		eval     func(*Tx, int)
		taken    bool
	}{
		{engine.Full, remove, false}, {engine.RoomForDeletes, put("k", "w"), false}, {engine.RoomForDeletes, remove, true},
	} {
		full.fullness.Store(int32(step.fullness))
		before := r.count()
		err := <-do(p, step.eval)
		if entries := r.count() - before; (err == nil) != step.taken || (entries > 0) != step.taken {
			t.Errorf("on a disk with fullness %d: %v, and %d entries", step.fullness, err, entries)
		}
		if !step.taken && (!errors.Is(err, engine.ErrNoSpace) || !Definite(err)) {
			t.Errorf("refused with %v", err)
		}
	}
	if _, found := r.get("k"); found {
		t.Error("the key is still there")
	}
}

// TestFullClusterWithUsersCanBeEmptied: FLUSHALL writes the users back, and was refused because of
// that. It is also taken when deletes have used up their room, but only if it frees something.
func TestFullClusterWithUsersCanBeEmptied(t *testing.T) {
	for _, fullness := range []engine.Fullness{engine.RoomForDeletes, engine.Full} {
		p, r, full := testProposerOnFullDisk(t)
		mustAll(t, do(p, put(string(command.UsersKey), "users")), do(p, put("i", "v")), do(p, put("j", "v")), do(p, put("k", "v")))
		full.fullness.Store(int32(fullness))
		flush := func(tx *Tx, _ int) { calls("FLUSHALL")[0].Run(tx, nil) }
		mustAll(t, do(p, flush))
		if _, found := r.get("k"); found {
			t.Error("the key is still there")
		}
		if err := <-do(p, flush); fullness == engine.Full && err == nil {
			t.Error("FLUSHALL of an empty store takes the room for elections")
		}
	}
}

func TestEntryOfAnotherTermIsNotApplied(t *testing.T) {
	p, r := testProposer(t, nil)
	r.setTerm(2) // leadership was lost and regained between evaluation and Apply
	err := <-do(p, put("k", "1"))
	if !errors.Is(err, ErrNotApplied) || !Definite(err) {
		t.Errorf("got %v, want ErrNotApplied", err)
	}
	if _, ok := r.get("k"); ok {
		t.Error("a void entry had an effect")
	}
}

func TestOutcomeOfEntriesInFlight(t *testing.T) {
	for _, c := range []struct {
		raft error
		want error
	}{
		{raft.ErrLeadershipLost, ErrUnknown},
		{raft.ErrRaftShutdown, ErrUnknown},
		{errors.New("anything else"), ErrUnknown},
		{raft.ErrNotLeader, ErrNotLeader},
		{raft.ErrEnqueueTimeout, ErrNotApplied},
		{fmt.Errorf("store: %w", engine.ErrNoSpace), ErrNotApplied},
		{fmt.Errorf("store: %w: %w", engine.ErrIncomplete, engine.ErrNoSpace), ErrUnknown},
	} {
		t.Run(c.raft.Error(), func(t *testing.T) {
			p, r := testProposer(t, nil)
			result := r.fly(p, put("k", "1"))
			r.release(c.raft)
			if err := <-result; !errors.Is(err, c.want) || Definite(err) == errors.Is(err, ErrUnknown) {
				t.Errorf("got %v, want %v", err, c.want)
			}
		})
	}
}

func TestNothingIsEvaluatedOnTopOfALostEntry(t *testing.T) {
	clustertest.NoLeaks(t)
	p, r := testProposer(t, nil)
	lost := r.fly(p, put("k", "lost"))
	next := do(p, put("k2", "never evaluated"))
	queued(t, p, 2)
	r.release(raft.ErrLeadershipLost)
	if err := <-lost; !errors.Is(err, ErrUnknown) {
		t.Errorf("in flight: got %v, want ErrUnknown", err)
	}
	if err := <-next; !errors.Is(err, ErrNotLeader) { // the operation ends immediately, not at its deadline
		t.Errorf("queued: got %v, want ErrNotLeader", err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), 50*time.Millisecond)
	defer cancel()
	if err := errors.Join(p.Propose(ctx, 1, 1, put("k3", "never evaluated"))...); !errors.Is(err, ErrNotApplied) {
		t.Errorf("later in that term: got %v, want ErrNotApplied", err)
	}
	if r.count() != 1 {
		t.Errorf("%d entries were proposed, want 1", r.count())
	}
	// In the next term, operations see only what is in the engine.
	p.SetTerm(0)
	r.setTerm(2)
	p.SetTerm(2)
	var seen string
	mustAll(t, do(p, func(tx *Tx, _ int) { seen = value(tx, "k") }))
	if seen != "(none)" {
		t.Errorf("the next term saw %q of a lost entry", seen)
	}
}

func TestLossOfLeadershipRefusesWhatIsQueued(t *testing.T) {
	p, r := testProposer(t, func(o *Options) { o.EntryBytes = 100 })
	r.setHold(true)
	// The request needs several entries. The first one is in flight when the leadership is lost.
	big := make(chan []error, 1)
	go func() {
		big <- p.Propose(t.Context(), 10, 10*40, func(tx *Tx, i int) {
			_ = tx.Put([]byte{byte('a' + i)}, make([]byte, 40), 0)
		})
	}()
	r.awaitEntry()
	p.SetTerm(0)
	r.release(raft.ErrLeadershipLost)
	errs := <-big
	if !errors.Is(errs[0], ErrUnknown) || !errors.Is(errs[9], ErrNotLeader) { // the last operation does not wait for its deadline
		t.Errorf("got %v, want ErrUnknown first and ErrNotLeader last", errs)
	}
}

func TestDeadline(t *testing.T) {
	hasty := func(o *Options) { o.Timeout = 100 * time.Millisecond }
	clustertest.Run(t, "while queued is definite", func(t *testing.T) {
		p, r := testProposer(t, hasty)
		p.SetTerm(0)
		if err := <-do(p, put("k", "late")); !errors.Is(err, ErrNotApplied) {
			t.Errorf("got %v, want ErrNotApplied", err)
		}
		p.SetTerm(1)
		mustAll(t, do(p, put("k", "1")))
		if r.count() != 1 {
			t.Error("an operation was evaluated after Propose had returned")
		}
		if bytes := p.queue.bytes.Load(); bytes != 0 {
			t.Errorf("%d bytes count as queued", bytes)
		}
	})
	// After a pause of the process, the proposer may reach an operation after its deadline, but
	// before the timer that should end the operation.
	clustertest.Run(t, "is heeded by the evaluation", func(t *testing.T) {
		p, r := testProposer(t, hasty)
		if err := p.Propose(overdue{t.Context()}, 1, 1, put("k", "1")); !errors.Is(errors.Join(err...), ErrNotApplied) || r.count() != 0 {
			t.Errorf("got %v and %d entries, want ErrNotApplied", err, r.count())
		}
	})
	clustertest.Run(t, "while in flight is unknown", func(t *testing.T) {
		p, r := testProposer(t, hasty)
		r.setHold(true)
		if err := <-do(p, put("k", "1")); !errors.Is(err, ErrUnknown) {
			t.Errorf("got %v, want ErrUnknown", err)
		}
	})
	t.Run("of the context", func(t *testing.T) {
		p, r := testProposer(t, tinyEntries)
		r.setHold(true)
		ctx, cancel := context.WithCancel(t.Context())
		flying, waiting := make(chan []error, 1), make(chan []error, 1)
		go func() { // the second operation has to wait for the next entry
			flying <- p.Propose(ctx, 2, 2, func(tx *Tx, i int) { put("k", strconv.Itoa(i+1))(tx, i) })
		}()
		r.awaitEntry()
		go func() { waiting <- p.Propose(ctx, 1, 1, put("k", "3")) }()
		queued(t, p, 2)
		cancel()
		if errs := <-flying; !errors.Is(errs[0], ErrUnknown) || !errors.Is(errs[1], ErrNotApplied) {
			t.Errorf("in flight, and behind it: got %v, want ErrUnknown and ErrNotApplied", errs)
		}
		if err := (<-waiting)[0]; !errors.Is(err, ErrNotApplied) {
			t.Errorf("queued: got %v, want ErrNotApplied", err)
		}
		r.release(nil)
		mustAll(t, do(p, func(*Tx, int) {}))
		if got, _ := r.get("k"); got != "1" {
			t.Errorf("k is %q: the abandoned operation was evaluated", got)
		}
	})
}

// TestSmallWriteDoesNotWaitForTheTimeOfALargeOne: the large write is queued first, and its deadline
// is later. The small write must still end at its own deadline.
func TestSmallWriteDoesNotWaitForTheTimeOfALargeOne(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		p, _ := testProposer(t, func(o *Options) { o.Timeout = time.Second })
		p.SetTerm(0)
		began := time.Now()
		large := doSized(p, 1, 30<<20, put("large", ""))
		synctest.Wait()
		small := do(p, put("small", ""))
		if err := <-small; !errors.Is(err, ErrNotApplied) || time.Since(began) > 1100*time.Millisecond {
			t.Errorf("it had a second, and ended after %s: %v", time.Since(began), err)
		}
		if err := <-large; !errors.Is(err, ErrNotApplied) || time.Since(began) < 4*time.Second {
			t.Errorf("the large one had four, and ended after %s: %v", time.Since(began), err)
		}
	})
}

// TestReadWaitsForEachUnknownWrite: two writes are in one entry, and the client of the second write
// gives up first. Its next read must wait for that write. Otherwise the client would read the old
// value, and write a second time.
func TestReadWaitsForEachUnknownWrite(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		p, r := testProposer(t, nil)
		r.setHold(true)
		hasty := make(chan []error, 1)
		waiting := do(p, func(*Tx, int) {
			go func() {
				ctx, cancel := context.WithTimeout(context.Background(), time.Second)
				defer cancel()
				hasty <- p.Propose(ctx, 1, 1, put("k", "1"))
			}()
			for p.queue.empty() {
				time.Sleep(time.Millisecond)
			}
		})
		if err := (<-hasty)[0]; !errors.Is(err, ErrUnknown) {
			t.Errorf("got %v, want ErrUnknown", err)
		}
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		if p.Settle(ctx) == nil {
			t.Error("a read goes ahead, and the write may still be applied")
		}
		r.release(nil)
		if err := errors.Join(<-waiting, p.Settle(context.Background())); err != nil {
			t.Error(err)
		}
	})
}

// TestReadWaitsForAWriteThatWasGivenUp: a node that is stopping answers "unknown" before the
// deadline of the write. The client must not read the old value while the write may still be
// applied.
func TestReadWaitsForAWriteThatWasGivenUp(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		p, r := testProposer(t, nil)
		r.setHold(true)
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Second, cancel)
		if err := p.Propose(ctx, 1, 1, put("k", "1"))[0]; !errors.Is(err, ErrUnknown) {
			t.Errorf("got %v, want ErrUnknown", err)
		}
		limited, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if p.Settle(limited) == nil {
			t.Error("a read goes ahead, and the write may still be applied")
		}
		r.release(nil)
		if err := p.Settle(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

// overdue is a context whose deadline has passed, but which has not ended yet.
type overdue struct{ context.Context }

func (overdue) Deadline() (time.Time, bool) { return time.Now(), true }

func TestFullQueueRefuses(t *testing.T) {
	p, _ := testProposer(t, func(o *Options) { o.QueueBytes, o.EntryBytes = 1000, 300 })
	p.SetTerm(0) // nothing is taken from the queue
	waiting := doSized(p, 1, 400, put("k", "1"))
	queued(t, p, 1)
	if err := <-doSized(p, 1, 400, put("k", "2")); !errors.Is(err, ErrOverloaded) {
		t.Errorf("large writes leave no room for small ones: %v", err)
	}
	small := doSized(p, 4, 400, func(*Tx, int) {})
	queued(t, p, 2)
	errs := p.Propose(t.Context(), 2, 200, put("k", "2"))
	if len(errs) != 2 || !errors.Is(errs[0], ErrOverloaded) || !Definite(errs[1]) {
		t.Errorf("got %v, want ErrOverloaded twice", errs)
	}
	p.SetTerm(1)
	mustAll(t, waiting, small)
	mustAll(t, doSized(p, 2, 200, put("k", "2"))) // the queue has room again
}

func TestEntriesAreBounded(t *testing.T) {
	p, r := testProposer(t, func(o *Options) { o.EntryBytes = 10_000 })
	results := []chan error{r.fly(p, put("warm", "up"))}
	propose := func(n, size int, name string) {
		results = append(results, doSized(p, n, int64(n*size), func(tx *Tx, i int) {
			_ = tx.Put([]byte(fmt.Sprint(name, i)), make([]byte, size), 0)
		}))
		queued(t, p, len(results))
	}
	propose(100, 1000, "small")
	propose(1, 50_000, "large")
	propose(10, 1000, "more")
	r.release(nil)
	mustAll(t, results...)
	large := 0
	for _, e := range r.entries {
		switch {
		case len(e) > 50_000 && len(e) < 50_200: // the large value has an entry of its own
			large++
		case len(e) > 11_500:
			t.Errorf("an entry has %d bytes, the limit is 10000", len(e))
		}
	}
	if large != 1 || r.store.Len() != 112 {
		t.Errorf("%d large entries, %d keys", large, r.store.Len())
	}
}

func TestFewEntriesAreInFlight(t *testing.T) {
	p, r := testProposer(t, tinyEntries)
	r.setHold(true)
	var results []chan error
	for i := range 5 {
		results = append(results, do(p, put(fmt.Sprint(i), "x")))
		queued(t, p, i+1)
		p.NoteStored()
	}
	r.awaitEntry()
	r.awaitEntry()
	p.NoteStored()
	if n := r.count(); n != 2 {
		t.Errorf("%d entries are in flight, the limit is 2", n)
	}
	r.release(nil)
	mustAll(t, results...)
}

func TestSmallWritesShareTheNextEntry(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		p, r := testProposer(t, nil)
		results := []chan error{r.fly(p, put("first", "x"))}
		for i := range 5 {
			results = append(results, do(p, put(fmt.Sprint(i), "x")))
		}
		synctest.Wait()
		p.NoteStored()
		synctest.Wait()
		if n := r.count(); n != 1 {
			t.Errorf("%d entries are in flight, want 1", n)
		}
		r.release(nil)
		mustAll(t, results...)
		if n := r.count(); n != 2 {
			t.Errorf("%d entries for 6 writes, want 2", n)
		}
	})
}

func TestExpiredKeyIsDeletedByWhoeverSeesIt(t *testing.T) {
	clock := clockAt(1_000_000)
	p, r := testProposerAt(t, clock.now, nil)
	err := <-do(p, func(tx *Tx, _ int) {
		_ = tx.Put([]byte("k"), []byte("v"), tx.Now()+100)
		_ = tx.Put([]byte("stays"), []byte("v"), 0)
	})
	must(t, err)
	clock.Add(100)
	tx := &ReadTx{store: r.store, now: r.store.Now()}
	if _, _, ok, _ := tx.Get([]byte("k")); ok || !tx.SawExpired() {
		t.Errorf("a read of an expired key: found %v, saw expired %v", ok, tx.SawExpired())
	}
	if _, _, ok, _ := tx.Get([]byte("stays")); !ok || !tx.SawExpired() {
		t.Errorf("the next read: found %v, saw expired %v", ok, tx.SawExpired())
	}
	var got string
	mustAll(t, do(p, func(tx *Tx, _ int) { got = value(tx, "k") }))
	if got != "(none)" {
		t.Errorf("the expired key has value %q", got)
	}
	clock.Add(-50) // the next leader's clock is behind
	if _, ok := r.store.Lookup([]byte("k")); ok {
		t.Error("the key can come back")
	}
	if r.store.Now() < 1_000_100 {
		t.Errorf("time went back to %d", r.store.Now())
	}
}

// TestScriptThatMeetsExpiredKeysStopsNoLeader: a script may write 64 MiB, and it also deletes the
// expired keys that it looks up. Together, this can be more than an entry of the log can hold, and
// a leader that cannot store an entry stops.
func TestScriptThatMeetsExpiredKeysStopsNoLeader(t *testing.T) {
	clock := clockAt(1_000_000)
	p, r := testProposerAt(t, clock.now, func(o *Options) { o.EntryBytes = 32 << 20 })
	keys := make([][]byte, 270)
	for i := range keys {
		keys[i] = append(make([]byte, 65_000), strconv.Itoa(i)...)
	}
	errs := p.Propose(context.Background(), len(keys), 1, func(tx *Tx, i int) { _ = tx.Put(keys[i], nil, tx.Now()+100) })
	if errs != nil {
		t.Fatal(errors.Join(errs...))
	}
	clock.Add(100)
	large := make([]byte, 8<<20)
	err := <-do(p, func(tx *Tx, _ int) {
		for i := range 8 {
			_ = tx.Put([]byte{byte(i)}, large, 0)
		}
		for _, key := range keys {
			tx.Lookup(key)
		}
	})
	if !errors.Is(err, ErrNotApplied) || r.store.Len() != len(keys) {
		t.Errorf("got %v, and %d of %d keys are left", err, r.store.Len(), len(keys))
	}
	if err := <-do(p, put("k", "v")); err != nil || r.store.Len() != len(keys)+1 {
		t.Errorf("the next write: %v, and %d keys", err, r.store.Len())
	}
}

func TestTimeNeverGoesBack(t *testing.T) {
	clock := clockAt(5_000)
	p, r := testProposerAt(t, clock.now, func(o *Options) {
		tinyEntries(o)
		o.InFlight = 4
	})
	r.setHold(true) // nothing is applied, because applied entries would keep the engine's time from going back
	last := int64(0)
	var results []chan error
	for _, at := range []int64{5_000, 4_000, 6_000, 1_000} {
		clock.Store(at)
		results = append(results, doSized(p, 1, 100, func(tx *Tx, _ int) {
			if tx.Now() < last {
				t.Errorf("time went from %d to %d", last, tx.Now())
			}
			last = tx.Now()
		}))
		r.awaitEntry()
		p.NoteStored()
	}
	r.release(nil)
	mustAll(t, results...)
	if last != 6_000 {
		t.Errorf("time is %d, want 6000", last)
	}
}

// TestWriteNeverUsesATimeBeforeItsCall: two writes share an entry, and time passes between
// them. A read in between has seen a key expire, so the second write must see it expired, too.
func TestWriteNeverUsesATimeBeforeItsCall(t *testing.T) {
	clock := clockAt(5_000)
	p, _ := testProposerAt(t, clock.now, nil)
	var second chan error
	var checked int64
	first := do(p, func(tx *Tx, _ int) {
		clock.Store(5_007)
		second = do(p, func(tx *Tx, _ int) { checked = tx.Now() })
		for p.queue.empty() {
			time.Sleep(time.Millisecond)
		}
	})
	mustAll(t, first)
	mustAll(t, second)
	if checked != 5_007 {
		t.Errorf("a write that was called at 5007 used the time %d", checked)
	}
}

// TestReadOfSeveralKeysUsesTheTimeOfItsState: a key expires after the transaction began and
// before it counts the keys. The key must not be counted.
func TestReadOfSeveralKeysUsesTheTimeOfItsState(t *testing.T) {
	clock := clockAt(1_000)
	p, r := testProposerAt(t, clock.now, nil)
	mustAll(t, do(p, func(tx *Tx, _ int) { _ = tx.Put([]byte("k"), []byte("v"), 1_100) }))
	tx := &ReadTx{store: r.store, now: r.store.Now()}
	clock.Store(1_200)
	if n, err := tx.Count([][]byte{[]byte("k"), []byte("j")}); n != 0 || err != nil {
		t.Errorf("k lives, 100 ms after it expired (%v)", err)
	}
}

func TestPauseWaitsForEntriesInFlight(t *testing.T) {
	p, r := testProposer(t, nil)
	flying := r.fly(p, put("a", "1"))
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Millisecond)
	defer cancel()
	if err := p.Pause(ctx); err == nil {
		t.Fatal("pause returned with an entry in flight")
	}
	r.release(nil)
	must(t, p.Pause(context.Background()))
	waiting := do(p, put("b", "1"))
	queued(t, p, 1)
	mustAll(t, flying)
	if r.count() != 1 {
		t.Error("an entry was proposed during a pause")
	}
	p.Resume()
	mustAll(t, waiting)
}

func TestShutdownAnswersEverybody(t *testing.T) {
	clustertest.NoLeaks(t)
	p, r := testProposer(t, nil)
	flying := r.fly(p, put("a", "1"))
	waiting := do(p, put("b", "1"))
	queued(t, p, 2)
	p.Shutdown(20 * time.Millisecond) // raft never answers
	if err := <-flying; !errors.Is(err, ErrUnknown) {
		t.Errorf("in flight: %v, want ErrUnknown", err)
	}
	if err := <-waiting; !Definite(err) {
		t.Errorf("queued: %v, want a definite error", err)
	}
	if err := <-do(p, put("c", "1")); !Definite(err) {
		t.Errorf("new: %v, want a definite error", err)
	}
}

// TestRandomEnds mixes deadlines, cancellations, refusals and changes of term. A write that
// succeeded must be in the store, and one that was definitely refused must not.
func TestRandomEnds(t *testing.T) {
	clustertest.NoLeaks(t)
	seed := seedtest.New(t)
	p, r := testProposer(t, func(o *Options) { o.Timeout = 20 * time.Millisecond })
	ctx, stop := context.WithCancel(t.Context())
	var chaos, clients sync.WaitGroup
	chaos.Go(func() {
		rng := rand.New(rand.NewPCG(seed, 1))
		for term := uint64(2); wait.For(ctx, time.Duration(rng.IntN(5))*time.Millisecond); {
			switch rng.IntN(5) {
			case 0:
				r.setHold(true)
			case 1:
				r.release(nil)
			case 2: // the term ends with entries in flight
				r.release(raft.ErrLeadershipLost)
				r.setRefuse(raft.ErrNotLeader)
				p.SetTerm(0)
				r.setTerm(term)
				r.setRefuse(nil)
				p.SetTerm(term)
				term++
			}
		}
		r.release(nil)
	})
	var told sync.Map // the outcome of each write, by its key
	var applied, definite, unknown atomic.Int64
	outcomes := func() bool { return applied.Load() > 0 && definite.Load() > 0 && unknown.Load() > 0 }
	deadline := time.Now().Add(30 * time.Second) // a slow machine may take long until each outcome has occurred
	for c := range 8 {
		clients.Go(func() {
			rng := rand.New(rand.NewPCG(seed, uint64(c)+2))
			for i := 0; i < 300 || (!outcomes() && time.Now().Before(deadline)); i++ {
				ctx, cancel := context.WithTimeout(t.Context(), time.Duration(rng.IntN(30))*time.Millisecond)
				n := 1 + rng.IntN(3)
				key := func(j int) string { return fmt.Sprintf("%d-%d-%d", c, i, j) }
				var returned atomic.Bool
				errs := p.Propose(ctx, n, int64(n*10), func(tx *Tx, j int) {
					if returned.Load() {
						t.Error("evaluated after Propose had returned")
					}
					_ = tx.Put([]byte(key(j)), []byte("x"), 0)
				})
				returned.Store(true)
				cancel()
				if errs == nil {
					errs = make([]error, n)
				}
				for j, err := range errs {
					told.Store(key(j), &err)
					switch {
					case err == nil:
						applied.Add(1)
					case Definite(err):
						definite.Add(1)
					default:
						unknown.Add(1)
					}
				}
			}
		})
	}
	clients.Wait()
	stop()
	chaos.Wait()
	must(t, p.Pause(t.Context()))
	for key, outcome := range told.Range {
		err := *outcome.(*error)
		if _, there := r.get(key.(string)); there != (err == nil) && (err == nil || Definite(err)) {
			t.Errorf("the outcome of %s was %v; it is there: %v", key, err, there)
		}
	}
	t.Logf("%d applied, %d definitely not, %d unknown", applied.Load(), definite.Load(), unknown.Load())
	if !outcomes() {
		t.Error("not every outcome occurred")
	}
}

func BenchmarkPropose(b *testing.B) {
	p, _ := testProposer(b, nil)
	value := string(make([]byte, 256))
	b.ReportAllocs()
	b.SetBytes(256)
	var id atomic.Int64
	b.RunParallel(func(pb *testing.PB) {
		eval := put(fmt.Sprint("key", id.Add(1)), value)
		for pb.Next() {
			if errs := p.Propose(b.Context(), 1, 300, eval); errs != nil {
				b.Fatal(errs)
			}
		}
	})
}

// TestNewTermWaitsForTheEntriesOfTheOld: an entry was proposed in the old term. raft may still
// store it after the barrier of the new term.
func TestNewTermWaitsForTheEntriesOfTheOld(t *testing.T) {
	p, r := testProposer(t, tinyEntries)
	first := r.fly(p, put("k", "1"))
	p.SetTerm(0)
	p.SetTerm(1)
	seen, evaluated := "", make(chan struct{})
	second := doSized(p, 1, 100, func(tx *Tx, _ int) {
		seen = value(tx, "k")
		close(evaluated)
	})
	queued(t, p, 2)
	p.NoteStored()
	select {
	case <-evaluated:
	case <-time.After(50 * time.Millisecond):
	}
	r.release(nil)
	if mustAll(t, first, second); seen != "1" {
		t.Errorf("beside an entry that sets k to 1 the new term saw %q", seen)
	}
}
