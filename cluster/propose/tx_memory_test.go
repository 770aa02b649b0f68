package propose

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/receipt"
	"github.com/raftcask/raftcask/internal/rig/vtime"
)

// testMemory is the memory of a real store, with a limit that the test sets.
type testMemory struct {
	store               *engine.Store
	limit, measurements atomic.Int64
}

func (m *testMemory) Limit() int64 { return m.limit.Load() }

func (m *testMemory) Used() int64 {
	m.measurements.Add(1)
	bytes, _ := m.store.IndexBytes()
	return bytes
}

func testProposerWithMemory(t *testing.T, limit int64) (*Proposer, *fakeRaft, *testMemory) {
	r := newFakeRaft(t, nil)
	m := &testMemory{store: r.store}
	p := startProposer(t, r, func(o *Options) { o.Memory = m })
	mustAll(t, do(p, put(string(keyspace.Level), "4")))
	m.limit.Store(limit)
	return p, r, m
}

// attemptLines runs commands as one command of a client, such as a script. If that has to wait, it
// returns errAwaitsRoom.
func attemptLines(p *Proposer, text string) error {
	var result AttemptResult
	errs := p.Offer(context.Background(), Proposal{N: 1, Eval: func(tx *Tx, _ int) {
		result = tx.Attempt(func() { lines(text)(tx) })
	}})
	switch {
	case result.HeldBy != 0:
		return heldError(result.HeldBy)
	case result.Slow:
		return <-doLong(p, 1, func(tx *Tx, _ int) { tx.Attempt(func() { lines(text)(tx) }) })
	}
	return errors.Join(errs...)
}

// fillPastTheSecondLimit adds keys, and then sets a limit that is far below them.
func fillPastTheSecondLimit(t *testing.T, p *Proposer, m *testMemory) {
	for i := 0; m.Used() < 2*leastMargin; i++ {
		must(t, offer(p, fmt.Sprintf("SET %d%s v", i, strings.Repeat("k", 20_000))))
	}
	m.limit.Store(1)
}

func TestFullMemoryRefusesOnlyWhatAddsToTheIndex(t *testing.T) {
	job := strings.Repeat("j", 600)
	refused := []string{
		"SET new 1", "MSET a 5 new 1", "SET a 5; INCR new", "SADD set m", "RPUSH jobs " + job + " " + job + " " + job,
		"COPY jobs copy",
	}
	tolerated := []string{
		"EXPIRE b 100", "SET c 4 PX 100000", "PERSIST nothing; SET w 1",
	}
	always := []string{
		"RENAME a longer", "SMOVE pair single a", "XREADGROUP GROUP g c STREAMS s >", "SET x 1; SET y 2; DEL d",
		"SET b " + job, "HSET hash f 22", "LPOP jobs 50", "DEL old", "RENAME e z", "DEL z; SET e 1", "SET new 1; DEL new",
		"XTRIM s MAXLEN 1", "FLUSHDB", "FLUSHALL",
	}
	for _, second := range []bool{false, true} {
		p, _, m := testProposerWithMemory(t, 0)
		pushJobs(t, p, "jobs", 100)
		pushJobs(t, p, "old", 100)
		mustAll(t, do(p, put(string(keyspace.Level), "4")))
		must(t, offer(p, "MSET a 1 b 2 c 3 d 4 e 5; HSET hash f 1; SADD pair a b"+strings.Repeat("; XADD s * f v", 200)))
		create := callOf(0, "XGROUP", "CREATE", "s", "g", "0")
		create.Spec, _ = create.Spec.Sub(create.Args)
		must(t, offerOp(p, t, func(tx *Tx) { create.Run(tx, nil) }))
		want := func(outcome error, texts []string) {
			for _, text := range texts {
				if err := attemptLines(p, text); !errors.Is(err, outcome) {
					t.Errorf("%.30s (at the second limit: %v): %v, want %v", text, second, err, outcome)
				}
			}
		}
		m.limit.Store(m.Used())
		if second {
			m.limit.Store(0)
			fillPastTheSecondLimit(t, p, m)
			want(ErrNoMemory, tolerated)
		}
		want(ErrNoMemory, refused)
		for _, text := range refused {
			if err := <-doLong(p, 1, func(tx *Tx, _ int) { lines(text)(tx) }); !errors.Is(err, ErrNoMemory) {
				t.Errorf("%.30s, as a long command: %v", text, err)
			}
		}
		if got := mustSend(t, p, "GET", "a"); string(got.Bytes()) != "1" {
			t.Errorf("a refused command has changed a key to %v", got)
		}
		if !second {
			want(nil, tolerated)
		}
		want(nil, always)
	}
}

