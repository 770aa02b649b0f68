package engine

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// digestReplica makes a log, calls change(entries) to edit it, and returns a replica that has
// applied the edited log. The log has overwrites, deletes, keys that expire at 2,000, and keys that
// have expired by the clock but not by the time in the log.
func digestReplica(t *testing.T, change func(entries []Entry)) (*simdisk.Mem, *Store) {
	t.Helper()
	fs := simdisk.NewMem()
	o := replicatedOptions(fs)
	o.SegmentBytes = 400
	s := mustOpen(t, o)
	var entries []Entry
	for i := uint64(1); i <= 60; i++ {
		var b Batch
		b.Reset(1, int64(i*100)) // the time of the log passes 2,000, when some keys expire
		key := []byte{'a' + byte(i%7)}
		switch i % 10 {
		case 3:
			must(t, b.Put(append(key, "-expires"...), []byte("soon"), 2000))
		case 5:
			must(t, b.Put(append(key, "-lives"...), []byte("for the leader"), 1<<40))
		case 7:
			must(t, b.Delete(key))
		default:
			must(t, b.Put(key, []byte{byte(i)}, 0))
		}
		entries = append(entries, Entry{Index: i, Term: 1, Kind: KindData, Data: b.Detach()})
	}
	change(entries)
	commit(t, s, entries...)
	return fs, s
}

func mustDigest(t *testing.T, s *Store) Digest {
	t.Helper()
	d, err := s.Digest()
	must(t, err)
	return d
}

func TestReplicasOfOneLogHaveOneDigest(t *testing.T) {
	_, plain := digestReplica(t, func([]Entry) {})
	want := mustDigest(t, plain)
	if want.AppliedIndex != 60 || want.AppliedTerm != 1 || want.Keys < 7 || want.Keys > 14 {
		t.Errorf("got %+v", want)
	}
	fs, merged := digestReplica(t, func([]Entry) {})
	merged.opts.Now = func() time.Time { return time.UnixMilli(0) } // this replica's clock is behind
	merged.ForgetBefore(61)
	must(t, merged.Merge(context.Background()))
	if got := mustDigest(t, merged); got != want {
		t.Errorf("after a merge %+v, want %+v", got, want)
	}
	must(t, merged.Close())
	merged = mustOpen(t, replicatedOptions(fs))
	must(t, merged.Commit(merged.LastIndex()))
	if got := mustDigest(t, merged); got != want {
		t.Errorf("merged and reopened %+v, want %+v", got, want)
	}
}

// TestReplicaExpiresByTheTimeOfTheLog: the leader has already said that a key is gone, but a
// replica's own clock may be behind. So the replica uses the time of the log, which never goes
// back.
func TestReplicaExpiresByTheTimeOfTheLog(t *testing.T) {
	o := replicatedOptions(simdisk.NewMem())
	o.Now = func() time.Time { return time.UnixMilli(1) }
	s := mustOpen(t, o)
	for i, now := range []int64{5000, 4000, 3000} {
		var b Batch
		b.Reset(1, now)
		must(t, errors.Join(b.Put([]byte("gone"), []byte("v"), 4500), b.Put([]byte("lives"), []byte("v"), 50_000)))
		must(t, s.Append([]Entry{{Index: uint64(i + 1), Term: 1, Data: b.Detach()}}))
	}
	must(t, s.Commit(3))
	wantNoValue(t, s, "gone")
}

func TestDigestSeesEveryDifference(t *testing.T) {
	put := func(index int, key, value string, expireAt int64) func([]Entry) {
		return func(entries []Entry) {
			var b Batch
			b.Reset(1, int64(index*100))
			if key != "" {
				must(t, b.Put([]byte(key), []byte(value), expireAt))
			}
			entries[index-1].Data = b.Detach()
		}
	}
	names := map[string]string{} // by digest
	for name, change := range map[string]func([]Entry){
		"as it was":                 func([]Entry) {},
		"another value":             put(60, "e", "?", 0),
		"an expiry":                 put(60, "e", "\x3c", 1<<40),
		"one key more":              put(60, "z", "\x3c", 0),
		"a lost write":              put(59, "", "", 0),
		"written by entry 59":       func(e []Entry) { put(60, "", "", 0)(e); put(59, "d", "x", 0)(e) },
		"the same, but of entry 60": func(e []Entry) { put(60, "d", "x", 0)(e); put(59, "", "", 0)(e) },
	} {
		_, s := digestReplica(t, change)
		sum := fmt.Sprint(mustDigest(t, s).Sum)
		if other := names[sum]; other != "" {
			t.Errorf("%s and %s have one digest", name, other)
		}
		names[sum] = name
	}
}
