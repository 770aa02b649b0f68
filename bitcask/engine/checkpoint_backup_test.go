package engine

import (
	"context"
	"errors"
	"fmt"
	iofs "io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
	"github.com/raftcask/raftcask/internal/sys/vfs"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// restored restores the backup in "backup" and returns its contents. It also checks that the new
// store takes a write and opens again.
func restored(t *testing.T, fs vfs.FS) map[string]string {
	t.Helper()
	must(t, vfs.RemoveAll(fs, "restored"))
	_, err := Restore(t.Context(), "backup", "restored", tinyOptions(fs))
	must(t, err)
	if report, err := Verify(t.Context(), "restored", tinyOptions(fs)); err != nil || len(report.Damage)+report.MissingHints > 0 {
		t.Fatalf("the restored store: %+v, %v", report, err)
	}
	s, err := Open("restored", tinyOptions(fs))
	must(t, err)
	got := contents(t, s)
	must(t, errors.Join(s.Put([]byte("after"), []byte("restore")), s.Merge(t.Context()), s.Close()))
	s, err = Open("restored", tinyOptions(fs))
	must(t, err)
	again := contents(t, s)
	must(t, s.Close())
	delete(again, "after")
	if !maps.Equal(got, again) {
		t.Fatalf("the restored store lost something: %v, was %v", again, got)
	}
	return got
}

// TestIncrementalBackupCopiesOnlyNewSegments counts the bytes that are written.
func TestIncrementalBackupCopiesOnlyNewSegments(t *testing.T) {
	var written int64
	fs := simdisk.NewFaulty(simdisk.NewMem(), func(op simdisk.Op) *simdisk.Fault {
		if op.Kind == simdisk.OpWrite && strings.HasPrefix(op.Name, "backup") {
			written += int64(op.Len)
		}
		return nil
	})
	s := mustOpen(t, tinyOptions(fs))
	h := &history{acked: map[string]string{}}
	for i := range 300 {
		must(t, h.do(s, change{key: fmt.Sprint("k", i), value: strings.Repeat("v", 60)}))
	}
	backup := func() BackupReport {
		t.Helper()
		written = 0
		report, err := s.Backup(t.Context(), "backup")
		must(t, err)
		if written < report.CopiedBytes || written > report.CopiedBytes+16<<10 { // up to 8 KiB for the manifest, which is written twice
			t.Errorf("%+v, and %d bytes written", report, written)
		}
		return report
	}
	full := backup()
	if full.CopiedBytes != full.Bytes || full.CopiedSegments != full.Segments || full.Segments < 10 || full.Index != 300 {
		t.Fatalf("full: %+v", full)
	}
	if same := backup(); same.CopiedSegments != 0 || same.CopiedBytes != 0 || same.Bytes != full.Bytes {
		t.Fatalf("nothing changed: %+v", same)
	}
	must(t, h.do(s, change{key: "new", value: "v"}))
	more := backup()
	if more.CopiedSegments != 1 || more.CopiedBytes > 2048 {
		t.Fatalf("a key more: %+v", more)
	}
	if got := restored(t, fs); !maps.Equal(got, h.acked) {
		t.Fatalf("%d keys were restored of %d", len(got), len(h.acked))
	}
	// The generation has no segments that it does not need.
	names, err := fs.List(filepath.Join("backup", more.Generation))
	must(t, err)
	if len(names) != more.Segments+2 { // MANIFEST, the empty active segment
		t.Fatalf("%d segments, but the directory holds %v", more.Segments, names)
	}
}

// TestIncrementalBackupReplacesADamagedCopy: the next backup copies a segment again if its old copy
// is damaged.
func TestIncrementalBackupReplacesADamagedCopy(t *testing.T) {
	fs, want := smallStore(t)
	s := mustOpen(t, tinyOptions(fs))
	first, err := s.Backup(t.Context(), "backup")
	must(t, err)
	damaged := firstSegment(t, fs, filepath.Join("backup", first.Generation))
	flip(t, fs, damaged, 200)
	if report, err := Verify(t.Context(), "backup", tinyOptions(noWrites(t, fs))); err != nil || len(report.Damage) != 1 || report.Damage[0].File != damaged {
		t.Errorf("verify finds %+v, %v", report, err)
	}
	if _, err := Restore(t.Context(), "backup", "restored", tinyOptions(fs)); !errors.Is(err, ErrCorrupt) || !strings.Contains(err.Error(), damaged) {
		t.Fatalf("restore of a damaged backup: %v", err)
	}
	if _, err := Open("restored", tinyOptions(fs)); !errors.Is(err, ErrCorrupt) {
		t.Fatalf("the half-restored store opens: %v", err)
	}
	report, err := s.Backup(t.Context(), "backup")
	if err != nil || report.CopiedSegments != 1 || report.DamagedSegments != 1 {
		t.Fatalf("%+v, %v", report, err)
	}
	if got := restored(t, fs); !maps.Equal(got, want) {
		t.Fatalf("%v", got)
	}
}

// TestCrashDuringBackupLeavesTheOldOne: power is lost before each file operation of a first backup
// and of later ones. Restore then gives all of the old state or all of the new one. Before the
// first backup is complete, Restore finds no backup.
func TestCrashDuringBackupLeavesTheOldOne(t *testing.T) {
	rng := seeded(t)
	mem := simdisk.NewMem()
	s := mustOpen(t, tinyOptions(mem))
	h := &history{acked: map[string]string{}}
	var old, updated map[string]string // nil: no backup yet
	watching := false
	fs := simdisk.NewFaulty(mem, func(op simdisk.Op) *simdisk.Fault {
		if !watching || op.Kind == simdisk.OpRead || op.Kind == simdisk.OpSize || rng.Int64N(oneIn(3)) != 0 {
			return nil
		}
		watching = false
		defer func() { watching = true }()
		clone := mem.CrashClone(rng)
		_, err := Restore(t.Context(), "backup", "first", tinyOptions(clone))
		if none := errors.Is(err, ErrNoBackup) || errors.Is(err, iofs.ErrNotExist); old != nil || !none {
			if got := restored(t, clone); !maps.Equal(got, old) && !maps.Equal(got, updated) {
				t.Errorf("before %s of %s: restored\n%v\nshould be\n%v\nor\n%v", op.Kind, op.Name, got, old, updated)
			}
		}
		// Whatever the crash left, the next backup is whole.
		if old != nil && rng.IntN(3) > 0 {
			return nil
		}
		for what, clone := range map[string]*simdisk.Mem{"a power loss": mem.CrashClone(rng), "a kill": mem.KillClone()} {
			source := mustOpen(t, tinyOptions(clone))
			_, err := source.Backup(t.Context(), "backup")
			must(t, errors.Join(err, source.Close()))
			if got := restored(t, clone.CrashClone(rng)); !maps.Equal(got, updated) {
				t.Errorf("backup after %s before %s of %s: %v", what, op.Kind, op.Name, got)
			}
		}
		return nil
	})
	for round := range 3 {
		for n := range 30 {
			must(t, h.do(s, randomChange(rng, n)...))
		}
		if round == 2 {
			must(t, s.Merge(t.Context()))
		}
		updated = maps.Clone(h.acked)
		view, err := OpenReadOnly("db", tinyOptions(fs))
		must(t, err)
		watching = true
		_, err = view.Backup(t.Context(), "backup")
		watching = false
		must(t, errors.Join(err, view.Close()))
		old = updated
	}
}

// TestPowerLossAfterAKilledBackupLeavesOne: a backup is killed when its generation is visible, but
// not durable yet. Power is lost before each file operation of the next backup.
func TestPowerLossAfterAKilledBackupLeavesOne(t *testing.T) {
	rng, mem := seeded(t), simdisk.NewMem()
	var killed *simdisk.Mem
	replaced := false
	s := mustOpen(t, tinyOptions(simdisk.NewFaulty(mem, func(op simdisk.Op) *simdisk.Fault {
		if replaced && op.Kind == simdisk.OpSyncDir && op.Name == "backup" {
			killed = mem.KillClone()
		}
		replaced = op.Kind == simdisk.OpRename && strings.HasPrefix(op.To, filepath.Join("backup", "base-"))
		return nil
	})))
	for _, value := range []string{"old", "new"} {
		must(t, s.Put([]byte("k"), []byte(value)))
		must(t, s.Merge(t.Context())) // so that the backups have no segment in common
		_, err := s.Backup(t.Context(), "backup")
		must(t, err)
	}
	next := mustOpen(t, tinyOptions(simdisk.NewFaulty(killed, func(op simdisk.Op) *simdisk.Fault {
		if strings.HasPrefix(op.Name, "backup") {
			if got := restored(t, killed.CrashClone(rng))["k"]; got != "old" && got != "new" {
				t.Errorf("before %s of %s: the backup has %q", op.Kind, op.Name, got)
			}
		}
		return nil
	})))
	_, err := next.Backup(t.Context(), "backup")
	must(t, err)
}

// TestCrashDuringRestoreLeavesNoHalfStore: power is lost before each file operation, and after the
// last.
func TestCrashDuringRestoreLeavesNoHalfStore(t *testing.T) {
	rng := seeded(t)
	mem, want := smallStore(t)
	s := mustOpen(t, tinyOptions(mem))
	_, err := s.Backup(t.Context(), "backup")
	must(t, err)
	must(t, s.Close())
	check := func(when string) error {
		clone := mem.CrashClone(rng)
		view, err := OpenReadOnly("deep/down/restored", tinyOptions(clone))
		if err != nil {
			return err
		}
		wantContents(t, view, want)
		return view.Close()
	}
	fs := simdisk.NewFaulty(mem, func(op simdisk.Op) *simdisk.Fault {
		when := fmt.Sprintf("before %s of %s", op.Kind, op.Name)
		if err := check(when); err != nil && !errors.Is(err, ErrNoStore) {
			t.Errorf("%s: %v", when, err)
		}
		return nil
	})
	_, err = Restore(t.Context(), "backup", "deep/down/restored", tinyOptions(fs))
	must(t, err)
	for range 20 {
		must(t, check("after the restore"))
	}
}

// TestFailedBackupLeavesTheOldOne: each file operation of a backup fails in turn. Afterwards, the
// old backup or the new one can be restored.
func TestFailedBackupLeavesTheOldOne(t *testing.T) {
	mem := simdisk.NewMem()
	s := mustOpen(t, tinyOptions(mem))
	for i := range 30 {
		must(t, s.Put(fmt.Append(nil, "k", i), make([]byte, 150)))
	}
	_, err := s.Backup(t.Context(), "backup")
	must(t, err)
	must(t, s.Put([]byte("new"), make([]byte, 3000)))
	must(t, s.Close())
	for seq := int64(1); ; seq++ {
		mem := mem.KillClone()
		view, err := OpenReadOnly("db", tinyOptions(mem))
		must(t, err)
		faulty := simdisk.NewFaulty(mem, simdisk.FailOnce(seq, simdisk.Fault{Err: errors.New("disk on fire")}))
		view.fs = disk.ReadOnly(faulty)
		_, backupErr := view.Backup(t.Context(), "backup")
		must(t, view.Close())
		got := restored(t, mem)
		if backupErr == nil && len(got) != 31 || backupErr != nil && len(got) != 30 && len(got) != 31 {
			t.Fatalf("operation %d: backup said %v, and holds %d keys", seq, backupErr, len(got))
		}
		if faulty.Ops() < seq {
			break
		}
	}
}

func TestBackupRefusesWhatItMustNotWriteOver(t *testing.T) {
	fs, _ := smallStore(t)
	s := mustOpen(t, tinyOptions(fs))
	other, err := Open("other", tinyOptions(fs))
	must(t, err)
	must(t, other.Put([]byte("a"), []byte("b")))
	_, err = other.Backup(t.Context(), "backup of other")
	must(t, errors.Join(err, other.Close()))
	must(t, fs.MkdirAll("full"))
	must(t, vfs.WriteFileSync(fs, "full/letter.txt", []byte("dear")))
	for _, dst := range []string{"full", "db", "other", "backup of other"} {
		before, err := fs.List(dst)
		must(t, err)
		if _, err := s.Backup(t.Context(), dst); !errors.Is(err, ErrNotEmpty) {
			t.Errorf("a backup over %s: %v", dst, err)
		}
		if after, err := fs.List(dst); err != nil || !slices.Equal(after, before) {
			t.Errorf("%s holds %v now, %v before", dst, after, before)
		}
	}

	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := s.Backup(ctx, "stopped"); !errors.Is(err, context.Canceled) {
		t.Errorf("a backup that was stopped: %v", err)
	}
	for _, c := range []struct {
		src, dst string
		want     error
	}{
		{"backup of other", "full", ErrNotEmpty},
		{"other", "new", ErrNoBackup},
		{"full", "new", ErrNoBackup},
		{"stopped", "new", ErrNoBackup},
	} {
		if _, err := Restore(t.Context(), c.src, c.dst, tinyOptions(fs)); !errors.Is(err, c.want) {
			t.Errorf("restore of %s into %s: %v", c.src, c.dst, err)
		}
	}
}

// TestBackupRefusesABackupThatWasWrittenTo: somebody opened a generation as a store and wrote to it.
// Pruning would delete those writes.
func TestBackupRefusesABackupThatWasWrittenTo(t *testing.T) {
	test := func(t *testing.T, writes int, killed bool) {
		fs, _ := smallStore(t)
		s := mustOpen(t, tinyOptions(fs))
		first, err := s.Backup(t.Context(), "backup")
		must(t, err)
		generation := filepath.Join("backup", first.Generation)
		must(t, s.Put([]byte("k"), []byte("of the source")))
		_, err = s.Backup(t.Context(), "backup")
		must(t, err)
		want := contents(t, s)
		must(t, s.Close())
		b, err := Open(generation, tinyOptions(fs))
		must(t, err)
		for n := range writes {
			must(t, b.Put(fmt.Append(nil, "mine", n), make([]byte, 200)))
		}
		left := fs.KillClone()
		must(t, b.Close())
		if killed {
			fs = left
		}
		options := tinyOptions(fs)
		options.Now = func() time.Time { return time.Now().AddDate(0, 1, 0) }
		if _, err = mustOpen(t, options).Backup(t.Context(), "backup"); errors.Is(err, ErrNotEmpty) != (writes > 0) {
			t.Errorf("the next backup: %v", err)
		}
		if got := restored(t, fs); !maps.Equal(got, want) {
			t.Errorf("the newest generation has %v", got)
		}
		b, err = Open(generation, tinyOptions(fs))
		must(t, err)
		for n := range writes {
			wantValue(t, b, fmt.Sprint("mine", n), string(make([]byte, 200)))
		}
		must(t, b.Close())
	}
	for _, writes := range []int{0, 1, 40} {
		for _, killed := range []bool{false, true} {
			t.Run(fmt.Sprintf("%d writes, killed %t", writes, killed), func(t *testing.T) { test(t, writes, killed) })
		}
	}
}

func TestBackupOfADamagedStoreFailsAndNamesTheSource(t *testing.T) {
	fs, _ := smallStore(t)
	name, at := damageMiddle(t, fs)
	_, err := mustOpen(t, tinyOptions(fs)).Backup(t.Context(), "backup")
	var damage *CorruptError
	if !errors.As(err, &damage) || damage.File != name || damage.Offset != at {
		t.Fatalf("%v, want %s at %d", err, name, at)
	}
}

// TestBackupOfAReplicatedStoreEndsAtTheAppliedIndex: the restored store accepts the entry that
// follows the backup.
func TestBackupOfAReplicatedStoreEndsAtTheAppliedIndex(t *testing.T) {
	fs := simdisk.NewMem()
	s := mustOpen(t, replicatedOptions(fs))
	fillReplicated(t, s, 13, 7)
	report, err := s.Backup(t.Context(), "backup")
	if err != nil || report.Index != 13 {
		t.Fatalf("%+v, %v", report, err)
	}
	_, err = Restore(t.Context(), "backup", "restored", tinyOptions(fs))
	must(t, err)
	s, err = Open("restored", replicatedOptions(fs))
	must(t, err)
	if index, term := s.Applied(); index != 13 || term != 1 || s.Len() != 13 || s.LastIndex() != 0 {
		t.Fatalf("applied %d of term %d, %d keys, the log ends at %d", index, term, s.Len(), s.LastIndex())
	}
	must(t, errors.Join(s.Append([]Entry{dataEntry(14, 3, 3, "next", "entry")}), s.Commit(14), s.Close()))
}

// TestBackupIsNotReplacedByAnotherHistory: somebody restored an older backup and wrote to the
// restored store. Before this was fixed, a backup of that store replaced the newest backup as soon
// as the store had more entries. This deleted the only copy of the writes that were in the newest
// backup, but not in the older one.
func TestBackupIsNotReplacedByAnotherHistory(t *testing.T) {
	fs := simdisk.NewMem()
	add := func(dir, to string) error {
		t.Helper()
		s, err := Open(dir, tinyOptions(fs))
		must(t, err)
		for i := range 10 {
			must(t, s.Put(fmt.Append(nil, to, i), []byte("v")))
		}
		_, err = s.Backup(t.Context(), to)
		return errors.Join(err, s.Close())
	}
	must(t, add("store", "older"))
	must(t, add("store", "backup"))
	_, err := Restore(t.Context(), "older", "copy", tinyOptions(fs))
	must(t, err)
	must(t, add("copy", "elsewhere"))
	if err := add("copy", "backup"); !errors.Is(err, ErrNotEmpty) {
		t.Errorf("the backup of a store that came from an older one: %v", err)
	}
	if got := restored(t, fs); len(got) != 20 {
		t.Errorf("the newest backup has %v", got)
	}
}

// TestBackupIsNotReplacedByAStoreThatWasRolledBack: somebody made a new cluster from an old copy of
// a node's directory. A backup of the new cluster must not replace the newest backup of the old
// one, which has the writes since the copy. The term does not always tell the two clusters apart,
// because it can be the same in both.
func TestBackupIsNotReplacedByAStoreThatWasRolledBack(t *testing.T) {
	fs := simdisk.NewMem()
	add := func(dir string, from, to, term uint64) error {
		t.Helper()
		s, err := Open(dir, replicatedOptions(fs))
		must(t, err)
		for i := from; i <= to; i++ {
			must(t, s.Append([]Entry{dataEntry(i, term, term, fmt.Sprint("k", i), dir)}))
		}
		must(t, s.Commit(to))
		must(t, s.Close())
		view, err := OpenReadOnly(dir, replicatedOptions(fs)) // as the command line does it
		must(t, err)
		_, err = view.Backup(t.Context(), "backup")
		must(t, view.Close())
		return err
	}
	must(t, add("store", 1, 5, 1))
	names, err := fs.List("store")
	must(t, err)
	for _, dir := range []string{"copy 1", "copy 2"} {
		must(t, fs.MkdirAll(dir))
		for _, name := range names {
			data, err := vfs.ReadFile(fs, filepath.Join("store", name))
			must(t, err)
			must(t, vfs.WriteFileSync(fs, filepath.Join(dir, name), data))
		}
	}
	must(t, add("store", 6, 10, 1))
	for term, dir := range map[uint64]string{1: "copy 1", 2: "copy 2"} {
		if err := add(dir, 6, 20, term); !errors.Is(err, ErrNotEmpty) {
			t.Errorf("the backup of a store that was rolled back, and goes on in term %d: %v", term, err)
		}
	}
	must(t, add("store", 11, 12, 3))
}