func TestExpiryTimesCannotOutgrowTheSecondLimit(t *testing.T) {
	const limit = 2 << 20
	p, _, m := testProposerWithMemory(t, limit)
	each := func(format string) (rounds int) {
		for ; ; rounds++ {
			var commands []string
			for i := range 50 {
				commands = append(commands, fmt.Sprintf(format, rounds, i, rounds*7919+i))
			}
			if attemptLines(p, strings.Join(commands, ";")) != nil || rounds == 5000 {
				return rounds
			}
		}
	}
	written, expiring := each("SET %x:%x:%x v"), each("EXPIRE %x:%x:%x 1000")
	if used := m.Used(); expiring == 0 || expiring >= written || used > limit*13/10 {
		t.Errorf("%d of %d rounds of keys have got an expiry time, and the index has %d bytes", expiring, written, used)
	}
}

func TestConsumersGetALittleRoomWhateverHasFilledTheMemory(t *testing.T) {
	p, _, m := testProposerWithMemory(t, 0)
	pushJobs(t, p, "jobs", 1000)
	fillPastTheSecondLimit(t, p, m)
	before, taken := m.Used(), 0
	for taken < 1000 && attemptLines(p, fmt.Sprintf("LPOP jobs; SET %d%s v", taken, strings.Repeat("l", 1000))) == nil {
		taken++
	}
	if grown := m.Used() - before; taken == 0 || grown > leastMargin/consumerShare {
		t.Errorf("%d jobs were taken, and their locks have %d bytes", taken, grown)
	}
}

func TestKeysAfterAFlushCannotJumpOverTheLimit(t *testing.T) {
	p, _, _ := testProposerWithMemory(t, 1<<20)
	text := "FLUSHALL"
	for i := range 100 {
		text += fmt.Sprintf("; SET %d%s v", i, strings.Repeat("k", 20_000))
	}
	if err := attemptLines(p, text); !errors.Is(err, ErrNoMemory) {
		t.Errorf("2 MB of keys after FLUSHALL: %v", err)
	}
}

func TestWriteWaitsWhileGarbageCanMakeRoom(t *testing.T) {
	for name, garbage := range map[string]string{"a dead collection": "DEL jobs", "an expired key": "PEXPIRE jobs 1"} {
		vtime.Test(t, func(t *testing.T) {
			p, r, m := testProposerWithMemory(t, 0)
			pushJobs(t, p, "jobs", 2000)
			m.limit.Store(m.Used() * 9 / 10)
			must(t, attemptLines(p, garbage))
			time.Sleep(time.Second)
			if err := attemptLines(p, "SET new 1"); !errors.Is(err, errAwaitsRoom) {
				t.Fatalf("beside %s: %v", name, err)
			}
			must(t, attemptLines(p, "EXISTS jobs"))
			long := beginPaused(p, lines("SET long 1"), nil)
			close(long.resume)
			time.Sleep(time.Second)
			collectAll(t, p, r.store)
			must(t, errors.Join(<-long.result, attemptLines(p, "SET new 1")))
		})
	}
}

