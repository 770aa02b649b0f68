package engine

import (
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
	"github.com/raftcask/raftcask/internal/sys/vfs"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

const aDay = 24 * time.Hour

// withoutLinks refuses hard links, as FAT and many file servers do.
func withoutLinks(fs vfs.FS) vfs.FS {
	return simdisk.NewFaulty(fs, func(op simdisk.Op) *simdisk.Fault {
		if op.Kind == simdisk.OpLink {
			return &simdisk.Fault{Err: syscall.EPERM}
		}
		return nil
	})
}

// backUpAt backs the store "db" up into "backup", some time from now.
func backUpAt(t *testing.T, fs vfs.FS, after, keep time.Duration) (BackupReport, error) {
	t.Helper()
	options := tinyOptions(fs)
	options.BackupKeep, options.Now = keep, func() time.Time { return time.Now().Add(after) }
	view, err := OpenReadOnly("db", options)
	must(t, err)
	report, err := view.Backup(t.Context(), "backup")
	must(t, view.Close())
	return report, err
}

// generationsIn returns the directories of the generations in "backup", or that of a single backup.
func generationsIn(t *testing.T, fs vfs.FS) (dirs []string) {
	t.Helper()
	history, err := ReadBackups("backup", tinyOptions(fs))
	must(t, err)
	if history == nil {
		return []string{"backup"}
	}
	for _, g := range history.Generations {
		dirs = append(dirs, filepath.Join("backup", g.Name()))
	}
	return dirs
}

// statesIn verifies "backup", and returns the contents of each generation.
func statesIn(t *testing.T, fs vfs.FS) (states []map[string]string) {
	t.Helper()
	if report, err := Verify(t.Context(), "backup", tinyOptions(fs)); err != nil || len(report.Damage) > 0 {
		t.Fatalf("the backup: %+v, %v", report, err)
	}
	for _, dir := range generationsIn(t, fs) {
		view, err := OpenReadOnly(dir, tinyOptions(fs))
		must(t, err)
		states = append(states, contents(t, view))
		must(t, view.Close())
	}
	return states
}

func firstSegment(t *testing.T, fs vfs.FS, dir string) string {
	t.Helper()
	m, err := disk.ReadManifest(fs, dir)
	must(t, err)
	return disk.SegmentName(dir, m.Segments[0].ID)
}

// makeSingle gives "backup", which has one generation, the form that it had up to release 0.12.
func makeSingle(t *testing.T, fs vfs.FS) {
	t.Helper()
	must(t, errors.Join(fs.Rename(generationsIn(t, fs)[0], "single"), vfs.RemoveAll(fs, "backup"), fs.Rename("single", "backup"), fs.SyncDir(".")))
}

func TestNextBackupDoesNotEraseTheOnlyCopy(t *testing.T) {
	for _, fs := range []vfs.FS{simdisk.NewMem(), withoutLinks(simdisk.NewMem())} {
		s := mustOpen(t, tinyOptions(fs))
		var want []map[string]string
		for _, change := range []func() error{
			func() error { return s.Put([]byte("order"), []byte("paid")) },
			func() error { return s.Put([]byte("more"), []byte("in the same segment")) },
			func() error { return nil },
			func() error { return errors.Join(s.Delete([]byte("order")), s.Merge(t.Context())) },
		} {
			must(t, change())
			_, err := s.Backup(t.Context(), "backup")
			must(t, err)
			want = append(want, contents(t, s))
		}
		if got := statesIn(t, fs); !slices.EqualFunc(got, want, maps.Equal) {
			t.Errorf("the generations have %v, want %v", got, want)
		}
		if _, err := Open("backup", tinyOptions(fs)); !errors.Is(err, ErrNotEmpty) {
			t.Errorf("the directory opens as a store: %v", err)
		}
	}
}

func TestGenerationsShareTheActiveSegment(t *testing.T) {
	mem := simdisk.NewMem()
	options := tinyOptions(mem)
	options.SegmentBytes = 4 << 20
	s := mustOpen(t, options)
	must(t, s.Put([]byte("k"), make([]byte, 100<<10)))
	for round := range 4 {
		if round > 1 {
			must(t, s.Put([]byte("counter"), fmt.Append(nil, round)))
		}
		before := mem.Used()
		report, err := s.Backup(t.Context(), "backup")
		must(t, err)
		if added := mem.Used() - before; round > 0 && (added > report.Bytes/20 || report.SharedBytes != report.Bytes-report.CopiedBytes) {
			t.Errorf("run %d adds %d bytes: %+v", round, added, report)
		}
	}
}

func TestBackupsAreKeptForAWeekOrAsTheDirectoryRemembers(t *testing.T) {
	fs, _ := smallStore(t)
	for _, c := range []struct {
		day, keep int
		want      int
	}{
		{0, 0, 1}, {1, 0, 2}, {7, 0, 3},
		{9, 0, 3},    // that of day 1 has the start of the week
		{10, 100, 4}, // none is too old
		{50, 0, 5},
		{400, 0, 2}, // the one before the new one stays, however old it is
	} {
		_, err := backUpAt(t, fs, time.Duration(c.day)*aDay, time.Duration(c.keep)*aDay)
		must(t, err)
		if got := len(statesIn(t, fs)); got != c.want {
			t.Fatalf("on day %d there are %d generations, want %d", c.day, got, c.want)
		}
	}
}

func TestFailedBackupPrunesNothing(t *testing.T) {
	fs, _ := smallStore(t)
	for range 3 {
		_, err := backUpAt(t, fs, 0, 0)
		must(t, err)
	}
	full := simdisk.NewFaulty(fs, func(op simdisk.Op) *simdisk.Fault {
		if op.Kind == simdisk.OpCreate && strings.HasPrefix(op.Name, filepath.Join("backup", "new")) {
			return &simdisk.Fault{Err: syscall.ENOSPC}
		}
		return nil
	})
	if _, err := backUpAt(t, full, 30*aDay, 0); err == nil || len(statesIn(t, fs)) != 3 {
		t.Errorf("the backup ends with %v, and leaves %v", err, generationsIn(t, fs))
	}
}

func TestPruningKeepsTheLastGoodGeneration(t *testing.T) {
	mem, _ := smallStore(t)
	for range 2 {
		_, err := backUpAt(t, withoutLinks(mem), 0, 0)
		must(t, err)
	}
	flip(t, mem, firstSegment(t, mem, generationsIn(t, mem)[1]), 200)
	d, err := OpenBackupDir("backup", "test", tinyOptions(mem))
	must(t, err)
	if err := d.Prune(t.Context(), time.Now().Add(30*aDay)); !errors.Is(err, ErrCorrupt) || len(generationsIn(t, mem)) != 2 {
		t.Errorf("pruning ends with %v, and leaves %v", err, generationsIn(t, mem))
	}
	must(t, d.Close())
}

func TestDamageDoesNotPassIntoLaterGenerations(t *testing.T) {
	for _, file := range []string{"a segment", disk.ManifestName} {
		fs, want := smallStore(t)
		for round := range 4 {
			if round == 2 {
				name := filepath.Join(generationsIn(t, fs)[1], file)
				if file != disk.ManifestName {
					name = firstSegment(t, fs, filepath.Dir(name))
				}
				flip(t, fs, name, 200)
			}
			_, err := backUpAt(t, fs, 0, 0)
			must(t, err)
		}
		report, err := Verify(t.Context(), "backup", tinyOptions(fs))
		must(t, err)
		var damaged []int
		for _, d := range report.Damage {
			damaged = append(damaged, slices.Index(generationsIn(t, fs), filepath.Dir(d.File)))
		}
		if wantDamaged := map[bool][]int{true: {1}, false: {1, 0}}[file == disk.ManifestName]; !slices.Equal(damaged, wantDamaged) {
			t.Errorf("damage to %s shows in the generations %v, want %v", file, damaged, wantDamaged)
		}
		if got := restored(t, fs); !maps.Equal(got, want) {
			t.Errorf("the newest generation has %v", got)
		}
	}
}

func TestBackupOfAnotherStoreLeavesASingleBackupAlone(t *testing.T) {
	fs, _ := smallStore(t)
	first, err := backUpAt(t, fs, 0, 0)
	must(t, err)
	if _, err := mustOpen(t, tinyOptions(fs)).Backup(t.Context(), filepath.Join("backup", first.Generation)); !errors.Is(err, ErrNotEmpty) {
		t.Errorf("a backup into a generation: %v", err)
	}
	makeSingle(t, fs)
	other, err := Open("other", tinyOptions(fs))
	must(t, err)
	if _, err := other.Backup(t.Context(), "backup"); !errors.Is(err, ErrNotEmpty) || generationsIn(t, fs)[0] != "backup" {
		t.Errorf("the backup ends with %v, and leaves %v", err, generationsIn(t, fs))
	}
	must(t, other.Close())
}

// The process is killed, and the power fails, before each change of a file. The backup adopts a
// single backup, appends to a shared file, or prunes.
func TestInterruptedBackupLeavesAllEarlierGenerations(t *testing.T) {
	if testing.Short() {
		t.Skip("makes and verifies a thousand backups")
	}
	for _, kind := range []string{"single", "single without links", "generations", "pruning"} {
		t.Run(kind, func(t *testing.T) {
			rng, mem := seeded(t), simdisk.NewMem()
			s := mustOpen(t, tinyOptions(mem))
			var states []map[string]string
			grow := func(keys int) {
				for i := range keys {
					must(t, s.Put(fmt.Append(nil, "k", len(states), i), make([]byte, 150)))
				}
				states = append(states, contents(t, s))
			}
			single, after := strings.HasPrefix(kind, "single"), time.Duration(0)
			for len(states) == 0 || !single && len(states) < 2 {
				grow(12)
				_, err := s.Backup(t.Context(), "backup")
				must(t, err)
			}
			if single {
				makeSingle(t, mem)
			}
			needed := slices.Clone(states)
			if kind == "pruning" {
				after, needed = 30*aDay, needed[1:]
			}
			grow(12)
			must(t, s.Close())
			check := func(when string, fs vfs.FS, needed []map[string]string) {
				got := statesIn(t, fs)
				for _, state := range slices.Concat(got, needed) {
					is := func(other map[string]string) bool { return maps.Equal(state, other) }
					if !slices.ContainsFunc(states, is) || !slices.ContainsFunc(got, is) {
						t.Fatalf("%s: the state with %d keys is wrong or missing in %v", when, len(state), generationsIn(t, fs))
					}
				}
			}
			var fs vfs.FS = simdisk.NewFaulty(mem, func(op simdisk.Op) *simdisk.Fault {
				if slices.Contains([]simdisk.OpKind{simdisk.OpOpen, simdisk.OpRead, simdisk.OpSize, simdisk.OpList, simdisk.OpClose}, op.Kind) {
					return nil
				}
				for what, clone := range map[string]*simdisk.Mem{"a power loss": mem.CrashClone(rng), "a kill": mem.KillClone()} {
					when := fmt.Sprintf("after %s before %s of %s", what, op.Kind, op.Name)
					check(when, clone, needed)
					_, err := backUpAt(t, clone, after, 0)
					must(t, err)
					check("the next backup "+when, clone.CrashClone(nil), append(slices.Clip(needed), states[len(states)-1]))
				}
				return nil
			})
			if kind == "single without links" {
				fs = withoutLinks(fs)
			}
			_, err := backUpAt(t, fs, after, 0)
			must(t, err)
			names, err := mem.List("backup")
			must(t, err)
			if len(names) != len(needed)+3 { // the new generation, HISTORY and LOCK
				t.Errorf("the directory has %v", names)
			}
		})
	}
}
