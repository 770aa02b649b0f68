package engine

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/rig/vtime"
	"github.com/raftcask/raftcask/internal/sys/vfs"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// briefOptions are for stores in a synctest bubble. No time passes while they are open, so their
// background merges, which are slow, never end.
func briefOptions(fs vfs.FS) *Options {
	o := tinyOptions(fs)
	o.SegmentBytes, o.Merge, o.Scrub.Disabled = mib, MergePolicy{BytesPerSecond: 1}, true
	return o
}

func TestStoreThatIsOpenOnlyBrieflyStaysSmall(t *testing.T) {
	const keys, runs, mostData = 10, 60, 50_000
	// The reserves follow the largest size that background work happened to see, so they differ
	// from run to run. This is their size for a segment of mostData.
	const mostReserves = (mostData+3*64<<10)*17/16 + 2*64<<10
	value := func(run int) string { return fmt.Sprint(run, strings.Repeat("v", 1000)) }
	programs := map[string]func(s *Store, key string, run int) (alive string, err error){
		"overwrites": func(s *Store, key string, run int) (string, error) {
			return key, s.Put([]byte(key), []byte(value(run)))
		},
		"deletes": func(s *Store, key string, run int) (string, error) {
			name := fmt.Sprint(key, "/", run)
			return name, errors.Join(s.Delete(fmt.Append(nil, key, "/", run-1)), s.Put([]byte(name), []byte(value(run))))
		},
		"lets keys expire": func(s *Store, key string, run int) (string, error) {
			name := fmt.Sprint(key, "/", run)
			return name, s.PutWithTTL([]byte(name), []byte(value(run)), time.Minute)
		},
		"deletes missing keys": func(s *Store, key string, run int) (string, error) {
			return "", s.Delete([]byte(key + value(run)))
		},
	}
	for name, program := range programs {
		for _, closes := range []bool{true, false} {
			t.Run(fmt.Sprintf("%s, closes: %t", name, closes), func(t *testing.T) {
				vtime.Test(t, func(t *testing.T) {
					mem, want := simdisk.NewMem(), map[string]string{}
					for run := range runs {
						time.Sleep(time.Hour)
						s := mustOpen(t, briefOptions(mem))
						if st := s.Stats(); st.DiskBytes > mostData || st.Segments > 5 {
							t.Fatalf("after %d runs, 10 KB take %d bytes in %d segments", run, st.DiskBytes, st.Segments)
						}
						clear(want)
						for key := range keys {
							alive, err := program(s, fmt.Sprint("k", key), run)
							if must(t, err); alive != "" {
								want[alive] = value(run)
							}
						}
						if !closes {
							mem = mem.KillClone()
						}
						must(t, s.Close())
					}
					s := mustOpen(t, briefOptions(mem))
					wantContents(t, s, want)
					must(t, s.Close())
					all := mem.Used()
					must(t, errors.Join(mem.Remove("db/"+reserveName), mem.Remove("db/"+logReserveName)))
					if data := mem.Used(); data > mostData || all-data > mostReserves {
						t.Errorf("the reserves take %d bytes, and the other files %d", all-data, data)
					}
				})
			})
		}
	}
}

// TestCloseDoesALimitedAmountOfWork: a store with much garbage shrinks over several runs. After
// that, opening and closing it merges nothing.
func TestCloseDoesALimitedAmountOfWork(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		o := briefOptions(simdisk.NewMem())
		o.SegmentBytes, o.Merge.Disabled = 16<<10, true
		s := mustOpen(t, o)
		churn(t, s, seeded(t), 5, 200)
		want, size := contents(t, s), s.Stats().DiskBytes
		must(t, s.Close())
		o.Merge.Disabled = false
		for run := range 12 {
			s = mustOpen(t, o)
			now := s.Stats().DiskBytes
			if run == 0 && now != size || size-now > 3*o.SegmentBytes {
				t.Fatalf("run %d found %d bytes, and the one before it %d", run, now, size)
			}
			size = now
			wantContents(t, s, want)
			must(t, s.Close())
		}
		if merges := s.Stats().Merges; size > 12_000 || merges > 0 {
			t.Errorf("5 KB take %d bytes, and the last run did %d merges", size, merges)
		}
	})
}

func TestCloseMakesTheMissingHints(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		mem := simdisk.NewMem()
		s := mustOpen(t, briefOptions(mem))
		fillKeys(t, s, 1200)
		must(t, s.Close())
		if _, err := vfs.ReadFile(mem, "db/00000001.hint"); err != nil || s.Stats().Merges > 0 {
			t.Errorf("%d merges of a store without garbage; the hint: %v", s.Stats().Merges, err)
		}
	})
}

func TestCloseMergesOnlyWhatThePolicyAllows(t *testing.T) {
	for name, change := range map[string]func(*Options){
		"disabled":           func(o *Options) { o.Merge.Disabled = true },
		"outside its window": func(o *Options) { o.Merge.Window = MergeWindow{From: time.Hour, To: 2 * time.Hour} },
	} {
		vtime.Test(t, func(t *testing.T) {
			o := briefOptions(simdisk.NewMem())
			o.Now = func() time.Time { return time.Date(2020, 1, 1, 12, 0, 0, 0, time.Local) }
			change(o)
			s := mustOpen(t, o)
			churn(t, s, seeded(t), 1, 100)
			if must(t, s.Close()); s.Stats().Merges > 0 {
				t.Errorf("merges are %s, but Close has merged", name)
			}
		})
	}
}

