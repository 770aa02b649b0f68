package server

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftcask/raftcask/cluster"
	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// mustNotLead fails if one of the machines leads within ten seconds.
func (r *rack) mustNotLead(machines ...*rackMachine) {
	r.t.Helper()
	for range 100 {
		time.Sleep(100 * time.Millisecond)
		for _, m := range machines {
			if n := m.node(); n != nil && n.Group().IsLeader() {
				r.t.Fatalf("%s leads without an acknowledged write", m.name)
			}
		}
	}
}

func TestNodeThatWasRolledBackLosesNoWrite(t *testing.T) {
	t.Parallel()
	for name, restoredRole := range map[string]int{"follower": 1, "leader": 0} {
		t.Run(name, func(t *testing.T) {
			withRack(t, 3, nil, func(r *rack) {
				roles := r.roles()
				restored, whole, away := roles[restoredRole], roles[1-restoredRole], roles[2]
				snapshot := restored.disk.KillClone()
				r.work()
				r.kill(away)
				r.set("order", "paid")
				r.kill(restored, whole)
				restored.disk = snapshot
				r.start(restored, away)
				r.mustNotLead(restored, away)
				r.awaitDisk(away, restored, "waits for "+whole.name)

				r.kill(restored) // the verdict outlasts a restart
				r.start(restored, whole)
				r.awaitWhole()
				r.mustHave("order", "paid")
			})
		})
	}
}

// The node has forgotten its votes too, so it is not enough that the leader sends the entries
// again.
func TestNodeThatWasRolledBackBesideALeaderComesBackAsANewOne(t *testing.T) {
	t.Parallel()
	withRack(t, 3, nil, func(r *rack) {
		restored := r.roles()[1]
		snapshot, id := restored.disk.KillClone(), restored.node().ID()
		r.work()
		r.kill(restored)
		restored.disk = snapshot
		r.start(restored)
		r.awaitWhole()
		st := restored.node().Status(r.t.Context())
		if st.RaftID == id || st.Disk == nil || st.Disk.Fault != datadir.RolledBack {
			r.t.Errorf("it goes on as %s, with %+v", st.RaftID, st.Disk)
		}
		r.mustHave("tick", "4")
	})
}

// Only the candidate reaches both the node that remembers and the one that was set back. The node
// that remembers has a short log, and the candidate was away before the copy was made.
func TestCandidateCarriesTheWatermarksBetweenItsVoters(t *testing.T) {
	t.Parallel()
	withRack(t, 5, nil, func(r *rack) {
		roles := r.roles()
		restored, observer, candidate := roles[2], roles[3], roles[4]
		snapshot := restored.disk.KillClone()
		r.kill(candidate)
		r.net.Cut(roles[0].ip, observer.ip) // it gets no entries, but still hears the followers
		r.work()
		r.kill(observer)
		r.set("order", "paid")
		r.kill(r.machines...)
		restored.disk = snapshot
		r.net.Cut(restored.ip, observer.ip)
		r.net.Cut(observer.ip, restored.ip)
		r.start(restored, observer, candidate)
		r.mustNotLead(restored, observer, candidate)
	})
}

func TestSnapshotsOfAllVolumesComeBackWithTheNewest(t *testing.T) {
	t.Parallel()
	withRack(t, 3, nil, func(r *rack) {
		var snapshots []*simdisk.Mem
		for _, m := range r.machines {
			r.set("newest", m.name)
			r.work()
			snapshots = append(snapshots, m.disk.KillClone())
		}
		r.set("newest", "in-no-snapshot")
		r.kill(r.machines...)
		for i, m := range r.machines {
			m.disk = snapshots[i]
		}
		r.start(r.machines[:2]...)
		r.mustNotLead(r.machines...)
		r.start(r.machines[2])
		r.awaitWhole()
		r.mustHave("newest", "n3")
	})
}

