package propose

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/cluster/internal/clustertest"
	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/rig/seedtest"
	"github.com/raftcask/raftcask/internal/rig/vtime"
)

// runIn runs a command in a database.
func runIn(tx command.Tx, db int, format string, a ...any) command.Reply {
	args := bytes.Fields(fmt.Appendf(nil, format, a...))
	spec, _ := command.Find(args[0])
	spec, _ = spec.Sub(args)
	call := command.Call{Spec: spec, Args: args, DB: db}
	return call.Run(tx, nil)
}

// flushModel has the type of each key in three databases, and the keys of one lease.
type flushModel struct {
	types  [3]map[string]string
	lease  string
	leased map[string]bool
}

// change does a random write in tx and in the model.
func (m *flushModel) change(tx *Tx, rng *rand.Rand) {
	db, key := rng.IntN(len(m.types)), fmt.Sprint("k", rng.IntN(12))
	gone := func(key string) {
		if delete(m.types[db], key); db == 0 {
			delete(m.leased, key)
		}
	}
	switch step := rng.IntN(20); {
	case step < 2:
		_ = tx.Flush(keyspace.Scope(db))
		for key := range m.types[db] {
			gone(key)
		}
	case step < 4:
		runIn(tx, db, "DEL %s", key)
		gone(key)
	case step < 8 && m.types[db][key] != "string": // a hash with nodes
		runIn(tx, db, "HSET %s a %[2]s b %[2]s c %[2]s", key, strings.Repeat("v", 3000))
		m.types[db][key] = "hash"
	case step < 12 && db == 0:
		runIn(tx, db, "SET %s v LEASE %s", key, m.lease)
		m.types[db][key], m.leased[key] = "string", true
	default:
		runIn(tx, db, "SET %s v%s", key, []string{"", " EX 1000000"}[rng.IntN(2)])
		m.types[db][key] = "string"
	}
}

// check compares the reads of tx with the model. Reading a stale key in a write removes it, so
// check reads only one key by its name.
func (m *flushModel) check(t *testing.T, tx command.Tx, rng *rand.Rand) {
	names := func(r command.Reply) (keys []string) {
		for key := range r.All() {
			if key.Kind() == command.KindArray {
				key = key.Elems()[0]
			}
			keys = append(keys, string(key.Bytes()))
		}
		slices.Sort(keys)
		return slices.Compact(keys)
	}
	for db, types := range m.types {
		want := slices.Sorted(maps.Keys(types))
		for what, got := range map[string][]string{
			"KEYS":  names(runIn(tx, db, "KEYS *")),
			"SCAN":  names(runIn(tx, db, "SCAN 0 COUNT 100000").Elems()[1]),
			"RANGE": names(runIn(tx, db, "RANGE k").Elems()[2]),
		} {
			if !slices.Equal(got, want) {
				t.Errorf("%T: %s in database %d shows %q, want %q", tx, what, db, got, want)
			}
		}
		if got := runIn(tx, db, "DBSIZE").Int(); got != int64(len(want)) {
			t.Errorf("%T: DBSIZE of database %d is %d, want %d", tx, db, got, len(want))
		}
		if got := string(runIn(tx, db, "RANDOMKEY").Bytes()); (got != "" || len(want) > 0) && types[got] == "" {
			t.Errorf("%T: RANDOMKEY in database %d gives %q, want one of %q", tx, db, got, want)
		}
		key := fmt.Sprint("k", rng.IntN(12))
		if got := runIn(tx, db, "MGET %s", key).Elems()[0].Bytes(); (got != nil) != (types[key] == "string") {
			t.Errorf("%T: MGET %s in database %d shows %q, and the type is %q", tx, key, db, got, types[key])
		}
		if types[key] == "string" {
			continue
		}
		if got := runIn(tx, db, "HLEN %s", key).Int(); (got == 3) != (types[key] == "hash") {
			t.Errorf("%T: HLEN %s in database %d shows %d, and the type is %q", tx, key, db, got, types[key])
		}
	}
}

