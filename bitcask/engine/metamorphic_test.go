package engine

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// metaOp is one step of a history that runs in every configuration: time passes, keys change, and
// one key is read.
type metaOp struct {
	wait    time.Duration
	changes []change
	ttl     time.Duration // if not 0, the step is a single put that expires after ttl
	probe   string
}

// sameHash holds pairs of keys with the same hash in their keydir slots.
var sameHash = []string{"c3072794", "c4484338", "c814575", "c4925387", "c3084455", "c5053047", "c2602187", "c5682230"}

func slotHash(key string) uint64 {
	d := xxhash.NewWithSeed(hashSeed)
	_, _ = d.WriteString(key) // never fails
	return d.Sum64() >> 22
}

// metaHistory returns a random history, which depends on the seed alone.
func metaHistory(rng *rand.Rand, n int) []metaOp {
	key := func() string {
		if rng.IntN(4) == 0 {
			return sameHash[rng.IntN(len(sameHash))]
		}
		return fmt.Sprint("k", rng.IntN(30))
	}
	ops := make([]metaOp, n)
	for i := range ops {
		op := metaOp{wait: time.Millisecond, probe: key()}
		one := change{key: key(), value: fmt.Sprint("v", i, strings.Repeat("m", rng.IntN(300)))}
		switch r := rng.IntN(100); {
		case r < 40:
			op.changes = []change{one}
		case r < 52:
			op.changes = []change{{key: one.key, delete: true}}
		case r < 62:
			op.changes = randomChange(rng, i&^1) // only strings, because the probes use Get
		case r < 70:
			op.changes, op.ttl = []change{one}, time.Duration(1+rng.IntN(50))*time.Second
		case r < 75:
			op.wait = time.Duration(rng.IntN(20)) * time.Second
		}
		ops[i] = op
	}
	return ops
}

// metaModel is the map that every result is compared with.
type metaModel struct {
	values  map[string]string
	expires map[string]time.Time
	now     time.Time
}

func (m *metaModel) apply(op metaOp) {
	m.now = m.now.Add(op.wait)
	for _, c := range op.changes {
		switch {
		case c.clear:
			clear(m.values)
			clear(m.expires)
			continue
		case c.delete:
			delete(m.values, c.key)
		default:
			m.values[c.key] = c.value
		}
		delete(m.expires, c.key)
		if op.ttl > 0 {
			m.expires[c.key] = m.now.Add(op.ttl)
		}
	}
	for key, at := range m.expires {
		if !m.now.Before(at) {
			delete(m.values, key)
			delete(m.expires, key)
		}
	}
}

// metaStore is one configuration: its own options, and its own moments to merge, save, adopt,
// sync, reopen and lose power.
type metaStore struct {
	name  string
	opts  Options
	rng   *rand.Rand
	s     *Store
	disk  *simdisk.Mem
	eager int // merges in a thousand steps
	upset int // saves, adoptions and reopenings in a thousand steps
}

// newMetaStore opens store n of a series. Any nine consecutive stores have all combinations of the
// three durabilities and of zero, few or many merges. Segment sizes grow along the series, from the
// smallest allowed to 1 MiB.
func newMetaStore(t *testing.T, rng *rand.Rand, n, of int, now *atomic.Int64) *metaStore {
	m := &metaStore{rng: rand.New(rand.NewPCG(rng.Uint64(), 0)), disk: simdisk.NewMem()}
	size := minSegmentBytes * math.Pow((1<<20)/float64(minSegmentBytes), float64(n)/float64(of-1))
	m.opts = Options{
		Logger: quiet, Now: func() time.Time { return time.UnixMilli(now.Load()) }, SyncInterval: time.Millisecond,
		SegmentBytes: int64(math.Round(size)), Durability: Durability(n % 3), MapWrites: n%2 == 0,
		Merge: MergePolicy{
			Disabled: rng.IntN(2) == 0, BytesPerSecond: 1 << 40,
			FragmentationTrigger: 1 + rng.IntN(100), FragmentationThreshold: 1,
		},
	}
	m.eager, m.upset = []int{0, 3, 50}[n/3%3], []int{0, 5, 25}[rng.IntN(3)]
	m.name = fmt.Sprintf("segments of %d bytes, durability %d, background merges %v, %d‰ merges, %d‰ reopenings",
		m.opts.SegmentBytes, m.opts.Durability, !m.opts.Merge.Disabled, m.eager, m.upset)
	m.open(t)
	return m
}

func (m *metaStore) open(t *testing.T) {
	t.Helper()
	o := m.opts
	o.FS = m.disk
	s, err := Open("db", &o)
	if err != nil {
		t.Fatalf("%s: open: %v", m.name, err)
	}
	m.s = s
}