func TestReadmittedNodeElectsNoOlderLog(t *testing.T) {
	t.Parallel()
	withRack(t, 3, nil, func(r *rack) {
		roles := r.roles()
		newest, restored := roles[0], roles[1:]
		snapshots := []*simdisk.Mem{restored[0].disk.KillClone(), restored[1].disk.KillClone()}
		r.set("order", "paid")
		r.work()
		r.kill(r.machines...)
		restored[0].disk, restored[1].disk = snapshots[0], snapshots[1]
		newest.change = func(cfg *Config) { cfg.Timing.Heartbeat = time.Minute } // it answers, but begins no election
		r.start(newest)
		time.Sleep(time.Second)
		r.start(restored...)
		r.await("both are readmitted", func() bool { return strings.Count(r.log.String(), "but all members answer") == 2 })
		r.kill(newest)
		r.mustNotLead(restored...)
		newest.change = nil
		r.start(newest)
		r.awaitWhole()
		r.mustHave("order", "paid")
	})
}

// Nobody of the new majority has seen the node commit anything after the copy.
func TestLastCopyIsKeptAndRaisesTheAlarm(t *testing.T) {
	t.Parallel()
	withRack(t, 3, nil, func(r *rack) {
		roles := r.roles()
		whole, restored, away := roles[0], roles[1], roles[2]
		snapshot := restored.disk.KillClone()
		r.kill(away)
		r.set("earlier", "written-and-kept")
		r.set("order", "paid")
		time.Sleep(3 * time.Second)
		r.kill(whole, restored)
		restored.disk = snapshot
		r.start(restored, away)
		r.set("later", "1")
		r.start(whole)
		r.awaitDisk(away, whole, "last copy")
		r.set("later", "2")
		if got := whole.do("RAFTCASK READ ANY GET later"); got == "$-1" {
			r.t.Error("it serves its own history")
		}
		if got, _, _, _ := whole.node().Group().ReadTx().Get([]byte("order")); string(got) != "paid" {
			r.t.Errorf("its last write is %q", got)
		}

		r.kill(whole) // the alarm outlasts a restart, also of a node that was set back too
		identity, err := datadir.OpenIdentity(whole.disk, rackDir, "")
		if err == nil {
			err = identity.Update(func(id *datadir.Identity) error { id.RolledBack = "a peer remembers more"; return nil })
		}
		if err != nil {
			r.t.Fatal(err)
		}
		r.start(whole)
		r.awaitDisk(away, whole, "acknowledged writes may be lost")

		r.kill(whole) // damage does not make it give the writes up either
		whole.flip("written-and-kept")
		r.start(whole)
		r.awaitPerson(away, whole, "raftcask cask salvage")
		if whole.hasSetAside() {
			r.t.Error("the last copy was set aside")
		}
	})
}

func TestIdleClusterSavesNoWatermarks(t *testing.T) {
	t.Parallel()
	withRack(t, 3, nil, func(r *rack) {
		m := r.roles()[1]
		r.kill(m)
		var saved atomic.Int32
		m.hook = func(op simdisk.Op) *simdisk.Fault {
			if op.Kind == simdisk.OpCreate && strings.Contains(op.Name, datadir.WatermarksFile) {
				saved.Add(1)
			}
			return nil
		}
		r.start(m)
		r.work()
		time.Sleep(3 * time.Second)
		busy := saved.Load()
		if time.Sleep(30 * time.Second); busy == 0 || saved.Load() != busy {
			r.t.Errorf("the watermarks were saved %d times under load, and %d times without", busy, saved.Load()-busy)
		}
	})
}

// The others have held an election of the same term as the one that they have forgotten, and have
// written past the end of its log. So terms and indexes do not show what they lack.
func TestDamagedLastCopyIsKeptWhenItsTermWasUsedAgain(t *testing.T) {
	t.Parallel()
	withRack(t, 3, nil, func(r *rack) {
		roles := r.roles()
		away, whole, restored := roles[0], roles[1], roles[2]
		snapshot := restored.disk.KillClone()
		r.kill(away)
		r.set("order", "paid")
		time.Sleep(3 * time.Second)
		r.kill(whole, restored)
		restored.disk = snapshot
		r.start(restored, away)
		r.work()
		whole.flipAt(rackStore+"/MANIFEST", 40)
		r.start(whole)
		r.awaitDisk(away, whole, "acknowledged writes may be lost")

		r.kill(whole) // the verdict is saved
		whole.flipAt(rackDir+"/"+datadir.WatermarksFile, 40)
		r.start(whole)
		r.awaitDisk(away, whole, "acknowledged writes may be lost")
		if time.Sleep(10 * time.Second); whole.ready() || whole.hasSetAside() {
			r.t.Error("the last copy of an acknowledged write was given up")
		}
	})
}

