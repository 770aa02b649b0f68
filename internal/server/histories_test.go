package server

import (
	"fmt"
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
		withoutTimes, err := datadir.ReadMarks(old[0].disk, rackDir)
		if err == nil {
			err = datadir.WriteMarks(old[0].disk, rackDir, &withoutTimes)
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

// The copies know three voters of five, so they take themselves for a majority.
func TestCopiesFromBeforeTheClusterGrewStopWhenTheyMeetIt(t *testing.T) {
	t.Parallel()
	withRack(t, 3, nil, func(r *rack) {
		snapshots := []*simdisk.Mem{r.machines[0].disk.KillClone(), r.machines[1].disk.KillClone()}
		r.add()
		r.add()
		r.kill(r.machines...)
		for _, m := range r.machines {
			m.change = func(cfg *Config) { cfg.BootstrapExpect, cfg.Voters = 0, 5 }
		}
		r.start(r.machines...)
		r.awaitWhole()
		restored, others := r.machines[:2], r.machines[2:]
		r.kill(restored...)
		r.work()
		var heals []func()
		for i, m := range restored {
			m.disk = snapshots[i]
			for _, other := range others {
				heals = append(heals, r.net.Cut(m.ip, other.ip), r.net.Cut(other.ip, m.ip))
			}
		}
		r.start(restored...)
		r.await("the copies serve", func() bool { return restored[0].do("INCR split") == ":1" })
		for _, heal := range heals {
			heal()
		}
		for _, m := range restored {
			r.awaitDisk(others[0], m, "last copy")
		}
		r.set("later", "1")
	})
}
