package engine

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/rig/vtime"
	"github.com/raftcask/raftcask/internal/sys/vfs"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

func TestSlowReadsAreNoticedIfTheSystemCallsThemCached(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		var delay, calls atomic.Int64
		db, err := Open(t.TempDir(), &Options{FS: simdisk.NewFaulty(vfs.OS(), func(op simdisk.Op) *simdisk.Fault {
			if op.Kind == simdisk.OpRead {
				calls.Add(1)
				time.Sleep(time.Duration(delay.Load()))
			}
			return nil
		})})
		must(t, err)
		defer db.Close()
		large := fmt.Sprintf("%20000d", 1) // the hook cannot delay a read through the map
		must(t, db.Put([]byte("large"), []byte(large)))
		must(t, db.Put([]byte("small"), []byte("v")))
		unmapped := db.appender.active.Mapped() == nil
		for _, slow := range []bool{true, false} {
			if delay.Store(0); slow {
				delay.Store(int64(time.Millisecond))
			}
			before := db.Stats().DiskWaits.Count
			for range 4000 {
				wantValue(t, db, "large", large)
			}
			time.Sleep(2 * time.Second) // a cold store has other reasons for system calls
			calls.Store(0)
			wantValue(t, db, "small", "v")
			waits, avoidsMap := db.Stats().DiskWaits.Count-before, slow || unmapped
			if (waits > 0) != slow || (calls.Load() > 0) != avoidsMap || db.Cached([]byte("small")) == avoidsMap {
				t.Errorf("slow %v: %d waits; a small value took %d system calls", slow, waits, calls.Load())
			}
		}
		time.Sleep(time.Minute) // the epoch of the cache ends
	})
}