func TestStoreThatCannotBeComparedIsKept(t *testing.T) {
	t.Parallel()
	withRack(t, 3, nil, func(r *rack) {
		m := r.roles()[1]
		id := m.node().ID()
		r.kill(m)
		m.flipAt(rackDir+"/"+datadir.WatermarksFile, 40)
		r.restartDamaged(m)
		r.awaitWhole()
		kept := rackStore + "/kept-" + id
		if disk := m.node().Status(r.t.Context()).Disk; !strings.Contains(disk.String(), kept) {
			r.t.Errorf("the status says: %s", disk)
		}
		r.work()
		r.restartDamaged(m) // a later healing leaves it too
		r.awaitWhole()
		if names, _ := m.disk.List(kept); !slices.Contains(names, "MANIFEST") {
			r.t.Error("the old store was deleted on doubt")
		}
	})
}

// add starts another machine, which joins.
func (r *rack) add() *rackMachine {
	n := len(r.machines) + 1
	m := &rackMachine{rack: r, name: fmt.Sprint("n", n), ip: netip.AddrFrom4([4]byte{10, 0, 0, byte(n)}), disk: simdisk.NewMem()}
	m.free.Store(1 << 40)
	r.machines = append(r.machines, m)
	for _, each := range r.machines {
		each.change = func(cfg *Config) { cfg.BootstrapExpect, cfg.Policy.Voters = 0, 3 }
	}
	m.start()
	r.await(m.name+" has joined", func() bool { return m.node() != nil && m.node().CatchUp(r.t.Context()) == nil })
	return m
}

func TestNodeThatKnowsItWasRolledBackDoesNotLeadAlone(t *testing.T) {
	t.Parallel()
	withRack(t, 1, nil, func(r *rack) {
		first := r.machines[0]
		snapshot := first.disk.KillClone()
		observer, away := r.add(), r.add()
		r.awaitWhole()
		r.set("order", "paid")
		r.work()
		r.kill(first, away)
		first.disk = snapshot
		r.start(first)
		r.awaitDisk(first, first, "waits for "+away.name)
		r.kill(observer)
		r.mustNotLead(first)
		r.kill(first)
		r.start(first)
		time.Sleep(time.Second)
		r.mustNotLead(first)
		r.start(observer, away)
		r.awaitWhole()
		r.mustHave("order", "paid")
	})
}

// putAllBack restores every machine from a snapshot. Those of later machines are newer.
func (r *rack) putAllBack() {
	var snapshots []*simdisk.Mem
	for _, m := range r.machines {
		r.set("newest", m.name)
		r.work()
		snapshots = append(snapshots, m.disk.KillClone())
	}
	r.kill(r.machines...)
	for i, m := range r.machines {
		m.disk = snapshots[i]
	}
}

func TestRestoreThatMayLoseAWriteAsksForAPerson(t *testing.T) {
	t.Parallel()
	for name, restore := range map[string]func(r *rack){
		"a store is damaged": func(r *rack) { r.putAllBack(); r.machines[0].flipAt(rackStore+"/MANIFEST", 40) },
		"a disk is empty":    func(r *rack) { r.putAllBack(); r.machines[0].disk = simdisk.NewMem() },
		"manual repair": func(r *rack) {
			r.putAllBack()
			r.machines[2].change = func(cfg *Config) { cfg.ManualRepair = true }
		},
	} {
		t.Run(name, func(t *testing.T) {
			withRack(t, 3, nil, func(r *rack) {
				restore(r)
				for _, m := range slices.Backward(r.machines) {
					r.start(m)
					time.Sleep(time.Second)
				}
				r.mustNotLead(r.machines...)
				r.awaitPerson(r.machines[2], r.machines[1], "raftcask recover")
			})
		})
	}
}

func TestUndeclaredRestoreGoesOnWithTheNewestDataOfAStandby(t *testing.T) {
	t.Parallel()
	withRack(t, 3, nil, func(r *rack) {
		standby := r.add()
		r.putAllBack()
		for _, m := range slices.Backward(r.machines) {
			r.start(m)
			time.Sleep(time.Second)
		}
		r.awaitReady()
		r.mustHave("newest", standby.name)
	})
}