// upsets does something at random that must not change any result: it merges, saves, adopts,
// reopens or crashes the store, or does nothing.
func (m *metaStore) upsets(t *testing.T, n int) {
	t.Helper()
	var err error
	if r := m.rng.IntN(1000); r < m.eager {
		if r%2 == 0 {
			err = m.s.Merge(context.Background())
		} else {
			err = mergeSome(m.s, m.rng)
		}
	}
	if err == nil && m.rng.IntN(1000) < m.upset {
		switch m.rng.IntN(5) {
		case 0:
			err = saveCheckpoint(m.s, n)
		case 1:
			// If background work deleted an expired key after the copy was made, the store would
			// refuse the copy as too old. So delete all expired keys first. The clock stands still
			// here, so no others expire.
			if err = m.s.sweeper.deleteExpired(context.Background(), 0); err == nil {
				err = adoptCopy(m.s, n)
			}
		case 2: // a kill
			left := m.disk.KillClone()
			err = m.s.Close()
			m.disk = left
			m.open(t)
		case 3: // power loss, after all was synced
			if err = m.s.Sync(); err == nil {
				left := m.disk.CrashClone(m.rng)
				err = m.s.Close()
				m.disk = left
				m.open(t)
			}
		default:
			err = m.s.Close()
			m.open(t)
		}
	}
	if err != nil {
		t.Fatalf("%s: step %d: %v", m.name, n, err)
	}
}

// TestMetamorphic runs one random history on stores with different random options. Each store
// merges, saves, adopts, reopens, is killed and loses power at its own random moments. All stores
// must give the same results as a map. With RAFTCASK_CRASH_CLONES, there are more histories, and
// they are longer.
func TestMetamorphic(t *testing.T) {
	rng := seeded(t)
	for i := 0; i < len(sameHash); i += 2 {
		if slotHash(sameHash[i]) != slotHash(sameHash[i+1]) {
			t.Fatalf("%q have other hashes now: look for new ones", sameHash[i:i+2])
		}
	}
	histories, stores, steps := 2, 12, 400
	if soaking() {
		histories, steps = 20, 2000
	}
	for range histories {
		var now atomic.Int64 // the clock of all stores, in ms since 1970
		now.Store(1_700_000_000_000)
		model := &metaModel{values: map[string]string{}, expires: map[string]time.Time{}, now: time.UnixMilli(now.Load())}
		var all []*metaStore
		for n := range stores {
			all = append(all, newMetaStore(t, rng, n, stores, &now))
		}
		for n, op := range metaHistory(rng, steps) {
			model.apply(op)
			now.Store(model.now.UnixMilli())
			for _, m := range all {
				if err := errors.Join(m.write(op), m.check(op.probe, n%30 == 0 || n == steps-1, model.values)); err != nil {
					t.Fatalf("%s: step %d: %v", m.name, n, err)
				}
				m.upsets(t, n)
			}
		}
		for _, m := range all {
			checkAccounts(t, m.s)
			must(t, m.s.Close())
		}
	}
}

// write applies the changes of a step.
func (m *metaStore) write(op metaOp) error {
	if op.ttl > 0 {
		key, value := []byte(op.changes[0].key), []byte(op.changes[0].value)
		if m.rng.IntN(2) == 0 {
			return m.s.Update(func(tx *Tx) error { return tx.PutWithTTL(key, value, op.ttl) })
		}
		return m.s.PutWithTTL(key, value, op.ttl)
	}
	h := history{acked: map[string]string{}}
	return h.do(m.s, op.changes...)
}

// reader is a store or a transaction.
type reader interface {
	Get(key []byte) ([]byte, error)
	Scan(prefix []byte, fn func(key, value []byte) error) error
}

// check compares one key, or all keys, with the expected contents: directly, or in a transaction.
func (m *metaStore) check(probe string, all bool, want map[string]string) error {
	inTx := func(tx *Tx) error {
		return errors.Join(checkReads(tx, probe, all, want), checkOrder(m.rng, tx, want, 1, func() string { return probe }))
	}
	switch m.rng.IntN(3) {
	case 0:
		return m.s.View(inTx)
	case 1:
		return m.s.Update(inTx)
	}
	return checkReads(m.s, probe, all, want)
}

func checkReads(from reader, probe string, all bool, want map[string]string) error {
	got, err := from.Get([]byte(probe))
	if value, ok := want[probe]; string(got) != value || (err == nil) != ok || err != nil && !errors.Is(err, ErrNotFound) {
		return fmt.Errorf("%s is %q, %w; should be %q", probe, got, err, value)
	}
	if !all {
		return nil
	}
	found := map[string]string{}
	err = from.Scan(nil, func(key, value []byte) error {
		if _, twice := found[string(key)]; twice {
			return fmt.Errorf("key %s came twice", key)
		}
		found[string(key)] = string(value)
		return nil
	})
	if err == nil && !maps.Equal(found, want) {
		err = fmt.Errorf("the store holds\n%.2000q\nshould hold\n%.2000q", found, want)
	}
	return err
}
