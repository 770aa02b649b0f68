package server

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"regexp"
	"runtime/debug"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/internal/data/restored"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// restore stops a machine, gives it a snapshot, and does what "raftcask cask mark-restored" does.
func (m *rackMachine) restore(snapshot *simdisk.Mem, members ...string) {
	m.rack.kill(m)
	m.disk = snapshot
	identity, err := datadir.OpenIdentity(m.disk, rackDir, "")
	if err == nil {
		err = identity.Update(func(id *datadir.Identity) error { id.RolledBack = restored.Declare(members); return nil })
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

// addReplica adds a read replica that keeps only about so much of its log.
func (r *rack) addReplica(logBytes int64) *rackMachine {
	m := &rackMachine{rack: r, name: "replica", ip: r.machines[len(r.machines)-1].ip.Next(), disk: simdisk.NewMem()}
	m.free.Store(1 << 40)
	r.machines = append(r.machines, m)
	before := r.machines[0].change
	joins := func(cfg *Config) {
		if before != nil {
			before(cfg)
		}
		cfg.BootstrapExpect = 0
	}
	for _, each := range r.machines {
		each.change = joins
	}
	m.change = func(cfg *Config) {
		joins(cfg)
		cfg.NonVoter = true
		cfg.Limits.SnapshotBytes, cfg.Limits.TrailingBytes = 2*logBytes, logBytes
	}
	m.start()
	r.awaitReady()
	return m
}

func (r *rack) awaitReady() {
	r.t.Helper()
	r.await("all nodes are ready", func() bool {
		return !slices.ContainsFunc(r.machines, func(m *rackMachine) bool { return !m.ready() })
	})
}

// restoreBefore stops and marks all nodes. Only the last machine keeps what happens in later.
func (r *rack) restoreBefore(later func()) {
	snapshots := r.snapshotVolumes()
	later()
	r.set("order", "paid")
	time.Sleep(2 * time.Second)
	r.kill(r.machines...)
	last := len(r.machines) - 1
	snapshots = append(snapshots[:last], r.machines[last].disk)
	for i, m := range r.machines {
		m.restore(snapshots[i])
	}
}

// writePages writes pages of 32 KiB in a new term.
func (r *rack) writePages(count int) {
	leader := r.leader()
	r.kill(leader)
	leader.start()
	r.awaitReady()
	for i := range count {
		r.set(fmt.Sprint("page", i), restoredPage)
	}
	time.Sleep(time.Second)
}

var restoredPage = strings.Repeat("x", 32<<10)

func TestRestoredClusterServesTheNewestDataOfItsReplica(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		voters   int
		logBytes int64
	}{
		"one voter, from the log":         {1, 64 << 20},
		"three voters, from the snapshot": {3, 32 << 10},
	} {
		t.Run(name, func(t *testing.T) {
			withRack(t, c.voters, nil, func(r *rack) {
				replica := r.addReplica(c.logBytes)
				r.restoreBefore(func() { r.writePages(40) })
				r.start(r.machines[:c.voters]...)
				r.awaitDisk(r.machines[0], r.machines[0], "waits for replica")
				replica.start()
				r.awaitReady()
				r.mustHave("order", "paid")
				r.mustHave("page0", restoredPage)
				merged := regexp.MustCompile(`adopted a snapshot.*reason="the cluster has no leader.*merged=true`)
				if merged.MatchString(r.log.String()) != (c.voters == 3) {
					t.Errorf("the log does not tell of the right kind of copy:\n%s", r.log.String())
				}
				r.set("order", "sent")
				r.mustHave("order", "sent")
			})
		})
	}
}

// A volume that was just restored can be very slow, and its node first checks its hints.
func TestRestoredVoterGetsASnapshotThatTakesMinutesToPrepare(t *testing.T) {
	t.Parallel()
	withRack(t, 1, nil, func(r *rack) {
		voter, replica := r.machines[0], r.addReplica(32<<10)
		r.restoreBefore(func() { r.writePages(80) })
		var delayed atomic.Int32
		replica.hook = func(op simdisk.Op) *simdisk.Fault {
			if op.Kind == simdisk.OpRead && bytes.Contains(debug.Stack(), []byte("BeginTransfer")) && delayed.Add(1) <= 2 {
				time.Sleep(time.Minute)
			}
			return nil
		}
		r.start(voter, replica)
		time.Sleep(2 * time.Minute)
		r.awaitReady()
		r.mustHave("order", "paid")
		if log := r.log.String(); delayed.Load() < 2 || strings.Count(log, "checking the hints") != 1 {
			t.Errorf("the snapshot has met %d slow reads:\n%s", delayed.Load(), log)
		}
	})
}

func TestRestoredVotersTakeTheDataOfAStandbyThatJoinedLater(t *testing.T) {
	t.Parallel()
	withRack(t, 3, nil, func(r *rack) {
		r.restoreBefore(func() { r.add() })
		r.start(r.machines...)
		r.awaitReady()
		r.mustHave("order", "paid")
	})
}

func TestPowerCutsDuringTheCopyFromAReplicaLoseNothing(t *testing.T) {
	t.Parallel()
	withRack(t, 1, nil, func(r *rack) {
		voter, replica := r.machines[0], r.addReplica(32<<10)
		r.restoreBefore(func() { r.writePages(3) })
		disk, newest := voter.disk, replica.disk.KillClone()
		var copying atomic.Bool
		cuts := make(chan *simdisk.Mem, 1000)
		voter.hook = func(op simdisk.Op) *simdisk.Fault {
			if copying.Load() && op.Kind == simdisk.OpSync && !strings.Contains(r.log.String(), "copied the newest data") {
				return &simdisk.Fault{Linger: func() { cuts <- disk.CrashClone(rand.New(rand.NewPCG(uint64(op.Seq), 0))) }}
			}
			return nil
		}
		voter.start()
		r.awaitDisk(voter, voter, "waits for replica")
		copying.Store(true)
		replica.start()
		r.awaitReady()
		if len(cuts) == 0 {
			t.Error("the copy has synced nothing")
		}
		for len(cuts) > 0 {
			r.kill(voter, replica)
			voter.disk, replica.disk = <-cuts, newest.KillClone()
			r.start(voter, replica)
			r.await("the voter has the newest data", func() bool { return voter.do("GET order") == "paid" })
		}
	})
}

func TestRestoredVoterKeepsItsWritesIfTheReplicaHasAnotherHistory(t *testing.T) {
	t.Parallel()
	withRack(t, 1, nil, func(r *rack) {
		voter, replica := r.machines[0], r.addReplica(64<<20)
		old := voter.disk.KillClone()
		r.writePages(10)
		r.kill(voter, replica)
		voter.disk = old
		voter.start()
		r.set("lock", "bob")
		time.Sleep(time.Second)
		voter.restore(voter.disk.KillClone())
		replica.restore(replica.disk)
		r.start(voter, replica)
		r.awaitDisk(voter, voter, "they may lack writes of n1")
		r.mustNotLead(voter)
	})
}

func TestClusterThatShrankToOneNodeComesBackFromItsSnapshot(t *testing.T) {
	t.Parallel()
	withRack(t, 3, nil, func(r *rack) {
		roles := r.roles()
		last := roles[0]
		for _, m := range roles[1:] {
			r.await(m.name+" is removed", func() bool {
				last.do("RAFTCASK REMOVE " + m.name)
				return m.node() == nil || m.node().Removed()
			})
			r.kill(m)
		}
		r.work()
		last.restore(last.disk.KillClone())
		last.start()
		r.awaitDisk(last, last, "mark-restored DIR --members")
		last.restore(last.disk.KillClone(), last.name, "n4")
		last.start()
		r.awaitDisk(last, last, "n4 of --members")
		last.restore(last.disk.KillClone(), last.name)
		last.start()
		r.await("the node serves", func() bool { return last.do("GET tick") == "4" })
	})
}

func TestMembersThatTheOperatorLeavesOutAreStillAwaited(t *testing.T) {
	t.Parallel()
	withRack(t, 3, nil, func(r *rack) {
		r.kill(r.machines...)
		for _, m := range r.machines[:2] {
			m.restore(m.disk, "n1", "n2")
			m.start()
		}
		r.mustNotLead(r.machines[:2]...)
		r.awaitDisk(r.machines[0], r.machines[0], "waits for n3")
	})
}
