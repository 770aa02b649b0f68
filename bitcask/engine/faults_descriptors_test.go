package engine

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/raftcask/raftcask/internal/rig/vtime"
	"github.com/raftcask/raftcask/internal/sys/vfs"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// shortageRun is a store whose process runs out of descriptors.
type shortageRun struct {
	t         *testing.T
	s         *Store
	options   *Options
	acked     map[string]string
	writes    int
	committed uint64
}

// write fills more than one segment. In a replicated store, it also truncates the log.
func (r *shortageRun) write() error {
	for range 4 {
		r.writes++
		key, value := fmt.Sprint("k", r.writes%6), fmt.Sprint("v", r.writes, strings.Repeat("z", 600))
		if err := r.put(key, value); err != nil {
			return err
		}
		r.acked[key] = value
	}
	return nil
}

func (r *shortageRun) put(key, value string) error {
	if !r.options.Replicated {
		return r.s.Put([]byte(key), []byte(value))
	}
	applied, _ := r.s.Applied()
	if err := r.s.TruncateAfter(applied); err != nil {
		return err
	}
	entries := []Entry{dataEntry(applied+1, 1, 1, key, value)}
	if r.writes%4 == 0 {
		entries = append(entries, dataEntry(applied+2, 1, 1, key, "never committed"))
	}
	if err := r.s.Append(entries); err != nil {
		return err
	}
	r.s.ForgetBefore(applied)
	r.committed = applied + 1
	return r.s.Commit(r.committed)
}

func (r *shortageRun) reopen() (err error) {
	if r.s != nil {
		must(r.t, r.s.Close())
	}
	r.s, err = Open("db", r.options)
	if err != nil || !r.options.Replicated {
		return err
	}
	return r.s.Commit(r.committed) // as raft does
}

// copyBy checks a copy that was made without an error.
func (r *shortageRun) copyBy(fill func(dir string) error) error {
	if err := vfs.RemoveAll(r.options.FS, "copy"); err != nil {
		return err
	}
	if err := fill("copy"); err != nil {
		return err
	}
	copied, err := OpenReadOnly("copy", tinyOptions(r.options.FS))
	if err != nil {
		return err
	}
	if copied.Len() != len(r.acked) {
		r.t.Errorf("the copy has %d of %d keys", copied.Len(), len(r.acked))
	}
	return copied.Close()
}

func withoutDamage(damage []Damage, err error) error {
	if err == nil && len(damage) > 0 {
		return damage[0].Err()
	}
	return err
}

var operationsThatOpenFiles = map[string]func(r *shortageRun) error{
	"write":      (*shortageRun).write,
	"reopen":     (*shortageRun).reopen,
	"merge":      func(r *shortageRun) error { return r.s.Merge(r.t.Context()) },
	"checkpoint": func(r *shortageRun) error { return saveCheckpoint(r.s, 1) },
	"adopt":      func(r *shortageRun) error { return adoptCopy(r.s, 1) },
	"renew":      func(r *shortageRun) error { return r.s.Renew() },
	"create": func(r *shortageRun) error {
		s, err := Open("new/store", r.options)
		if err != nil {
			return err
		}
		return s.Close()
	},
	"hints and scrub": func(r *shortageRun) error {
		if err := r.s.merges.buildHints(r.t.Context()); err != nil {
			return err
		}
		return withoutDamage(scrub(r.s))
	},
	"verify": func(r *shortageRun) error {
		report, err := Verify(r.t.Context(), "db", r.options)
		return withoutDamage(report.Damage, err)
	},
	"dump": func(r *shortageRun) error {
		return Dump(r.t.Context(), "db", r.options, func(*DumpRecord) error { return nil })
	},
	"salvage": func(r *shortageRun) error {
		return r.copyBy(func(dir string) error {
			report, err := Salvage(r.t.Context(), "db", dir, r.options)
			return withoutDamage(report.Damage, err)
		})
	},
	"backup and restore": func(r *shortageRun) error {
		for range 2 {
			if _, err := r.s.Backup(r.t.Context(), "backup"); err != nil {
				return err
			}
		}
		return r.copyBy(func(dir string) error {
			_, err := Restore(r.t.Context(), "backup", dir, r.options)
			return err
		})
	},
}

// Each attempt to open a file fails in turn: alone, or with all later ones of the operation.
func TestStoreWorksAgainAfterTooManyOpenFiles(t *testing.T) {
	for name, operation := range operationsThatOpenFiles {
		for mode, options := range map[string]func(vfs.FS) *Options{"embedded": tinyOptions, "replicated": replicatedOptions} {
			t.Run(name+", "+mode, func(t *testing.T) {
				vtime.Test(t, func(t *testing.T) {
					first := int64(1)
					for meetShortage(t, options, operation, shortage{first, first, syscall.ENFILE}) {
						meetShortage(t, options, operation, shortage{first, math.MaxInt64, syscall.EMFILE})
						first++
					}
					if first == 1 {
						t.Error("the operation opens no file")
					}
				})
			})
		}
	}
}

// shortage says which attempts to open a file fail, counted from 1.
type shortage struct {
	first, last int64
	err         error
}

// meetShortage reports whether the operation got as far as the shortage.
func meetShortage(t *testing.T, options func(vfs.FS) *Options, operation func(*shortageRun) error, short shortage) bool {
	var opens atomic.Int64
	opens.Store(math.MinInt64)
	mem := simdisk.NewMem()
	fs := simdisk.NewScarce(mem, func() error {
		n := opens.Add(1)
		if short.first <= n && n <= short.last {
			return short.err
		}
		return nil
	})
	r := &shortageRun{t: t, options: options(fs), acked: map[string]string{}}
	must(t, errors.Join(r.reopen(), r.write(), r.write()))
	defer func() { must(t, r.s.Close()) }()

	opens.Store(0)
	err := operation(r)
	met := opens.Swap(math.MinInt64) >= short.first
	blamesDisk := errors.Is(err, ErrPoisoned) || errors.Is(err, ErrCorrupt) || errors.Is(err, ErrNoSpace)
	if err != nil && (blamesDisk || !errors.Is(err, short.err)) {
		t.Errorf("%v: %v", short, err)
	}
	if err != nil {
		err = operation(r)
	}
	wantContents(t, r.s, r.acked)
	if err := errors.Join(err, r.write()); err != nil {
		t.Fatalf("after %v: %v", short, err)
	}

	crashed := mustOpen(t, options(mem.CrashClone(seeded(t))))
	if r.options.Replicated {
		must(t, crashed.Commit(r.committed))
	}
	if !maps.Equal(contents(t, crashed), r.acked) {
		t.Errorf("after %v, a power cut loses writes", short)
	}
	must(t, crashed.Close())
	return met
}
