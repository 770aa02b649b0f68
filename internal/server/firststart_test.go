package server

import (
	"slices"
	"sync"
	"testing"

	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// The second start finds directories and files whose names the first one has not synced.
func TestNodeThatWasKilledInItsFirstStartKeepsItsWritesAfterAPowerCut(t *testing.T) {
	t.Parallel()
	withRack(t, 1, nil, func(r *rack) {
		m := r.machines[0]
		r.kill(m)
		var mu sync.Mutex
		var remains []*simdisk.Mem
		empty := simdisk.NewMem()
		m.disk, m.hook = empty, func(op simdisk.Op) *simdisk.Fault {
			if op.Kind == simdisk.OpSyncDir {
				mu.Lock()
				defer mu.Unlock()
				remains = append(remains, empty.KillClone())
			}
			return nil
		}
		r.start(m)
		r.awaitWhole()
		mu.Lock()
		killed := slices.Clone(remains)
		mu.Unlock()
		if len(killed) < 5 {
			r.t.Fatalf("the first start has synced only %d directories", len(killed))
		}
		for i, disk := range killed {
			r.kill(m)
			m.disk = disk
			r.start(m)
			r.set("job", "acknowledged")
			r.kill(m)
			m.disk = m.disk.CrashClone(nil)
			r.start(m)
			r.awaitWhole()
			if got := m.do("GET job"); got != "acknowledged" {
				r.t.Errorf("killed before sync %d: the write is lost: %q", i+1, got)
			}
		}
	})
}