func TestRestoreWaitsForAStandbyThatMayHaveMore(t *testing.T) {
	t.Parallel()
	withRack(t, 3, nil, func(r *rack) {
		standby := r.add()
		r.work()
		r.kill(standby)
		r.machines = r.machines[:3]
		r.putAllBack()
		r.start(r.machines...)
		r.mustNotLead(r.machines...)
		r.awaitDisk(r.machines[2], r.machines[0], "waits for "+standby.name)
		r.machines = append(r.machines, standby)
		r.start(standby)
		r.await("all serve", func() bool { return !slices.ContainsFunc(r.machines, func(m *rackMachine) bool { return !m.ready() }) })
		r.mustHave("newest", "n3")
	})
}

// rollBackUnnoticed writes "order" without one node, and sets another one back before anybody has
// its new watermark. Only the leader still runs afterwards.
func (r *rack) rollBackUnnoticed() (whole, restored, away *rackMachine) {
	roles := r.roles()
	whole, restored, away = roles[0], roles[1], roles[2]
	r.kill(away)
	snapshot := restored.disk.KillClone()
	r.set("order", "paid")
	r.kill(restored)
	restored.disk = snapshot
	return whole, restored, away
}

// refuseCalls lets one machine open no connection to the others.
func (r *rack) refuseCalls(from *rackMachine) (heal func()) {
	var heals []func()
	for _, to := range r.machines {
		if to != from {
			heals = append(heals, r.net.Refuse(from.ip, to.ip))
		}
	}
	return func() {
		for _, heal := range heals {
			heal()
		}
	}
}

func TestRollbackLosesNoWriteThatAVoterWhichCannotCallHasApplied(t *testing.T) {
	t.Parallel()
	withRack(t, 3, nil, func(r *rack) {
		whole, restored, away := r.rollBackUnnoticed()
		heal := r.refuseCalls(whole)
		r.start(restored, away)
		r.mustNotLead(restored, away)
		heal()
		r.awaitWhole()
		r.mustHave("order", "paid")
	})
}

// The voter with the write never answers for 5 s without calling.
func TestRollbackLosesNoWriteIfAnOutageInterruptsTheElection(t *testing.T) {
	t.Parallel()
	withRack(t, 3, nil, func(r *rack) {
		whole, restored, away := r.rollBackUnnoticed()
		r.kill(whole) // it forgets that the write is committed
		heal := r.refuseCalls(whole)
		r.start(whole, restored, away)
		time.Sleep(2 * time.Second)
		healRestored, healAway := r.refuseCalls(restored), r.refuseCalls(away)
		time.Sleep(6 * time.Second)
		healRestored()
		healAway()
		time.Sleep(2 * time.Second)
		heal()
		if leader := r.leader(); leader != whole {
			r.t.Fatalf("%s leads without an acknowledged write: GET gives %s", leader.name, leader.do("GET order"))
		}
		r.awaitWhole()
		r.mustHave("order", "paid")
	})
}

func TestNodeThatStillLoadsItsKeysLosesNoWrite(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		subnet    byte
		roundTrip time.Duration
	}{"same addresses": {}, "new addresses": {subnet: 2}, "distant nodes": {roundTrip: 300 * time.Millisecond}} {
		t.Run(name, func(t *testing.T) {
			withRack(t, 3, nil, func(r *rack) {
				roles := r.roles()
				whole, restored, away := roles[0], roles[1], roles[2]
				r.kill(away)
				snapshot := restored.disk.KillClone()
				r.set("order", "paid")
				r.work()
				r.kill(whole, restored)
				restored.disk = snapshot
				for i, m := range r.machines {
					m.ip = netip.AddrFrom4([4]byte{10, 0, c.subnet, byte(i + 1)})
				}
				if c.roundTrip > 0 {
					r.moveApart(c.roundTrip)
				}
				whole.startSlowly(20 * time.Second)
				time.Sleep(time.Second)
				r.start(restored, away)
				r.mustNotLead(restored, away)
				offered := func() bool {
					return slices.ContainsFunc(away.node().Places(), func(p cluster.Place) bool { return p.Alive && datadir.NameOf(p.RaftID) == whole.name })
				}
				if offered() {
					r.t.Error("clients are sent to a node that answers nothing")
				}
				r.awaitWhole()
				r.mustHave("order", "paid")
				r.await("clients are sent to the node", offered)
			})
		})
	}
}
