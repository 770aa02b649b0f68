package simdisk

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/raftcask/raftcask/internal/sys/vfs"
)

const crashes = 300 // an outcome of probability 1/8 is missing once in 10^17 runs

// outcomes simulates many power losses of m. It examines each resulting file system with the
// function look, and returns the set of the results.
func outcomes(t *testing.T, m *Mem, look func(*Mem) string) map[string]bool {
	t.Helper()
	rng := seeded(t)
	found := make(map[string]bool)
	for range crashes {
		found[look(m.CrashClone(rng))] = true
	}
	return found
}

func wantOutcomes(t *testing.T, got map[string]bool, want ...string) {
	t.Helper()
	for _, w := range want {
		if !got[w] {
			t.Errorf("never found %q", w)
		}
		delete(got, w)
	}
	for g := range got {
		t.Errorf("impossible: %q", g)
	}
}

// tree describes all files as name=contents.
func tree(m *Mem) string {
	var parts []string
	var walk func(dir string)
	walk = func(dir string) {
		names, _ := m.List(dir)
		for _, name := range names {
			path := strings.TrimPrefix(dir+"/"+name, "/")
			data, err := vfs.ReadFile(m, path)
			if err != nil {
				parts = append(parts, path+"/")
				walk(path)
				continue
			}
			parts = append(parts, path+"="+string(data))
		}
	}
	walk("")
	return strings.Join(parts, " ")
}

func memFileWith(t *testing.T, m *Mem, name, data string) vfs.File {
	t.Helper()
	f, err := m.Create(name)
	must(t, err)
	_, err = f.WriteAt([]byte(data), 0)
	must(t, err)
	return f
}

func TestSectorsSurviveIndependently(t *testing.T) {
	m := NewMem()
	f := memFileWith(t, m, "f", strings.Repeat("a", 3*sectorBytes))
	must(t, f.Sync())
	must(t, m.SyncDir("/"))
	_, err := f.WriteAt(bytes.Repeat([]byte("b"), 2*sectorBytes), sectorBytes/2) // touches sectors 0, 1 and 2
	must(t, err)
	look := func(c *Mem) string {
		data, err := vfs.ReadFile(c, "f")
		must(t, err)
		if len(data) != 3*sectorBytes {
			t.Fatalf("size %d", len(data))
		}
		var s []byte
		for i := range 6 {
			half := data[i*sectorBytes/2 : (i+1)*sectorBytes/2]
			if len(bytes.Trim(half, string(half[:1]))) != 0 {
				t.Fatalf("half sector %d is torn", i)
			}
			s = append(s, half[0])
		}
		return string(s)
	}
	wantOutcomes(t, outcomes(t, m, look),
		"aaaaaa", "abaaaa", "aabbaa", "aaaaba", "abbbaa", "abaaba", "aabbba", "abbbba")
}

func TestCrashCloneIsIndependentAndRepeatable(t *testing.T) {
	m := NewMem()
	f := memFileWith(t, m, "f", strings.Repeat("a", 20*sectorBytes))
	for i := range 20 {
		must(t, vfs.WriteFileSync(m, fmt.Sprint("g", i), []byte("x")))
	}
	before := tree(m)
	one := m.CrashClone(rand.New(rand.NewPCG(7, 7)))
	two := m.CrashClone(rand.New(rand.NewPCG(7, 7)))
	if tree(one) != tree(two) {
		t.Fatal("same seed, different clones")
	}
	first := tree(one)
	wantOutcomes(t, outcomes(t, one, tree), first) // a clone counts as synced
	must(t, one.MkdirAll("new"))
	_, err := f.WriteAt([]byte("zzz"), 0)
	must(t, err)
	_, err = f.WriteAt([]byte("aaa"), 0)
	must(t, err)
	if tree(m) != before || tree(two) != first {
		t.Fatal("clone and original share something")
	}
}

func TestKillCloneKeepsEverythingWrittenAndFreesLocks(t *testing.T) {
	m := NewMem()
	memFileWith(t, m, "f", "data")
	must(t, vfs.WriteFileSync(m, "g", []byte("1")))
	must(t, m.SyncDir("/"))
	must(t, m.Rename("g", "h"))
	_, err := m.Lock("LOCK", "me")
	must(t, err)
	k := m.KillClone()
	if got := tree(k); got != "LOCK=me\n f=data h=1" {
		t.Fatal(got)
	}
	if _, err := m.CrashClone(seeded(t)).Lock("LOCK", "other"); err != nil {
		t.Fatal(err)
	}
	if _, err := k.Lock("LOCK", "other"); err != nil {
		t.Fatal(err)
	}
	if _, err := m.Lock("LOCK", "other"); !errors.Is(err, vfs.ErrLocked) {
		t.Fatalf("the original lost its lock: %v", err)
	}
	// What was not synced is still not synced.
	got := outcomes(t, k, func(c *Mem) string {
		names, _ := c.List("/")
		return strings.Join(slices.DeleteFunc(names, func(n string) bool { return n == "LOCK" }), " ")
	})
	wantOutcomes(t, got, "f g", "f h")
}

func TestMemIsSafeForConcurrentUse(t *testing.T) {
	m := NewMem()
	var wg sync.WaitGroup
	for g := range 8 {
		wg.Go(func() {
			rng := rand.New(rand.NewPCG(uint64(g), 1))
			for range 100 {
				name := fmt.Sprint("f", rng.IntN(4))
				f, err := m.Create(name)
				if errors.Is(err, fs.ErrExist) {
					f, err = m.Open(name)
				}
				if err != nil {
					continue // another goroutine removed the file between Create and Open
				}
				_, _ = f.WriteAt(make([]byte, 700), rng.Int64N(5000))
				_, _ = f.ReadAt(make([]byte, 700), rng.Int64N(5000))
				_ = f.Sync()
				_ = m.SyncDir("/")
				_ = m.Rename(name, fmt.Sprint("f", rng.IntN(4)))
				_ = f.Truncate(rng.Int64N(5000))
				_ = m.CrashClone(rng)
				_ = m.KillClone()
				_ = m.Remove(fmt.Sprint("f", rng.IntN(4)))
				_ = f.Close()
			}
		})
	}
	wg.Wait()
}