func TestTrickleOfGarbageHoldsNoWrite(t *testing.T) {
	for _, garbage := range []string{"DEL few", "PEXPIRE few 1", "PEXPIRE session 1"} {
		vtime.Test(t, func(t *testing.T) {
			p, _, m := testProposerWithMemory(t, 0)
			pushJobs(t, p, "few", 30)
			must(t, offer(p, "SET session 1"))
			fillPastTheSecondLimit(t, p, m)
			m.limit.Store(m.Used() - 200)
			must(t, attemptLines(p, garbage))
			time.Sleep(time.Second)
			if err := attemptLines(p, "SET new 1"); !errors.Is(err, ErrNoMemory) {
				t.Errorf("after %s: %v", garbage, err)
			}
		})
	}
}

func TestManyExpiredKeysHoldAWriteOnlyIfTheyCanMakeRoom(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		p, _, m := testProposerWithMemory(t, 0)
		for i := range 200 {
			must(t, offer(p, fmt.Sprintf("SET session:%d 1 PX 500", i)))
		}
		fillPastTheSecondLimit(t, p, m)
		time.Sleep(time.Second)
		for limit, want := range map[int64]error{m.Used(): errAwaitsRoom, m.Used() / 2: ErrNoMemory} {
			m.limit.Store(limit)
			if err := attemptLines(p, "SET new 1"); !errors.Is(err, want) {
				t.Errorf("with %d of %d bytes: %v, want %v", m.Used(), limit, err, want)
			}
		}
	})
}

func TestGarbageThatStaysDoesNotHoldWritesForEver(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		p, _, m := testProposerWithMemory(t, 0)
		pushJobs(t, p, "jobs", 2000)
		m.limit.Store(m.Used() * 9 / 10)
		must(t, attemptLines(p, "DEL jobs")) // and nobody collects it
		began := time.Now()
		err := attemptLines(p, "SET new 1")
		for errors.Is(err, errAwaitsRoom) && time.Since(began) < time.Minute {
			p.AwaitLong(t.Context(), HeldBy(err))
			err = attemptLines(p, "SET new 1")
		}
		if waited := time.Since(began); !errors.Is(err, ErrNoMemory) || waited < garbageTime || waited > garbageTime+time.Second {
			t.Errorf("after %v: %v", waited, err)
		}
	})
}

func TestLargeCollectionCanBeOverwrittenInFullMemory(t *testing.T) {
	p, _, m := testProposerWithMemory(t, 0)
	for _, key := range []string{"a", "b", "c"} {
		pushJobs(t, p, key, 100)
	}
	m.limit.Store(1)
	for _, text := range []string{"SET a 1", "RENAME a b", "DEL c; SET b 2"} {
		if err := offer(p, text); err != nil {
			t.Errorf("%s: %v", text, err)
		}
	}
}

func TestUnacknowledgedEntriesEndAtTheSecondLimit(t *testing.T) {
	const limit = 1 << 20
	p, _, m := testProposerWithMemory(t, limit)
	must(t, offer(p, "XADD s 1-0 f v"))
	create := callOf(0, "XGROUP", "CREATE", "s", "g", "0")
	create.Spec, _ = create.Spec.Sub(create.Args)
	must(t, offerOp(p, t, func(tx *Tx) { create.Run(tx, nil) }))
	must(t, attemptLines(p, strings.Repeat("XADD s * f v; ", 20_000)+"XLEN s"))
	for i := 0; m.Used() < limit; i++ {
		must(t, attemptLines(p, fmt.Sprintf("SET %d%s v", i, strings.Repeat("k", 5000))))
	}
	var err error
	reads := 0
	for ; err == nil && reads < 10_000; reads++ {
		err = attemptLines(p, fmt.Sprintf("XREADGROUP GROUP g %d%s COUNT 20 STREAMS s >", reads, strings.Repeat("c", 1000)))
	}
	if used := m.Used(); !errors.Is(err, ErrNoMemory) || used < limit*12/10 || used > limit*13/10 {
		t.Errorf("after %d reads, the index has %d bytes: %v", reads, used, err)
	}
	must(t, attemptLines(p, "XACK s g 1-0"))
}

