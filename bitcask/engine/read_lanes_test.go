package engine

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/raftcask/raftcask/internal/rig/vtime"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// TestWaitEndsWhenThoseWhoWereInsideHaveLeft: if the wait ended earlier, a get could read from a
// closed file.
func TestWaitEndsWhenThoseWhoWereInsideHaveLeft(t *testing.T) {
	for name, enter := range map[string]func(r *readers) *lane{
		"a reader": (*readers).enter,
		"a reader who was entering while an earlier wait ran": func(r *readers) *lane {
			l := &r.lanes[r.phase.Load()&1][0]
			r.wait()
			l.inside.Add(1)
			return l
		},
	} {
		vtime.Test(t, func(t *testing.T) {
			var r readers
			r.wait() // nobody is there
			first := enter(&r)
			done := make(chan struct{})
			go func() {
				r.wait()
				close(done)
			}()
			synctest.Wait()
			second := r.enter() // must not prevent the wait from noticing that the first has left
			select {
			case <-done:
				t.Errorf("the wait ended with %s inside", name)
			default:
			}
			first.leave()
			second.leave()
			<-done
		})
	}
}

// After a get has returned a value of a batch, no get may return a value that the batch has
// replaced (I3).
func TestGetsSeeABatchWhole(t *testing.T) {
	db := openOnDisk(t, Options{})
	const keys = 40
	key := func(i int) []byte { return fmt.Append(nil, "key ", i) }
	write := func(n uint64) {
		var b Batch
		for i := range keys {
			must(t, b.Put(key(i), binary.BigEndian.AppendUint64(nil, n), 0))
		}
		must(t, db.Write(&b))
	}
	write(0)
	for range 2 {
		beside(t, func() error {
			first, err1 := db.Get(key(0))
			last, err2 := db.Get(key(keys - 1))
			if bytes.Compare(last, first) < 0 {
				return fmt.Errorf("the first key was of batch %x, then the last of batch %x", first, last)
			}
			return errors.Join(err1, err2)
		})
	}
	for n := range uint64(1500) {
		write(n + 1)
	}
}

// TestGetsDoNotSeeTheInsideOfABatch: a batch deletes a key, or clears the store, and then puts the
// key again. A get never misses the key, and never returns a value that the same batch replaces.
func TestGetsDoNotSeeTheInsideOfABatch(t *testing.T) {
	db := openOnDisk(t, Options{})
	key := []byte("k")
	var b Batch
	write := func() {
		b.Reset(0, 0)
		must(t, b.Delete(key))
		must(t, b.Put(key, []byte("inside"), 0))
		for i := range 30 {
			must(t, b.Put(fmt.Append(nil, i), nil, 0))
		}
		must(t, b.Put(key, []byte("whole"), 0))
		must(t, db.Write(&b))
	}
	write()
	beside(t, func() error {
		value, err := db.Get(key)
		if _, ok := db.Lookup(key); string(value) != "whole" || err != nil || !ok {
			return fmt.Errorf("k is %q, %w, found %v", value, err, ok)
		}
		return nil
	})
	for range 5000 {
		write()
		b.DeleteAll()
		must(t, b.Put(key, []byte("whole"), 0))
		must(t, db.Write(&b))
	}
}

// A get holds no reference to a segment. Still, a merge must not close a segment while a get reads
// it.
func TestGetsOutliveTheSegmentsThatMergesTake(t *testing.T) {
	if testing.Short() {
		t.Skip("takes long")
	}
	db := openOnDisk(t, Options{SegmentBytes: 64 << 10})
	const keys = 50
	value := func(i int) []byte { return bytes.Repeat([]byte{byte(i)}, 200+100*i) }
	key := func(i int) []byte { return fmt.Append(nil, "key ", i) }
	for round := range 16 {
		for i := range keys {
			must(t, db.Put(key(i), value(i)))
		}
		if round > 0 {
			must(t, db.Merge(t.Context()))
			continue
		}
		for range 2 {
			beside(t, func() error {
				for i := range keys {
					if got, err := db.Get(key(i)); err != nil || !bytes.Equal(got, value(i)) {
						return fmt.Errorf("key %d: %d bytes, %w", i, len(got), err)
					}
				}
				return nil
			})
		}
	}
}

// TestMetricsMayBeReadWhileAStoreCloses: monitoring may ask a node for its metrics while the node
// stops.
func TestMetricsMayBeReadWhileAStoreCloses(t *testing.T) {
	for range 20 {
		s := mustOpen(t, replicatedOptions(simdisk.NewMem()))
		fillReplicated(t, s, 100, 0)
		end := beside(t, func() error { s.Stats(); return nil })
		must(t, s.Close())
		end()
	}
}
