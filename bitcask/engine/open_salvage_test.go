package engine

import (
	"errors"
	"fmt"
	iofs "io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// salvaged runs Salvage and returns the contents of the new store. Salvage must not write outside
// of it.
func salvaged(t *testing.T, fs *simdisk.Mem) (map[string]string, SalvageReport) {
	t.Helper()
	report, err := Salvage(t.Context(), "db", "saved/new", tinyOptions(noWrites(t, fs, "saved")))
	// The values of randomChange have kinds, but form no trees.
	report.Warnings = slices.DeleteFunc(report.Warnings, func(w string) bool { return strings.Contains(w, "the collection is damaged") })
	must(t, err)
	s, err := Open("saved/new", tinyOptions(fs))
	must(t, err)
	got := contents(t, s)
	must(t, s.Close())
	if report.Keys != len(got) {
		t.Fatalf("the report counts %d keys, there are %d", report.Keys, len(got))
	}
	return got, report
}

// TestSalvageOfASoundStoreCopiesAll: also large values and expiry times.
func TestSalvageOfASoundStoreCopiesAll(t *testing.T) {
	fs, want := smallStore(t)
	s := mustOpen(t, tinyOptions(fs))
	want["large"] = strings.Repeat("v", 3*mib)
	var b Batch
	must(t, errors.Join(b.Put([]byte("large"), []byte(want["large"]), 1<<50), s.Write(&b), s.Close()))
	got, report := salvaged(t, fs)
	if !maps.Equal(got, want) || !report.Whole() {
		t.Fatalf("%d keys were saved, should be %d: %+v", len(got), len(want), report)
	}
	s, err := Open("saved/new", tinyOptions(fs))
	must(t, err)
	if it, _ := s.Lookup([]byte("large")); it.ExpireAt != 1<<50 {
		t.Errorf("large is %+v", it)
	}
	must(t, s.Close())
	if _, err := Salvage(t.Context(), "db", "saved/new", tinyOptions(fs)); !errors.Is(err, ErrNotEmpty) {
		t.Errorf("into a directory with a store: %v", err)
	}
	if _, err := Salvage(t.Context(), "elsewhere", "saved/other", tinyOptions(fs)); !errors.Is(err, ErrNoStore) && !errors.Is(err, iofs.ErrNotExist) {
		t.Errorf("of nothing: %v", err)
	}
}

// TestSalvageOfADamagedMiddle: three records in the middle of a segment are damaged, two values and
// a delete. Salvage saves everything else. It names both lost values, and says for which of them it
// copied an older value. The deleted key stays deleted.
func TestSalvageOfADamagedMiddle(t *testing.T) {
	fs := simdisk.NewMem()
	s := mustOpen(t, tinyOptions(fs))
	want := map[string]string{}
	put := func(key string, n int) {
		want[key] = fmt.Sprint(key, " ", n, strings.Repeat("x", 100))
		must(t, s.Put([]byte(key), []byte(want[key])))
	}
	fill := func(n int) {
		for i := range 40 {
			put(fmt.Sprint("k", i), n)
		}
	}
	fill(1)
	put("victim", 1)
	older := want["victim"]
	put("deleted", 1)
	fill(2)
	damaged := s.appender.active
	var at []int64
	for _, write := range []func(){
		func() { put("victim", 2) },
		func() { must(t, s.Delete([]byte("deleted"))) },
		func() { put("only", 1) },
	} {
		at = append(at, damaged.Size.Load())
		write()
	}
	if s.appender.active != damaged {
		t.Fatal("the test needs all of it in one segment")
	}
	fill(3)
	must(t, s.merges.buildHints(s.ctx))
	must(t, s.Close())
	for _, offset := range at {
		flip(t, fs, damaged.Name, offset+disk.FrameHeaderBytes+disk.BatchHeaderBytes+14)
	}
	want["victim"] = older
	delete(want, "deleted")
	delete(want, "only")
	got, report := salvaged(t, fs)
	if !maps.Equal(got, want) {
		t.Errorf("%d keys were saved, should be %d; victim is %.20q", len(got), len(want), got["victim"])
	}
	var found []int64
	for _, d := range report.Damage {
		if d.File == damaged.Name {
			found = append(found, d.Offset)
		}
	}
	if !slices.Equal(found, at) || len(report.Damage) != len(at) {
		t.Errorf("damage was made at %v, and found is %v", at, report.Damage)
	}
	if len(report.Lost) != 2 || string(report.Lost[0].Key) != "victim" || report.Lost[0].Older == 0 || string(report.Lost[1].Key) != "only" || report.Lost[1].Older != 0 {
		t.Errorf("lost are %+v", report.Lost)
	}
}

// TestSalvageAfterAnyFlippedByte: Salvage saves every key whose record is intact, and no wrong
// value. If something is lost, the report says so.
func TestSalvageAfterAnyFlippedByte(t *testing.T) {
	rng := seeded(t)
	original, want := smallStore(t)
	versions := map[string]bool{} // all values in the segments, live or dead
	must(t, Dump(t.Context(), "db", tinyOptions(original), func(r *DumpRecord) error {
		versions[string(r.Key)+"="+string(r.Value)] = true
		return nil
	}))
	for path, size := range dataFiles(t, original) {
		step := 60 * oneIn(60)
		for at := rng.Int64N(step / 2); at < size; at += 1 + rng.Int64N(step) {
			fs := original.KillClone()
			flip(t, fs, path, at)
			got, report := salvaged(t, fs)
			for key, value := range got {
				if !versions[key+"="+value] {
					t.Fatalf("%s, byte %d: %s has a value it never had", path, at, key)
				}
			}
			if !maps.Equal(got, want) && report.Whole() {
				t.Fatalf("%s, byte %d: %d keys are saved, %d were there, and nothing is said", path, at, len(got), len(want))
			}
			missing := 0
			for key := range want {
				if _, ok := got[key]; !ok {
					missing++
				}
			}
			if missing > 3 { // a batch has at most three records
				t.Fatalf("%s, byte %d: %d keys are lost with one byte", path, at, missing)
			}
		}
	}
}

// TestSalvageWithoutFiles: the manifest, a segment, or the end of one is gone.
func TestSalvageWithoutFiles(t *testing.T) {
	original := simdisk.NewMem()
	s := mustOpen(t, tinyOptions(original))
	for i := range 60 {
		must(t, s.Put(fmt.Append(nil, "k", i), make([]byte, 100)))
	}
	must(t, s.merges.buildHints(s.ctx))
	must(t, s.Close())
	segment := disk.SegmentName("db", 2)
	for what, take := range map[string]func(fs *simdisk.Mem) error{
		"the manifest":         func(fs *simdisk.Mem) error { return fs.Remove(filepath.Join("db", disk.ManifestName)) },
		"a segment":            func(fs *simdisk.Mem) error { return fs.Remove(segment) },
		"the end of a segment": func(fs *simdisk.Mem) error { return truncate(fs, segment, 1000) },
	} {
		fs := original.KillClone()
		must(t, take(fs))
		got, report := salvaged(t, fs)
		if len(got)+len(report.Lost) != 60 || (len(got) == 60) != (what == "the manifest") || report.Whole() {
			t.Errorf("without %s %d keys were saved of 60: %+v", what, len(got), report)
		}
	}
}

// TestSalvageTakesAlongWhatMayHaveBeenAcknowledged: Salvage copies values that are not known to be
// committed, and warns of them. It ignores values that were evaluated in another term, and deletes
// and clears that are not known to be committed.
func TestSalvageTakesAlongWhatMayHaveBeenAcknowledged(t *testing.T) {
	fs := simdisk.NewMem()
	s := mustOpen(t, replicatedOptions(fs))
	var wipe Batch
	wipe.Reset(2, 0)
	wipe.DeleteAll()
	must(t, s.Append([]Entry{dataEntry(1, 1, 1, "a", "good"), dataEntry(2, 1, 1, "d", "kept"), dataEntry(3, 1, 1, "a", "not yet"), dataEntry(4, 2, 1, "b", "void"),
		dataEntry(5, 2, 2, "d", ""), {Index: 6, Term: 2, Data: wipe.Detach()}}))
	must(t, s.Commit(2))
	must(t, s.Close())
	got, report := salvaged(t, fs)
	if report.Last != 6 || report.LastTerm != 2 {
		t.Errorf("the log ends at entry %d of term %d", report.Last, report.LastTerm)
	}
	if !maps.Equal(got, map[string]string{"a": "not yet", "d": "kept"}) || len(report.Damage)+len(report.Lost) > 0 ||
		len(report.Warnings) != 1 || !strings.Contains(report.Warnings[0], "entries after entry 2 (4 in all) may not be committed") {
		t.Fatalf("%v, %+v", got, report)
	}
}

// TestSalvageRebuildsALostHeader: the manifest has most fields of the header too.
func TestSalvageRebuildsALostHeader(t *testing.T) {
	fs := simdisk.NewMem()
	s := mustOpen(t, tinyOptions(fs))
	must(t, s.Put([]byte("a"), []byte("b")))
	must(t, s.Close())
	f, err := fs.Open(disk.SegmentName("db", 1))
	must(t, err)
	_, err = f.WriteAt(make([]byte, 32), 0)
	must(t, err)
	_, err = f.WriteAt(make([]byte, 4), 60)
	must(t, errors.Join(err, f.Close()))
	if got, report := salvaged(t, fs); got["a"] != "b" || report.Whole() {
		t.Fatalf("%v, %+v", got, report)
	}
}

// TestSalvageWithoutAManifestLeavesOutWhatWasTruncated: the file still holds the dropped entries.
func TestSalvageWithoutAManifestLeavesOutWhatWasTruncated(t *testing.T) {
	fs := simdisk.NewMem()
	s := mustOpen(t, replicatedOptions(fs))
	commit(t, s, dataEntry(1, 1, 1, "a", "good"))
	must(t, s.Append([]Entry{dataEntry(2, 1, 1, "b", "dropped"), dataEntry(3, 1, 1, "c", "dropped")}))
	must(t, s.TruncateAfter(1))
	commit(t, s, dataEntry(2, 2, 2, "d", "good"), dataEntry(3, 2, 2, "e", "good"))
	must(t, s.Append([]Entry{dataEntry(4, 2, 2, "f", "says that 3 is committed")}))
	must(t, s.Close())
	must(t, fs.Remove(filepath.Join("db", disk.ManifestName)))
	want := map[string]string{"a": "good", "d": "good", "e": "good", "f": "says that 3 is committed"}
	if got, report := salvaged(t, fs); !maps.Equal(got, want) {
		t.Fatalf("%v, %+v", got, report)
	}
}
