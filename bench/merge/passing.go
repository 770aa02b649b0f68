package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"
	"strings"
	"time"

	"github.com/raftcask/raftcask/bitcask"
)

// passingLoad puts keys that stay, then a great many that come and go, as sessions, locks and jobs
// do.
type passingLoad struct {
	name string
	// replicated: write as a node does, through a log that is dropped after each snapshot. A node
	// deletes expired keys through the log too, so every passing key is deleted. If replicated is
	// false, half of the passing keys expire instead.
	replicated bool
}

var passingLoads = []passingLoad{{"as a node writes", true}, {"embedded", false}}

// footprint of a store, in MiB.
type footprint struct {
	disk, reserve float64 // disk: segments and hints; reserve: disk space kept aside
	memory        float64 // of the process, without mapped files
}

// passings has the results of one load.
type passings struct {
	load    passingLoad
	seconds float64
	// The footprint was measured three times: with only the keys that stay (living), when the
	// passing keys had come and gone (after), and when the store had been reopened (opened).
	living, after, opened footprint
	tombstones            float64 // MiB, when the passing keys had come and gone
}

const (
	passingBatch = 1000
	passingAlive = 10 // how many batches of passing keys are alive at a time
	// snapshotBytes is how much log is written between two snapshots.
	snapshotBytes = 64 << 20
)

func passing(ctx context.Context, dir string, l passingLoad, o options) (_ *passings, err error) {
	opts := &bitcask.Options{SegmentBytes: o.segment, Replicated: l.replicated}
	s, err := bitcask.Open(dir, opts)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, s.Close(), os.RemoveAll(dir)) }()
	w := &passingWriter{s: s, load: l}
	for n := 0; n < o.keys; n += passingBatch {
		for i := range passingBatch {
			if err := w.batch.Put(fmt.Appendf(nil, "stays-%012d", n+i), make([]byte, o.value), 0); err != nil {
				return nil, err
			}
		}
		if err := w.write(); err != nil {
			return nil, err
		}
	}
	f := &passings{load: l}
	if err := w.awaitIdle(ctx, o.length/4); err != nil {
		return nil, err
	}
	f.living = footprintOf(dir)
	began := time.Now()
	for n := 0; n < o.passing+passingBatch*passingAlive; n += passingBatch {
		if err := errors.Join(w.pass(n, o.passing), ctx.Err()); err != nil {
			return nil, err
		}
	}
	f.seconds = time.Since(began).Seconds()
	if err := w.awaitIdle(ctx, o.length/4); err != nil {
		return nil, err
	}
	f.after, f.tombstones = footprintOf(dir), float64(s.Stats().TombstoneBytes)/(1<<20)
	if n := s.Len(); n != o.keys {
		return nil, fmt.Errorf("%d keys are left, should be %d", n, o.keys)
	}
	if err := s.Close(); err != nil {
		return nil, err
	}
	if s, err = bitcask.Open(dir, opts); err != nil {
		return nil, err
	}
	f.opened = footprintOf(dir)
	return f, nil
}

type passingWriter struct {
	s     *bitcask.Store
	load  passingLoad
	batch bitcask.Batch
	index uint64
	log   int // bytes since the last snapshot
}

// pass puts the batch of keys that begins with number n, if n is below total. It also deletes the
// oldest batch, so that only passingAlive batches are alive. It does not delete keys that expire.
func (w *passingWriter) pass(n, total int) error {
	for i := range passingBatch {
		if n < total {
			expireAt := int64(0)
			if !w.load.replicated && i%2 == 0 {
				expireAt = time.Now().UnixMilli() + 1000
			}
			if err := w.batch.Put(passingKey(n+i), make([]byte, 100), expireAt); err != nil {
				return err
			}
		}
		if old := n + i - passingBatch*passingAlive; old >= 0 && (w.load.replicated || i%2 == 1) {
			if err := w.batch.Delete(passingKey(old)); err != nil {
				return err
			}
		}
	}
	return w.write()
}

func passingKey(n int) []byte {
	return binary.BigEndian.AppendUint64([]byte("session-"), uint64(n))
}

func (w *passingWriter) write() error {
	defer w.batch.Reset(0, time.Now().UnixMilli())
	if !w.load.replicated {
		return w.s.Write(&w.batch)
	}
	w.index++
	w.log += w.batch.Size()
	err := w.s.Append([]bitcask.Entry{{Index: w.index, Term: 1, Data: w.batch.Detach()}})
	err = errors.Join(err, w.s.Commit(w.index))
	if err == nil && w.log > snapshotBytes {
		err = w.snapshot()
	}
	return err
}

func (w *passingWriter) snapshot() error {
	w.log = 0
	c, err := w.s.Checkpoint()
	if err != nil {
		return err
	}
	defer c.Release()
	err = c.Save("snapshot", nil)
	w.s.ForgetBefore(w.index + 1)
	return err
}

// awaitIdle waits until background work has nothing left to do.
func (w *passingWriter) awaitIdle(ctx context.Context, pause time.Duration) error {
	before := bitcask.Stats{Merges: ^uint64(0)}
	for quiet := 0; quiet < 3; {
		if w.load.replicated {
			if err := w.snapshot(); err != nil {
				return err
			}
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(pause):
		}
		st := w.s.Stats()
		if quiet++; st.Merges != before.Merges || st.Expiring > 0 {
			quiet = 0
		}
		before = st
	}
	return nil
}

func footprintOf(dir string) footprint {
	debug.FreeOSMemory()
	const mib = 1 << 20
	return footprint{
		disk:    float64(sizes(dir, "*.seg")+sizes(dir, "*.hint")) / mib,
		reserve: float64(sizes(dir, "RESERVE")) / mib,
		memory:  anonymousMiB(),
	}
}

// anonymousMiB returns the memory of the process without mapped files. It returns 0 if the system
// does not report it.
func anonymousMiB() float64 {
	status, err := os.ReadFile(filepath.Join("/proc", "self", "status"))
	if err != nil {
		return 0
	}
	_, after, _ := strings.Cut(string(status), "RssAnon:")
	var kib float64
	_, _ = fmt.Sscan(after, &kib) // 0 if it is missing
	return kib / 1024
}

func (f *passings) row() string {
	return fmt.Sprintf("| %s | %.0f | %.0f | %.0f | **%.2f** | %.1f | %.0f, %.0f | %.1f | %.1f | **%.2f** | %.1f |\n", f.load.name, f.seconds,
		f.living.disk, f.after.disk, f.after.disk/f.living.disk, f.tombstones, f.living.reserve, f.after.reserve,
		f.living.memory, f.after.memory, f.after.memory/f.living.memory, f.opened.memory)
}
