package engine

import (
	"encoding/binary"
	"runtime"
	"strconv"
	"testing"

	"github.com/raftcask/raftcask/internal/sys/vfs"
)

// TestCostsOfPutsAndGets holds the engine's speed as counts, which do not depend on the machine.
// TestWritersShareAWriteAndASync counts the puts for a sync. If a limit here has to rise, run make
// bench-embedded first.
func TestCostsOfPutsAndGets(t *testing.T) {
	const keys = 5000
	value, buf := make([]byte, 256), make([]byte, 0, 256)
	put := func(s *Store, key []byte) error { return s.Put(key, value) }
	get := func(s *Store, key []byte) error { _, err := s.Get(key); return err }
	getInto := func(s *Store, key []byte) error { _, err := s.GetInto(key, buf); return err }
	var batch Batch
	write := func(s *Store, key []byte) error {
		batch.Reset(0, 0)
		for range 20 {
			if err := batch.Put(key, nil, 0); err != nil {
				return err
			}
		}
		return s.Write(&batch)
	}
	for _, c := range []struct {
		name          string
		options       Options
		do            func(s *Store, key []byte) error
		times         int
		allocs, calls float64 // at most, on average
	}{
		{"put", Options{Durability: Never}, put, keys, 0, 1},
		{"put, mapped", Options{Durability: Never, MapWrites: true}, put, keys, 0, 0},
		{"put, synced", Options{}, put, 100, 2, 2}, // the sync itself allocates
		{"batch", Options{Durability: Never}, write, keys, 0, 1},
		{"delete", Options{Durability: Never}, func(s *Store, _ []byte) error { return s.Delete(value) }, keys, 0, 1},
		{"get", Options{Durability: Never}, get, keys, 1, 0},
		{"get into", Options{Durability: Never}, getInto, keys, 0, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			if c.calls == 0 && strconv.IntSize < 64 {
				t.Skip("segments are not mapped")
			}
			fs, ops := counted(vfs.OS())
			c.options.FS, c.options.Merge.Disabled, c.options.Scrub.Disabled = fs, true, true
			s, err := Open(t.TempDir(), &c.options)
			must(t, err)
			defer s.Close()
			key := make([]byte, 16)
			repeat := func(do func(*Store, []byte) error) {
				for n := range c.times {
					binary.BigEndian.PutUint64(key, uint64(n))
					if err := do(s, key); err != nil {
						t.Fatal(err)
					}
				}
			}
			repeat(put)
			repeat(c.do) // fills the buffers
			var before, after runtime.MemStats
			calls := ops.calls()
			runtime.ReadMemStats(&before)
			repeat(c.do)
			runtime.ReadMemStats(&after)
			perOp := func(n int64) float64 { return float64(n) / float64(c.times) }
			gotAllocs, gotCalls := perOp(int64(after.Mallocs-before.Mallocs)), perOp(ops.calls()-calls)
			t.Logf("%.3f allocations, %.3f system calls", gotAllocs, gotCalls)
			// The margins are for moves of the window, and for what the runtime allocates meanwhile.
			if gotAllocs > c.allocs+0.5 || gotCalls > c.calls+0.02 {
				t.Errorf("at most %v allocations and %v system calls are allowed", c.allocs, c.calls)
			}
		})
	}
}
