package engine

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/rig/vtime"
	"github.com/raftcask/raftcask/internal/sys/vfs"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

const passing = vfs.ReadRetryTime * 9 / 10

// everyReader has each way in which an open store reads its segments.
var everyReader = map[string]func(t *testing.T, s *Store) error{
	"get":       func(_ *testing.T, s *Store) error { _, err := s.Get([]byte("key3")); return err },
	"digest":    func(_ *testing.T, s *Store) error { _, err := s.Digest(); return err },
	"log entry": func(_ *testing.T, s *Store) error { _, err := s.Entry(s.LastIndex()); return err },
	"scrub": func(_ *testing.T, s *Store) error {
		damage, err := scrub(s)
		if len(damage) > 0 {
			return ErrCorrupt
		}
		return err
	},
	"merge": func(t *testing.T, s *Store) error {
		s.ForgetBefore(s.LastIndex())
		return s.Merge(t.Context())
	},
	"snapshot": func(t *testing.T, s *Store) error {
		c, err := s.Checkpoint()
		must(t, err)
		defer c.Release()
		stream, _, err := c.Stream()
		must(t, err)
		_, err = io.Copy(io.Discard, stream)
		return err
	},
	"backup over the network": func(t *testing.T, s *Store) error {
		c, err := s.Checkpoint()
		must(t, err)
		defer c.Release()
		_, err = c.ReadSegment(1, make([]byte, 100), 0)
		return err
	},
}

// withFailingReads runs a test for each reader, on a store whose reads fail for some time.
func withFailingReads(t *testing.T, cause error, length time.Duration, check func(t *testing.T, s *Store, read func() error)) {
	for name, read := range everyReader {
		t.Run(name, func(t *testing.T) {
			vtime.Test(t, func(t *testing.T) {
				fs, bad := breakable(simdisk.NewMem(), simdisk.Fault{Err: cause}, func(op simdisk.Op) bool { return op.Kind == simdisk.OpRead })
				s := mustOpen(t, replicatedOptions(fs))
				fillReplicated(t, s, 40, 0)
				bad.Store(true)
				defer time.AfterFunc(length, func() { bad.Store(false) }).Stop()
				check(t, s, func() error { return read(t, s) })
			})
		})
	}
}

func TestReadErrorThatPassesHarmsNobody(t *testing.T) {
	withFailingReads(t, syscall.EIO, passing, func(t *testing.T, s *Store, read func() error) {
		if err, damage := read(), s.Stats().Damage; err != nil || len(damage) > 0 {
			t.Errorf("the error is %v, and the damage %v", err, damage)
		}
	})
}

func TestReadErrorThatStaysIsDamage(t *testing.T) {
	for _, cause := range []error{syscall.EIO, io.EOF} {
		withFailingReads(t, cause, time.Hour, func(t *testing.T, s *Store, read func() error) {
			if err, damage := read(), s.Stats().Damage; !errors.Is(err, ErrCorrupt) || len(damage) == 0 {
				t.Errorf("%v: the error is %v, and the damage %v", cause, err, damage)
			}
			if s.ReadAgain() {
				t.Errorf("%v: the disk counts as recovered", cause)
			}
			time.Sleep(2 * time.Hour)
			if !s.ReadAgain() || errors.Is(cause, syscall.EIO) && len(s.Stats().Damage) > 0 {
				t.Errorf("%v: the disk has recovered, and the damage is %v", cause, s.Stats().Damage)
			}
		})
	}
}

func TestLackOfMemoryIsNoDamage(t *testing.T) {
	withFailingReads(t, syscall.ENOMEM, time.Hour, func(t *testing.T, s *Store, read func() error) {
		if err, damage := read(), s.Stats().Damage; !errors.Is(err, syscall.ENOMEM) || errors.Is(err, ErrCorrupt) || len(damage) > 0 {
			t.Errorf("the error is %v, and the damage %v", err, damage)
		}
	})
}

func TestBadSectorHoldsUpOnlyItsFirstReader(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		fs, bad := breakable(simdisk.NewMem(), simdisk.Fault{Err: syscall.EIO}, func(op simdisk.Op) bool { return op.Kind == simdisk.OpRead })
		s := mustOpen(t, tinyOptions(fs))
		must(t, s.Put([]byte("k"), []byte("v")))
		bad.Store(true)
		began := time.Now()
		for range 10 {
			if _, err := s.Get([]byte("k")); !errors.Is(err, syscall.EIO) {
				t.Fatal(err)
			}
		}
		if took := time.Since(began); took != vfs.ReadRetryTime {
			t.Errorf("ten gets took %s", took)
		}
		bad.Store(false)
		wantValue(t, s, "k", "v")
	})
}

// The reads fail from each of Open's reads on: for a moment, or for good.
func TestOpenTellsAPassingReadErrorFromDamage(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		mem := simdisk.NewMem()
		s := mustOpen(t, tinyOptions(mem))
		for i := range 12 {
			must(t, s.Put(fmt.Append(nil, "k", i), []byte(strings.Repeat("v", 100))))
		}
		for first, reached := int64(1), true; reached; first++ {
			for _, length := range []time.Duration{passing, time.Hour} {
				var reads, until atomic.Int64
				killed := mem.KillClone()
				again, err := Open("db", tinyOptions(simdisk.NewFaulty(killed, func(op simdisk.Op) *simdisk.Fault {
					if op.Kind != simdisk.OpRead {
						return nil
					}
					if reads.Add(1) == first {
						until.Store(time.Now().Add(length).UnixNano())
					}
					if time.Now().UnixNano() < until.Load() {
						return &simdisk.Fault{Err: syscall.EIO}
					}
					return nil
				})))
				if reached = reads.Load() >= first; err == nil {
					must(t, again.Close())
				} else if length == passing || !errors.Is(err, ErrCorrupt) {
					t.Fatalf("reads fail from number %d on, for %s: %v", first, length, err)
				}
				again = mustOpen(t, tinyOptions(killed))
				if n := again.Len(); n != 12 {
					t.Fatalf("reads fail from number %d on, for %s: %d keys are left", first, length, n)
				}
				must(t, again.Close())
			}
		}
	})
}