// TestPowerLossTakesOnlyWhatWasNotSynced: each of the listed outcomes must occur, and no other.
func TestPowerLossTakesOnlyWhatWasNotSynced(t *testing.T) {
	aaaa := strings.Repeat("a", 4*sectorBytes)
	synced := func(m *Mem, name, data string) vfs.File {
		f := memFileWith(t, m, name, data)
		must(t, f.Sync())
		must(t, m.SyncDir("/"))
		return f
	}
	moved := func(m *Mem, syncs ...string) { // between directories
		must(t, errors.Join(m.MkdirAll("a"), m.MkdirAll("b"), vfs.WriteFileSync(m, "a/f", []byte("x"))))
		must(t, errors.Join(m.SyncDir("/"), m.SyncDir("a"), m.SyncDir("b"), m.Rename("a/f", "b/f")))
		for _, dir := range syncs {
			must(t, m.SyncDir(dir))
		}
	}
	for _, test := range []struct {
		name string
		do   func(m *Mem)
		want []string
	}{
		{"all is synced", func(m *Mem) { synced(m, "f", "data") }, []string{"f=data"}},
		{"name", func(m *Mem) { must(t, vfs.WriteFileSync(m, "f", []byte("data"))) }, []string{"", "f=data"}},
		{"data and size", func(m *Mem) {
			memFileWith(t, m, "f", "data")
			must(t, m.SyncDir("/"))
		}, []string{"f=", "f=data", "f=\x00\x00\x00\x00"}},
		{"truncation", func(m *Mem) {
			must(t, synced(m, "f", aaaa).Truncate(sectorBytes))
		}, []string{"f=" + aaaa[:sectorBytes], "f=" + aaaa}},
		{"growth after a truncation may show old bytes", func(m *Mem) {
			f := synced(m, "f", "aaaa")
			must(t, f.Truncate(0))
			_, err := f.WriteAt([]byte("b"), 1)
			must(t, err)
		}, []string{"f=aaaa", "f=aa", "f=\x00b", "f=\x00b\x00\x00"}},
		{"name of a file that is synced", func(m *Mem) {
			f := synced(m, "old", "x")
			must(t, errors.Join(m.Rename("old", "new"), f.Sync()))
		}, []string{"old=x", "new=x"}},
		{"rename over a file", func(m *Mem) {
			synced(m, "cur", "1")
			synced(m, "tmp", "2")
			must(t, m.Rename("tmp", "cur"))
		}, []string{"cur=1 tmp=2", "cur=2"}},
		{"operations on one name keep their order", func(m *Mem) {
			must(t, errors.Join(vfs.WriteFileSync(m, "f", []byte("1")), m.Remove("f")))
			must(t, errors.Join(vfs.WriteFileSync(m, "f", []byte("2")), m.Rename("f", "g")))
		}, []string{"", "f=1", "f=2", "g=2"}},
		{"never a new file without the rename before it", func(m *Mem) {
			must(t, errors.Join(vfs.WriteFileSync(m, "f", []byte("1")), m.Rename("f", "g"), vfs.WriteFileSync(m, "f", []byte("2"))))
		}, []string{"", "f=1", "g=1", "f=2 g=1"}},
		{"rename between directories", func(m *Mem) { moved(m) }, []string{"a/ a/f=x b/", "a/ b/ b/f=x"}},
		{"the same, the new one synced", func(m *Mem) { moved(m, "b") }, []string{"a/ a/f=x b/ b/f=x", "a/ b/ b/f=x"}},
		{"the same, the old one synced", func(m *Mem) { moved(m, "a") }, []string{"a/ b/ b/f=x"}},
		{"removal before a rename that is synced", func(m *Mem) {
			moved(m, "a")
			must(t, errors.Join(vfs.WriteFileSync(m, "a/g", []byte("y")), m.Remove("b/f"), m.Rename("a/g", "b/f"), m.SyncDir("a")))
		}, []string{"a/ b/ b/f=y"}},
		{"removal", func(m *Mem) {
			synced(m, "f", "x")
			must(t, m.Remove("f"))
		}, []string{"", "f=x"}},
		{"synced removal", func(m *Mem) {
			synced(m, "f", "x")
			must(t, errors.Join(m.Remove("f"), m.SyncDir("/")))
		}, []string{""}},
		{"directory takes its files with it", func(m *Mem) {
			must(t, errors.Join(m.MkdirAll("d"), vfs.WriteFileSync(m, "d/f", []byte("x")), m.SyncDir("d")))
		}, []string{"", "d/ d/f=x"}},
		{"MakeDir and vfs.WriteFileAtomic sync", func(m *Mem) {
			must(t, errors.Join(vfs.MakeDir(m, "d/e"), vfs.WriteFileAtomic(m, "d/e", "f", []byte("old")), vfs.WriteFileAtomic(m, "d/e", "f", []byte("new"))))
		}, []string{"d/ d/e/ d/e/f=new"}},
	} {
		t.Run(test.name, func(t *testing.T) {
			m := NewMem()
			test.do(m)
			wantOutcomes(t, outcomes(t, m, tree), test.want...)
		})
	}
}
