package server

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// The first node's snapshot is from when it was the only voter, so it would need nobody's vote.
func TestSnapshotFromBeforeTheClusterGrewLeadsNowhere(t *testing.T) {
	t.Parallel()
	withRack(t, 1, nil, func(r *rack) {
		first := r.machines[0]
		alone := first.disk.KillClone()
		second, newest := r.add(), r.add()
		r.awaitWhole()
		r.work()
		older := second.disk.KillClone()
		r.set("order", "paid")
		r.work()
		r.kill(r.machines...)
		first.disk, second.disk = alone, older
		newest.change = func(cfg *Config) { cfg.BootstrapExpect, cfg.Timing.Heartbeat = 0, 5*time.Second } // it is slow to begin an election
		r.start(newest, second)
		time.Sleep(time.Second)
		r.start(first)
		r.awaitWhole()
		r.mustHave("order", "paid")
	})
}

// The newest directory belongs to an id that the two older ones have never heard of.
func TestSnapshotsFromBeforeAHealingDoNotWaitForEver(t *testing.T) {
	t.Parallel()
	withRack(t, 3, nil, func(r *rack) {
		r.work()
		restored, newest := r.machines[:2], r.machines[2]
		snapshots := []*simdisk.Mem{restored[0].disk.KillClone(), restored[1].disk.KillClone()}
		r.restartDamaged(newest)
		r.awaitWhole()
		r.set("order", "paid")
		r.work()
		r.kill(r.machines...)
		restored[0].disk, restored[1].disk = snapshots[0], snapshots[1]
		r.start(newest)
		time.Sleep(time.Second)
		r.start(restored[0])
		time.Sleep(3 * time.Second)
		r.start(restored[1])
		r.awaitWhole()
		r.mustHave("order", "paid")
	})
}

// The cluster has the node's writes when the healing begins, and has lost them when it ends.
func TestLastCopyThatIsSetAsideIsKept(t *testing.T) {
	t.Parallel()
	withRack(t, 3, nil, func(r *rack) {
		roles := r.roles()
		restored, healing := roles[:2], roles[2]
		snapshots := []*simdisk.Mem{restored[0].disk.KillClone(), restored[1].disk.KillClone()}
		r.set("order", "paid")
		r.work()
		id := healing.node().ID()
		halfway := make(chan *simdisk.Mem, 1)
		healing.hook = func(op simdisk.Op) *simdisk.Fault {
			if op.Kind == simdisk.OpRename && strings.Contains(op.To, "set-aside") && strings.HasSuffix(op.To, "raft.db") && len(halfway) == 0 {
				halfway <- healing.disk.KillClone()
			}
			return nil
		}
		r.restartDamaged(healing)
		r.awaitWhole()
		r.kill(r.machines...)
		restored[0].disk, restored[1].disk, healing.disk = snapshots[0], snapshots[1], <-halfway
		r.start(restored...)
		r.work()
		r.start(healing)
		r.awaitWhole()
		kept := rackStore + "/kept-" + id
		if names, _ := healing.disk.List(kept); !slices.Contains(names, "MANIFEST") {
			r.t.Fatal("the last copy of a write was deleted")
		}
		if disk := healing.node().Status(r.t.Context()).Disk; !strings.Contains(disk.String(), kept) {
			r.t.Errorf("the status says: %s", disk)
		}
	})
}
