package server

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// forkHistory lets a majority go on from snapshots, unnoticed. The other machines are down, and have
// the key "order", after so many elections.
func (r *rack) forkHistory(elections int) (old, majority []*rackMachine) {
	old, majority = r.machines[:len(r.machines)/2], r.machines[len(r.machines)/2:]
	var snapshots []*simdisk.Mem
	for _, m := range majority {
		snapshots = append(snapshots, m.disk.KillClone())
	}
	for range elections {
		r.await("a transfer", func() bool { return r.leader().node().Group().Transfer(r.t.Context(), "") == nil })
	}
	for range 20 {
		r.set("order", "paid")
	}
	r.work()
	r.kill(r.machines...)
	for i, m := range majority {
		m.disk = snapshots[i]
	}
	r.start(majority...)
	r.leader()
	time.Sleep(2 * time.Second)
	return old, majority
}

// startSlowly starts a node that needs so long to open its store.
func (m *rackMachine) startSlowly(loading time.Duration) {
	load := sync.OnceFunc(func() { time.Sleep(loading) })
	m.hook = func(op simdisk.Op) *simdisk.Fault {
		if strings.HasSuffix(op.Name, "MANIFEST") {
			load()
		}
		return nil
	}
	m.start()
}

// Clients only read in the new history.
func TestNodeWithAnotherHistoryStopsNoMajority(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ nodes, elections int }{{3, 0}, {3, 1}, {3, 4}, {5, 4}} {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			withRack(t, c.nodes, nil, func(r *rack) {
				old, majority := r.forkHistory(c.elections)
				leader := r.leader().node().Group()
				term := leader.LeaderTerm()
				for _, m := range old {
					m.startSlowly(3 * time.Second)
				}
				for range 100 {
					time.Sleep(100 * time.Millisecond)
					if leader.LeaderTerm() != term {
						r.t.Fatal("the majority has lost its leader")
					}
				}
				for _, m := range old {
					r.awaitDisk(majority[0], m, "last copy")
				}
				r.kill(r.machines...) // nothing that they have heard stops them later
				r.start(majority...)
				r.set("later", "1")
			})
		})
	}
}

func TestMajorityComesBackAfterWatermarksOfAnEarlierRelease(t *testing.T) {
	t.Parallel()
	withRack(t, 3, nil, func(r *rack) {
		old, majority := r.forkHistory(4)
		r.set("later", "1")
		withoutTimes, err := datadir.ReadWatermarks(old[0].disk, rackDir)
		if err == nil {
			err = datadir.WriteWatermarks(old[0].disk, rackDir, &withoutTimes)
		}
		if err != nil {
			r.t.Fatal(err)
		}
		r.start(old...)
		r.awaitDisk(majority[0], old[0], "last copy")
		r.await("the majority serves its history", func() bool { return majority[0].do("GET later") == "1" })
	})
}

func TestTwoHistoriesWithoutAMajorityAskForAPerson(t *testing.T) {
	t.Parallel()
	withRack(t, 3, nil, func(r *rack) {
		old, majority := r.forkHistory(4)
		r.kill(majority[1])
		time.Sleep(2 * time.Second)
		r.start(old...)
		r.mustNotLead(r.machines...)
		if problem := majority[0].node().Status(r.t.Context()).Problem; !strings.Contains(problem, "two histories") {
			r.t.Errorf("the status says %q", problem)
		}
		r.start(majority[1])
		r.awaitDisk(majority[0], old[0], "last copy")
		r.set("later", "1")
	})
}

// The copies know too few voters, so they take themselves for a majority. Each start raises their term.
func TestCopiesFromBeforeTheClusterGrewStopWhenTheyMeetIt(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		voters, starts    int
		clusterWritesLast bool
	}{{1, 3, true}, {3, 1, false}, {3, 1, true}, {3, 4, true}} {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			withRack(t, c.voters, nil, func(r *rack) {
				copies, others, reconnect := r.growAndCutOffCopies()
				for range c.starts {
					r.kill(copies...)
					r.start(copies...)
					r.await("the copies serve", func() bool { return copies[0].do("SET split 1") == "+OK" })
					time.Sleep(time.Second)
				}
				writes := func() bool { return others[0].do("SET order paid") == "+OK" }
				if c.clusterWritesLast {
					r.await("the cluster writes", writes)
				}
				reconnect()
				time.Sleep(20 * time.Second)
				r.await("the cluster goes on", writes)
				if slices.ContainsFunc(copies, (*rackMachine).ready) {
					r.t.Error("the copies still serve")
				}
			})
		})
	}
}

// growAndCutOffCopies adds two voters. Then it stops a majority of the first ones, sets them back,
// and cuts them off.
func (r *rack) growAndCutOffCopies() (copies, others []*rackMachine, reconnect func()) {
	var snapshots []*simdisk.Mem
	for _, m := range r.machines[:len(r.machines)/2+1] {
		snapshots = append(snapshots, m.disk.KillClone())
	}
	r.add()
	r.add()
	r.kill(r.machines...)
	for _, m := range r.machines {
		m.change = func(cfg *Config) { cfg.BootstrapExpect, cfg.Policy.Voters = 0, len(r.machines) }
	}
	r.start(r.machines...)
	r.awaitWhole()
	r.work()
	copies, others = r.machines[:len(snapshots)], r.machines[len(snapshots):]
	r.kill(copies...)
	r.work()
	var heals []func()
	for i, m := range copies {
		m.disk = snapshots[i]
		for _, other := range others {
			heals = append(heals, r.net.Cut(m.ip, other.ip), r.net.Cut(other.ip, m.ip))
		}
	}
	return copies, others, func() {
		for _, heal := range heals {
			heal()
		}
	}
}
