package node

import (
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/pprof"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/internal/rig"
	"github.com/raftcask/raftcask/internal/rig/vtime"
	"github.com/raftcask/raftcask/internal/sys/machine"
)

// holdings is what the process has.
type holdings struct {
	goroutines    int
	heap, offHeap int64
}

func openFiles(t *testing.T) int {
	files, err := os.ReadDir("/proc/self/fd")
	must(t, err)
	return len(files)
}

func measure() holdings {
	runtime.GC() // the second one empties the pools
	debug.FreeOSMemory()
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return holdings{runtime.NumGoroutine(), int64(stats.HeapAlloc), machine.OffHeapBytes()}
}

// It runs alone, because it is not parallel.
func TestHundredStartsLeaveNothingBehind(t *testing.T) {
	starts, used := 100, 25
	if testing.Short() {
		starts = 10
	}
	cfg, broken := config(t), new(disk)
	cfg.Settings["etcd-addr"], cfg.adjust = "127.0.0.1:0", broken.install
	run := func(i int) {
		n, err := Start(t.Context(), cfg)
		must(t, err)
		if i%used > 1 { // most starts end before the first election
			must(t, n.Close())
			return
		}
		must(t, n.Ready(testContext(t))) // from then on, a write that takes long has a receipt
		_, err = n.Client().Do(testContext(t), "EVAL", "for i = 1, 20000 do redis.call('SET', 'key:' .. i, i) end", 0)
		must(t, err)
		if i%used == 0 {
			must(t, n.Close())
			return
		}
		broken.failsLog.Store(true)
		defer broken.failsLog.Store(false)
		_ = n.Client().Set(testContext(t), "doubtful", nil) // it ends the node
		wantCause(t, n.Wait(testContext(t)), "input/output error")
		wantCause(t, n.Close(), "input/output error")
	}
	goroutines := runtime.NumGoroutine()
	run(0) // packages build their tables once
	before, files := measure(), openFiles(t)
	for i := range starts {
		run(i + 1)
		if now := openFiles(t); now > files { // at once, because a finalizer would close a forgotten one
			t.Fatalf("%d files are open after start %d, and %d after the first", now, i+2, files)
		}
	}
	rig.Eventually(t, func() error {
		now := measure()
		// The race detector's own memory is off the heap, and grows with each start.
		grown := now.heap > before.heap+1<<20 || !vtime.HasRaceDetector() && now.offHeap > before.offHeap+4<<20
		maps, err := os.ReadFile("/proc/self/maps")
		must(t, err)
		if now.goroutines <= goroutines && !grown && !strings.Contains(string(maps), cfg.Dir) {
			return nil
		}
		var stacks strings.Builder
		must(t, pprof.Lookup("goroutine").WriteTo(&stacks, 1))
		return fmt.Errorf("after the first start: %+v; now: %+v\n%s", before, now, &stacks)
	})
}
