package gossip

import (
	"fmt"
	"net/netip"
	"testing"
	"time"

	"github.com/raftcask/raftcask/cluster/internal/clustertest"
	"github.com/raftcask/raftcask/internal/rig/vtime"
	"github.com/raftcask/raftcask/internal/sys/network/simnet"
)

func host(i byte) netip.Addr { return netip.AddrFrom4([4]byte{10, 0, 0, i}) }

func gossipAddr(i byte) string { return netip.AddrPortFrom(host(i), 7946).String() }

func inVirtualTime(t *testing.T, test func(t *testing.T)) {
	t.Helper()
	vtime.Test(t, func(t *testing.T) {
		defer time.Sleep(time.Minute) // memberlist's goroutines outlast Close
		test(t)
	})
}

// runAt starts a node on host i of a simulated network.
func runAt(t *testing.T, net *simnet.Net, i byte, self Member, seeds ...string) (g *Gossip, stop func()) {
	t.Helper()
	g = New(clustertest.Quiet(), NewBook(self.ID))
	process := net.Start(host(i))
	if err := g.Start(&Options{Bind: gossipAddr(i), Logger: clustertest.Quiet(), Network: process}, self, seeds); err != nil {
		t.Fatal(err)
	}
	return g, func() {
		if err := g.Close(); err != nil {
			t.Error(err)
		}
		process.Kill()
	}
}

// The clock is virtual. A seed that knows of its cluster refuses a repeated init.
func TestSeedWithoutItsVolumeIsFoundBeforeItFoundsASecondCluster(t *testing.T) {
	for name, c := range map[string]struct {
		removed time.Duration // how long ago the cluster has forgotten the seed, if it has
		silent  byte          // further seeds, whose machines do not answer
		within  time.Duration
	}{
		"it has just stopped":     {within: 1500 * time.Millisecond},
		"it was just removed":     {removed: time.Millisecond, within: 1500 * time.Millisecond},
		"it was removed long ago": {removed: time.Minute, within: 1500 * time.Millisecond},
		"other machines are off":  {silent: 6, within: 3500 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T) {
				net, seeds := simnet.New(1), []string{host(1).String()} // without a port, it is asked in each round, as a name is
				for i := range c.silent {
					net.Cut(host(2), host(10+i))
					seeds = append(seeds, gossipAddr(10+i))
				}
				_, stop := runAt(t, net, 1, Member{ID: "seed", ClusterID: "c"})
				defer func() { stop() }()
				member, stopMember := runAt(t, net, 2, Member{ID: "member", ClusterID: "c"}, seeds...)
				defer stopMember()
				for round := range 10 {
					time.Sleep(20 * time.Second)
					stop()
					if c.removed > 0 {
						member.book.Forget(nil)
						time.Sleep(c.removed)
					}
					var empty *Gossip
					empty, stop = runAt(t, net, 1, Member{ID: fmt.Sprint("empty", round)})
					time.Sleep(c.within)
					if len(empty.book.InCluster()) == 0 {
						t.Fatalf("round %d: the seed knows no cluster after %v", round, c.within)
					}
				}
			})
		})
	}
}

func TestSilentMachinesOfOneNameCostOneTimeout(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		net := simnet.New(1)
		_, stopSeed := runAt(t, net, 1, Member{ID: "seed"})
		defer stopSeed()
		g, stop := runAt(t, net, 2, Member{ID: "member"})
		defer stop()
		net.Cut(host(2), host(3))
		net.Cut(host(2), host(4))
		began := time.Now()
		if err := g.Join([]string{gossipAddr(3), gossipAddr(4), gossipAddr(1)}); err != nil || time.Since(began) > tcpTimeout {
			t.Errorf("after %v of virtual time: %v", time.Since(began), err)
		}
	})
}

func knows(g *Gossip, id string) bool {
	_, alive := g.book.Look(id)
	return alive
}

// After "raftcask recover", a member of the old cluster still runs, and an emptied node has met it.
func TestOldMemberDoesNotKeepAnEmptiedNodeFromTheRecoveredCluster(t *testing.T) {
	for name, seeds := range map[string][]string{"both have each other in --join": {gossipAddr(2), gossipAddr(3)}, "only the emptied node has": nil} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T) {
				net := simnet.New(1)
				_, stopOld := runAt(t, net, 3, Member{ID: "old", ClusterID: "lost"})
				defer stopOld()
				_, stopEmptied := runAt(t, net, 2, Member{ID: "emptied"}, gossipAddr(1), gossipAddr(3))
				defer stopEmptied()
				for round := range 5 { // the periodic exchange may come in time once
					time.Sleep(time.Minute)
					recovered, stop := runAt(t, net, 1, Member{ID: fmt.Sprint("recovered", round), ClusterID: "new"}, seeds...)
					time.Sleep(8 * foundingMax) // it can take three attempts, and a pause may be half as long again
					if !knows(recovered, "emptied") || knows(recovered, "old") {
						t.Errorf("round %d: the recovered node knows %v", round, recovered.book.Alive())
					}
					stop()
				}
			})
		})
	}
}

func TestClusterDoesNotTakeTheNewNodesOfAnother(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		net := simnet.New(1)
		there, stopThere := runAt(t, net, 1, Member{ID: "there", ClusterID: "b"})
		defer stopThere()
		_, stopNew := runAt(t, net, 2, Member{ID: "new"}, gossipAddr(1))
		defer stopNew()
		time.Sleep(time.Second)
		here, stop := runAt(t, net, 3, Member{ID: "here", ClusterID: "a"}, gossipAddr(1))
		defer stop()
		time.Sleep(time.Minute)
		if !knows(there, "new") || knows(here, "new") || here.Failure().Cause != OtherCluster {
			t.Errorf("it knows %v, and has the failure %+v", here.book.Alive(), here.Failure())
		}
	})
}