// TestFlushedDatabaseBehavesLikeAnEmptyOne compares three databases with maps, while flushes are
// pending, applied and half swept. Some of the writes are long commands.
func TestFlushedDatabaseBehavesLikeAnEmptyOne(t *testing.T) {
	seed := seedtest.New(t)
	rng := rand.New(rand.NewPCG(seed, 0))
	p, r := testProposerAt(t, nil, func(o *Options) { o.EntryBytes = 1 }) // so that two entries are in flight
	must(t, <-do(p, put(string(keyspace.Level), "2")))
	l := leaseLeader{t, p, r}
	m := flushModel{types: [3]map[string]string{{}, {}, {}}, lease: l.grant(1e9), leased: map[string]bool{}}
	evaluated := make(chan struct{})
	change := func(tx *Tx, _ int) {
		for range 1 + rng.IntN(4) {
			m.change(tx, rng)
		}
		m.check(t, tx, rng)
	}
	write := func(tx *Tx, _ int) {
		change(tx, 0)
		evaluated <- struct{}{}
	}
	var pass stalePass
	for i := 0; i < 150 && !t.Failed(); i++ {
		r.setHold(true)
		first := do(p, write)
		<-evaluated
		p.NoteStored()
		second := do(p, write)
		for waits := true; waits; { // the first entry may be submitted after NoteStored
			select {
			case <-evaluated:
				waits = false
			case <-r.arrived:
				p.NoteStored()
			}
		}
		r.release(nil)
		mustAll(t, first, second)
		if i%2 == 0 {
			mustAll(t, doLong(p, 1, change))
		}
		read := NewReadTx(r.store)
		m.check(t, read, rng)
		if got := runIn(read, 0, "LEASE INFO %s", m.lease).Elems()[7].Int(); got != int64(len(m.leased)) {
			t.Errorf("the lease has %d keys, want %d", got, len(m.leased))
		}
		if read.SawExpired() {
			t.Error("a read of a flushed key needs the proposer")
		}
		if rng.IntN(10) == 0 {
			pass.step(t.Context(), p)
		}
	}
	for p.markers() != (keyspace.Flushes{}) {
		pass.step(t.Context(), p)
	}
	m.check(t, NewReadTx(r.store), rng)
	if stale := r.store.KeyCounts().Stale; stale != 0 {
		t.Errorf("%d stale keys have outlasted their markers", stale)
	}
	if problems, err := r.store.CheckCollections(); err != nil || len(problems) > 0 {
		t.Errorf("the collections: %v %v", problems, err)
	}
	if got := l.ask("LEASE REVOKE %s", m.lease).Int(); got != int64(len(m.leased)) {
		t.Errorf("the lease has taken %d keys with it, want %d", got, len(m.leased))
	}
}

// fill writes more keys into a database than a walk may pass over.
func fill(t *testing.T, p *Proposer, db, keys int) {
	must(t, <-do(p, func(tx *Tx, _ int) {
		for i := range keys {
			_ = tx.Put(keyspace.InDatabase(db, fmt.Append(nil, "k", i)), nil, 0)
		}
	}))
}

func TestFlushOfALargeDatabaseIsOneSmallEntry(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		p, r := testProposerAt(t, nil, nil)
		must(t, <-do(p, put(string(keyspace.Level), "2")))
		fill(t, p, 0, 1)
		fill(t, p, 1, mostSkipped+1)
		wantOnlyNew := func(tx command.Tx) {
			if got := runIn(tx, 1, "RANGE k"); got.IsErr() || len(got.Elems()[2].Elems()) != 1 {
				t.Errorf("%T: RANGE after FLUSHDB: %.200v", tx, got)
			}
		}
		must(t, <-do(p, func(tx *Tx, _ int) {
			if got := runIn(tx, 1, "FLUSHDB"); got.IsErr() || tx.entry.bytes() > 100 {
				t.Errorf("FLUSHDB answers %v, and writes %d bytes", got, tx.entry.bytes())
			}
			runIn(tx, 1, "SET k9999 new")
			wantOnlyNew(tx)
		}))
		wantOnlyNew(NewReadTx(r.store))
		if _, found := r.get("k0"); !found {
			t.Error("the other database has lost its key")
		}
	})
}

// A flush makes keys stale that the sweep has passed already. Its marker must stay for a new pass.
func TestFlushDuringTheSweepBringsNoKeyBack(t *testing.T) {
	p, r := testProposerAt(t, nil, nil)
	must(t, <-do(p, put(string(keyspace.Level), "2")))
	var pass stalePass
	for range 2 {
		fill(t, p, 1, 3*staleStep)
		must(t, <-do(p, func(tx *Tx, _ int) { _ = tx.Flush(1) }))
		pass.step(t.Context(), p)
	}
	for p.markers() != (keyspace.Flushes{}) {
		pass.step(t.Context(), p)
	}
	if left := r.store.Len() - 1; left != 0 {
		t.Errorf("the marker is gone, and %d keys would come back after a restart", left)
	}
}

