package engine

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// flushedStore has flushed 300 keys of database 1, and has written two of them again: one before
// the marker in the same entry, and one later. Database 0 has one key.
func flushedStore(t *testing.T, dir string, beforeFlush func(*Store)) *Store {
	s, err := Open(dir, &Options{Ordered: true})
	must(t, err)
	t.Cleanup(func() { _ = s.Close() })
	var b Batch
	must(t, b.Put(keyspace.Level, []byte("2"), 0))
	must(t, b.Put([]byte("other"), nil, 0))
	for i := range 300 {
		must(t, b.Put(flushedKey(i), []byte("old"), int64(i%2)<<50))
	}
	must(t, s.Write(&b))
	beforeFlush(s)
	b.Reset(0, 0)
	must(t, b.Put(flushedKey(0), []byte("new"), 0))
	must(t, b.Put(keyspace.Scope(1).Marker(), nil, 0))
	must(t, s.Write(&b))
	must(t, s.Put(flushedKey(1), []byte("new")))
	return s
}

func flushedKey(i int) []byte { return keyspace.InDatabase(1, fmt.Append(nil, i)) }

func wantFlushed(t *testing.T, s *Store) {
	t.Helper()
	prefix := keyspace.InDatabase(1, nil)
	for name, each := range map[string]func([]byte, func(key, value []byte) error) error{"Scan": s.Scan, "Range": s.Range} {
		var values string
		must(t, each(prefix, func(_, value []byte) error { values += string(value); return nil }))
		if values != "newnew" {
			t.Errorf("%s shows flushed keys, or lacks new ones: %.30s", name, values)
		}
	}
	if value, err := s.Get(flushedKey(2)); err == nil {
		t.Errorf("Get shows a flushed key: %s", value)
	}
}

func TestFlushedKeysStayGoneAfterAMergeARestartAndASalvage(t *testing.T) {
	dir := t.TempDir()
	s := flushedStore(t, dir, func(*Store) {})
	check := func() {
		t.Helper()
		wantFlushed(t, s)
		if c := s.KeyCounts(); c.Databases[1].Keys != 2 || c.Databases[1].Expiring != 0 || c.Stale != 298 || s.CountKeys().Visible != 3 {
			t.Errorf("the counts include flushed keys: %+v, %+v", c, s.CountKeys())
		}
	}
	check()
	must(t, s.Merge(t.Context()))
	check()
	must(t, s.Close())
	s, err := Open(dir, &Options{Ordered: true})
	must(t, err)
	check()
	must(t, s.Close())

	saved := filepath.Join(t.TempDir(), "saved")
	report, err := Salvage(t.Context(), dir, saved, nil)
	if must(t, err); report.Keys != 3 || !report.Whole() {
		t.Errorf("Salvage reports %+v", report)
	}
	s, err = Open(saved, &Options{Ordered: true})
	must(t, err)
	wantFlushed(t, s)
	must(t, s.Close())
}

// The timers of flushed leases lie between those of etcd's leases, which stay.
func TestWalkShowsNoTimerOfAFlushedLease(t *testing.T) {
	flushed, stays := keyspace.Timer(make([]byte, 16)), keyspace.Timer([]byte("of etcd"))
	s := flushedStore(t, t.TempDir(), func(s *Store) {
		must(t, s.Put(flushed, nil))
		must(t, s.Put(stays, nil))
	})
	must(t, s.Put(keyspace.LeaseScope.Marker(), nil))
	var timers []string
	m, err := s.Walk(nil, func(key []byte, _ Item) Step {
		if keyspace.IsTimer(key) {
			timers = append(timers, string(key))
		}
		return Step{}
	})
	must(t, err)
	m.Close()
	if len(timers) != 1 || timers[0] != string(stays) {
		t.Errorf("the walk shows the timers %q", timers)
	}
}

func TestPinShowsTheKeysOfItsSnapshotAfterAFlush(t *testing.T) {
	var before *Pin
	s := flushedStore(t, t.TempDir(), func(s *Store) { before = s.Pin() })
	defer before.Close()
	after := s.Pin()
	defer after.Close()
	must(t, s.Delete(flushedKey(3)))
	for i := range 5 {
		if value, it, err := before.Read(flushedKey(i), 100); string(value) != "old" || it.ExpireAt == Flushed {
			t.Errorf("the earlier pin shows key %d as %q, %+v, %v", i, value, it, err)
		}
		if it, found := after.Lookup(flushedKey(i)); found && (it.ExpireAt == Flushed) != (i >= 2) {
			t.Errorf("the later pin shows key %d as %+v", i, it)
		}
	}
}

func TestLargeEntryOfDeletesGivesItsMemoryBack(t *testing.T) {
	s, err := Open(t.TempDir(), nil)
	must(t, err)
	defer func() { must(t, s.Close()) }()
	var puts, deletes Batch
	for i := range 50_000 {
		key := fmt.Appendf(nil, "%064d", i)
		must(t, puts.Put(key, nil, 0))
		must(t, deletes.Delete(key))
	}
	must(t, s.Write(&puts))
	full := s.Stats().KeydirBytes
	must(t, s.Write(&deletes))
	if left := s.Stats().KeydirBytes; left > full/4 {
		t.Errorf("the keydir keeps %d of %d bytes without a key", left, full)
	}
}

// BenchmarkCommitOfManyDeletes measures how long one entry that deletes 500,000 keys stops a store.
func BenchmarkCommitOfManyDeletes(b *testing.B) {
	s, err := Open(b.TempDir(), &Options{Ordered: true, Durability: Never})
	must(b, err)
	defer func() { must(b, s.Close()) }()
	for b.Loop() {
		b.StopTimer()
		var puts, deletes Batch
		for i := range 500_000 {
			key := fmt.Appendf(nil, "key:%012d", i)
			must(b, puts.Put(key, nil, 0))
			must(b, deletes.Delete(key))
		}
		must(b, s.Write(&puts))
		b.StartTimer()
		must(b, s.Write(&deletes))
	}
}
