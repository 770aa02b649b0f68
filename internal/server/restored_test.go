package server

import (
	"fmt"
	"testing"
	"time"

	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/internal/data/restored"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// restore stops a machine, gives it a snapshot, and does what "raftcask cask mark-restored" does.
func (m *rackMachine) restore(snapshot *simdisk.Mem) {
	m.rack.kill(m)
	m.disk = snapshot
	identity, err := datadir.OpenIdentity(m.disk, rackDir, "")
	if err == nil {
		err = identity.Update(func(id *datadir.Identity) error { id.SetBack = restored.Evidence; return nil })
	}
	if err != nil {
		m.rack.t.Fatal(err)
	}
}

func TestDeclaredRestoreWaitsForTheNewestData(t *testing.T) {
	t.Parallel()
	for count := 1; count <= 3; count++ {
		t.Run(fmt.Sprint(count, " restored"), func(t *testing.T) {
			withRack(t, 3, nil, func(r *rack) {
				roles := r.roles()
				newest, first, second := roles[0], roles[1], roles[2]
				r.kill(second)
				snapshot := first.disk.KillClone()
				r.set("lock", "ada")
				r.kill(newest, first)
				first.disk = snapshot
				for _, m := range []*rackMachine{first, second, newest}[:count] {
					m.restore(m.disk)
				}
				r.start(first, second)
				r.mustNotLead(first, second)
				r.awaitDisk(first, first, "waits for "+newest.name)
				r.awaitDisk(second, first, "If you cannot: Stop all nodes")
				r.start(newest)
				r.awaitWhole()
				r.mustHave("lock", "ada")
			})
		})
	}
}

func TestSingleNodeComesBackFromADeclaredRestore(t *testing.T) {
	t.Parallel()
	withRack(t, 1, nil, func(r *rack) {
		m := r.machines[0]
		for range 2 {
			m.restore(m.disk.KillClone())
			m.start()
			r.awaitWhole()
			r.mustHave("first", "1")
		}
	})
}

func TestDeclaredSnapshotFromBeforeTheClusterGrewWaitsForItsSeeds(t *testing.T) {
	t.Parallel()
	withRack(t, 1, nil, func(r *rack) {
		first := r.machines[0]
		alone := first.disk.KillClone()
		second, third := r.add(), r.add()
		r.awaitWhole()
		r.set("order", "paid")
		r.work()
		first.restore(alone)
		second.restore(second.disk.KillClone())
		third.restore(third.disk.KillClone())
		first.start()
		r.mustNotLead(first)
		r.awaitDisk(first, first, "10.0.0.3:10379 of --join")
		second.startSlowly(15 * time.Second)
		third.startSlowly(15 * time.Second)
		r.mustNotLead(first)
		r.awaitWhole()
		r.mustHave("order", "paid")
	})
}

// The node's later directory is lost, and may have had the only copy of a write.
func TestSnapshotFromBeforeAHealingDoesNotWaitForItsOwnNode(t *testing.T) {
	t.Parallel()
	withRack(t, 3, nil, func(r *rack) {
		second, third := r.machines[1], r.machines[2]
		snapshot := third.disk.KillClone()
		third.restore(snapshot.KillClone())
		third.start()
		r.awaitWhole()
		r.work()
		second.restore(second.disk.KillClone())
		third.restore(snapshot)
		r.start(second, third)
		r.awaitDisk(third, third, "they may lack writes of n3")
	})
}