func TestDeletionMakesRoomAtOnce(t *testing.T) {
	p, r, m := testProposerWithMemory(t, 0)
	must(t, offer(p, "MSET a 1 b 2 c 3 d 4"))
	m.limit.Store(m.Used())
	if err := offer(p, "SET e 5"); !errors.Is(err, ErrNoMemory) {
		t.Fatalf("at the limit: %v", err)
	}
	commands := []string{"SET e 5", "DEL a b", "SET e 5"}
	errs := p.Propose(t.Context(), len(commands), 1, func(tx *Tx, i int) { lines(commands[i])(tx) })
	if _, written := r.get("e"); len(errs) == 0 || !errors.Is(errs[0], ErrNoMemory) || !written {
		t.Errorf("in one entry: %v", errs)
	}
}

func TestIndexEndsNearItsLimit(t *testing.T) {
	const limit = 2 << 20
	for _, perEntry := range []int{200, 16_000} {
		p, _, m := testProposerWithMemory(t, limit)
		var errs []error
		for round := 0; errs == nil || errs[0] == nil; round++ {
			errs = p.Propose(t.Context(), perEntry, 1, func(tx *Tx, i int) { put(fmt.Sprintf("%d:%d:%0100d", round, i, 0), "")(tx, i) })
		}
		if used := m.Used(); used < limit || used > limit+limit/overshootShare {
			t.Errorf("with %d keys at a time, the index has %d bytes", perEntry, used)
		}
	}
}

func TestOneLargeCommandCannotJumpOverTheLimit(t *testing.T) {
	p, _, _ := testProposerWithMemory(t, 1<<20)
	many := func(tx *Tx, _ int) {
		for i := range 20_000 {
			put(fmt.Sprintf("%040d", i), "")(tx, i)
		}
	}
	if err := <-do(p, many); !errors.Is(err, ErrNoMemory) {
		t.Errorf("20,000 keys at once: %v", err)
	}
	must(t, offer(p, "SET small 1"))
}

func TestSmallWriteNoticesThatALongCommandHasFilledTheMemory(t *testing.T) {
	p, _, m := testProposerWithMemory(t, 2<<20)
	must(t, offer(p, "SET small 1"))
	for i := 0; m.Used() < m.Limit(); i++ {
		must(t, <-doLong(p, 1, put(fmt.Sprint(i, strings.Repeat("k", 30_000)), "")))
	}
	if err := offer(p, "SET new 1"); !errors.Is(err, ErrNoMemory) {
		t.Errorf("a new key in a full memory: %v", err)
	}
}

func TestIndexIsSeldomMeasuredFarFromItsLimit(t *testing.T) {
	p, _, m := testProposerWithMemory(t, 1<<30)
	for i := range 200 {
		mustAll(t, do(p, put(fmt.Sprint(i%50), "")))
	}
	if n := m.measurements.Load(); n != 1 {
		t.Errorf("%d measurements for 200 small entries", n)
	}
}

func TestReceiptsCannotFillTheMemory(t *testing.T) {
	p, _, _ := testProposerWithMemory(t, 1)
	use := func(slot int) (err error) {
		key := keyspace.ClientReceipt("user", fmt.Append(nil, slot))
		mustAll(t, do(p, func(tx *Tx, _ int) {
			if _, _, err = tx.Receipt(receipt.Ticket{Key: key, Number: 1}); err == nil {
				tx.PutReceipt(key, receipt.Receipt{Number: 1})
			}
		}))
		return err
	}
	for slot := range minSlots {
		must(t, use(slot))
	}
	if err := use(minSlots); !errors.Is(err, receipt.ErrBudget) {
		t.Errorf("a further slot: %v", err)
	}
	must(t, use(0))
}