// TestCloseReportsAFailedSyncOfItsMerge: that sync was also the one for the unsynced puts.
func TestCloseReportsAFailedSyncOfItsMerge(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		fs, broken := breakable(simdisk.NewMem(), simdisk.Fault{Err: syscall.EIO}, func(op simdisk.Op) bool { return op.Kind == simdisk.OpSync })
		o := briefOptions(fs)
		o.Durability = Never
		s := mustOpen(t, o)
		churn(t, s, seeded(t), 1, 100)
		broken.Store(true)
		if err := s.Close(); !errors.Is(err, ErrPoisoned) {
			t.Errorf("Close returns %v", err)
		}
	})
}

func TestBriefRunsGetOverAFullDisk(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		mem := simdisk.NewMem()
		o := briefOptions(mem)
		o.SegmentBytes = 64 << 10
		s := mustOpen(t, o)
		fillKeys(t, s, 400)
		must(t, s.Close())
		mem.SetLimit(mem.Used() + 150_000) // too little to become overdue
		refused := 0
		for run := range 100 {
			s = mustOpen(t, o)
			var err error
			for n := 0; n < 10 && err == nil; n++ {
				err = s.Put(fmt.Append(nil, "key", n), make([]byte, 1000))
			}
			if refused++; err == nil {
				refused = 0
			}
			if must(t, s.Close()); refused > 2 {
				t.Fatalf("run %d is the third one without room: %v", run, err)
			}
		}
	})
}

func TestPowerLossWhileCloseMergesLosesNothing(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		rng, mem := seeded(t), simdisk.NewMem()
		var crashes []*simdisk.Mem
		var s *Store
		var closing atomic.Bool
		s = mustOpen(t, briefOptions(simdisk.NewFaulty(mem, func(simdisk.Op) *simdisk.Fault {
			if closing.Load() && s.merges.unpaced.Load() {
				crashes = append(crashes, mem.CrashClone(rng))
			}
			return nil
		})))
		churn(t, s, rng, 5, 40)
		must(t, s.Delete([]byte("key0")))
		want := contents(t, s)
		closing.Store(true)
		if must(t, s.Close()); s.Stats().Merges == 0 {
			t.Fatal("Close has not merged")
		}
		for _, after := range crashes {
			s := mustOpen(t, briefOptions(after))
			wantContents(t, s, want)
			must(t, s.Close())
		}
	})
}

// TestBusyWriterDoesNotKeepCloseMerging: the program stops its writers by closing the store.
func TestBusyWriterDoesNotKeepCloseMerging(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		var s *Store
		var closing atomic.Bool
		var last error
		s = mustOpen(t, briefOptions(simdisk.NewFaulty(simdisk.NewMem(), func(op simdisk.Op) *simdisk.Fault {
			if op.Kind == simdisk.OpRead && closing.Load() && s.merges.unpaced.Load() {
				for range 20 {
					last = s.Put([]byte("busy"), make([]byte, 1000))
				}
			}
			return nil
		})))
		churn(t, s, seeded(t), 1, 100)
		closing.Store(true)
		if must(t, s.Close()); s.Stats().Merges != 1 || !errors.Is(last, ErrClosed) {
			t.Errorf("Close did %d merges, and a put meanwhile returned %v", s.Stats().Merges, last)
		}
	})
}

func TestCloseDoesNotWaitForASyncPerThousandExpiredKeys(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		mem := simdisk.NewMem()
		o := briefOptions(mem)
		o.SegmentBytes = 4 * mib
		s := mustOpen(t, o)
		var b Batch
		for n := range 30 * sweepKeys {
			must(t, b.Put(fmt.Append(nil, n), nil, s.Now()+1))
		}
		must(t, s.Write(&b))
		time.Sleep(sweepPause / 2)
		if must(t, s.Close()); s.Stats().Syncs.Count > 6 {
			t.Errorf("%d syncs of the log", s.Stats().Syncs.Count)
		}
		if left := mustOpen(t, briefOptions(mem.CrashClone(seeded(t)))).Len(); left > 0 {
			t.Errorf("%d expired keys are left", left)
		}
	})
}

// TestCloseReportsPutsThatABackgroundSyncHasLost: no other call has told the program.
func TestCloseReportsPutsThatABackgroundSyncHasLost(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		fs, broken := breakable(simdisk.NewMem(), simdisk.Fault{Err: syscall.EIO}, func(op simdisk.Op) bool { return op.Kind == simdisk.OpSync })
		o := briefOptions(fs)
		o.Durability = Interval
		s := mustOpen(t, o)
		must(t, s.Put([]byte("k"), []byte("v")))
		broken.Store(true)
		time.Sleep(2 * time.Second)
		if err := s.Close(); !errors.Is(err, ErrPoisoned) {
			t.Errorf("Close returns %v", err)
		}
	})
}