func TestCopyFromTheMiddleOfTheSweepHasNoFlushedKey(t *testing.T) {
	dir := t.TempDir()
	open := func(name string) *engine.Store {
		store, err := engine.Open(filepath.Join(dir, name), &engine.Options{Replicated: true, Ordered: true, Logger: clustertest.Quiet()})
		must(t, err)
		t.Cleanup(func() { _ = store.Close() })
		return store
	}
	lead := func(store *engine.Store) *Proposer {
		r := newFakeRaft(t, nil)
		r.store = store
		r.index, _ = store.Applied()
		return startProposer(t, r, nil)
	}
	source := open("source")
	p := lead(source)
	must(t, <-do(p, put(string(keyspace.Level), "2")))
	fill(t, p, 0, 1)
	fill(t, p, 1, 3*staleStep)
	must(t, <-do(p, func(tx *Tx, _ int) { runIn(tx, 1, "HSET h a %[1]s b %[1]s", strings.Repeat("v", 3000)) }))
	must(t, <-do(p, func(tx *Tx, _ int) { _ = tx.Flush(1) }))
	must(t, <-do(p, func(tx *Tx, _ int) { runIn(tx, 1, "SET k7 new") }))
	new(stalePass).step(t.Context(), p)
	if stale := source.KeyCounts().Stale; stale == 0 || stale >= 3*staleStep {
		t.Fatalf("%d stale keys are not the middle of the sweep", stale)
	}

	_, err := source.Backup(t.Context(), filepath.Join(dir, "backup"))
	must(t, err)
	_, err = engine.Restore(t.Context(), filepath.Join(dir, "backup"), filepath.Join(dir, "restored"), nil)
	must(t, err)
	checkpoint, err := source.Checkpoint()
	must(t, err)
	defer checkpoint.Release()
	stream, _, err := checkpoint.Stream()
	must(t, err)
	follower := open("follower")
	received, err := follower.Receive(stream, func([]byte) error { return nil })
	must(t, err)
	must(t, follower.Adopt(received, engine.CheckpointInfo{Name: "snapshot", Index: checkpoint.Index(), Term: checkpoint.Term()}))

	for name, store := range map[string]*engine.Store{"snapshot": follower, "backup": open("restored")} {
		check := func(when string) {
			tx := NewReadTx(store)
			if got := fmt.Sprint(runIn(tx, 1, "KEYS *"), runIn(tx, 1, "DBSIZE"), runIn(tx, 0, "DBSIZE")); got != `1) "k7" (integer) 1 (integer) 1` {
				t.Errorf("the %s has %.200s %s its own sweep", name, got, when)
			}
		}
		check("before")
		next := lead(store)
		for pass := (stalePass{}); next.markers() != (keyspace.Flushes{}); {
			pass.step(t.Context(), next)
		}
		collectAll(t, next, store)
		if check("after"); store.Len() != 3 { // with the level
			t.Errorf("the %s keeps %d records", name, store.Len())
		}
	}
}

func TestFlushAllEndsLeasesAndSparesTheKeysOfEtcd(t *testing.T) {
	p, r := testProposerAt(t, nil, nil)
	must(t, <-do(p, put(string(keyspace.Level), "2")))
	l, other := leaseLeader{t, p, r}, keyspace.Timer([]byte("12345678"))
	id := l.holdLock(60_000)
	must(t, <-do(p, func(tx *Tx, _ int) {
		_ = tx.Put(other, nil, tx.Now()+60_000)
		_ = tx.Put(keyspace.EtcdState, nil, 0)
		runIn(tx, 3, "SET k v")
		runIn(tx, 0, "FLUSHALL")
	}))
	if got := l.ask("EXISTS lock"); got.Int() != 0 || r.store.CountKeys().Visible != 0 {
		t.Errorf("FLUSHALL has left %+v", r.store.CountKeys())
	}
	if got := l.ask("LEASE RENEW %s", id); !strings.HasPrefix(got.Text(), "NOLEASE") {
		t.Errorf("a renewal after the flush: %v", got)
	}
	for pass := (stalePass{}); p.markers() != (keyspace.Flushes{}); {
		pass.step(t.Context(), p)
	}
	l.wantOnly(string(keyspace.EtcdState), string(keyspace.LeaseClock), string(other))
	if it, _ := r.store.Lookup(other); it.ExpireAt == engine.Flushed {
		t.Error("the other timer counts as flushed")
	}
}

func TestTransactionOnAFlushedKeyIsNotAborted(t *testing.T) {
	p, r := newLeveled(t)
	must(t, offer(p, "SET quiet 1; SET read 1; SET written 1; SET deleted 1"))
	must(t, <-do(p, func(tx *Tx, _ int) { _ = tx.Flush(0) }))
	want := map[string]bool{"quiet": true, "read": true, "written": false, "deleted": false}
	watched := map[string][]command.Watched{}
	for key := range want {
		keys := [][]byte{[]byte(key)}
		call := command.WatchCall(keys)
		reply := call.Run(NewReadTx(r.store), nil)
		watched[key], _ = command.ParseWatched(keys, &reply)
	}
	must(t, offer(p, "GET read; SET written 2; SET deleted 2; DEL deleted"))
	for key, runs := range want {
		var reply command.Reply
		call := command.TransactionCall(watched[key], []command.Call{callOf(0, "SET", key, "3")})
		must(t, <-do(p, func(tx *Tx, _ int) { reply = call.Run(tx, nil) }))
		if (reply.Len() == 1) != runs {
			t.Errorf("EXEC after WATCH %s: %v", key, reply)
		}
	}
}
