package propose

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/raftcask/raftcask/bitcask"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/receipt"
)

// testMemory is the memory of a real store, with a limit that the test sets.
type testMemory struct {
	store               *bitcask.Store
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

func TestFullMemoryRefusesOnlyWhatAddsToTheIndex(t *testing.T) {
	p, _, m := testProposerWithMemory(t, 0)
	pushJobs(t, p, "jobs", 100)
	pushJobs(t, p, "old", 100)
	must(t, offer(p, "MSET a 1 b 2 c 3; HSET hash f 1"))
	m.limit.Store(1)
	job := strings.Repeat("j", 600)
	for _, text := range []string{
		"SET new 1", "MSET a 5 new 1", "SET a 5; INCR new", "SADD set m", "RPUSH jobs " + job + " " + job + " " + job,
		"COPY jobs copy", "RENAME a longer", "DEL a; MSET x 1 y 2", "SET new 1; DEL new; SET new 2",
	} {
		if err := offer(p, text); !errors.Is(err, ErrNoMemory) {
			t.Errorf("%.30s: %v", text, err)
		}
		if err := <-doLong(p, 1, func(tx *Tx, _ int) { lines(text)(tx) }); !errors.Is(err, ErrNoMemory) {
			t.Errorf("%.30s, as a long command: %v", text, err)
		}
	}
	if got := mustSend(t, p, "GET", "a"); string(got.Bytes()) != "1" {
		t.Errorf("a refused command has changed a key to %v", got)
	}
	for _, text := range []string{
		"SET a " + job, "INCR b", "EXPIRE b 100", "SET c 4 PX 100000", "HSET hash f 22", "LPOP jobs 50", "DEL old",
		"RENAME a z", "DEL z; SET a 1", "SET new 1; DEL new", "FLUSHALL",
	} {
		if err := offer(p, text); err != nil {
			t.Errorf("%.30s: %v", text, err)
		}
	}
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

func TestNewConsumersCannotFillTheMemory(t *testing.T) {
	p, _, m := testProposerWithMemory(t, 0)
	must(t, offer(p, "XADD s * f v"+strings.Repeat("; XADD s * f v", 200)))
	create := callOf(0, "XGROUP", "CREATE", "s", "g", "0")
	create.Spec, _ = create.Spec.Sub(create.Args)
	must(t, offerOp(p, t, func(tx *Tx) { create.Run(tx, nil) }))
	m.limit.Store(1)
	join := func(from int) error {
		var reads []string
		for i := range 500 {
			reads = append(reads, fmt.Sprintf("XREADGROUP GROUP g c%d STREAMS s 0", from+i))
		}
		return offer(p, strings.Join(reads, ";"))
	}
	must(t, join(0))
	must(t, join(500))
	if err := join(1000); !errors.Is(err, ErrNoMemory) {
		t.Errorf("more than 1,000 consumers: %v", err)
	}
	if err := offer(p, "XREADGROUP GROUP g c0 STREAMS s >"); err != nil {
		t.Errorf("a known consumer: %v", err)
	}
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
