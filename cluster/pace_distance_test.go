package cluster

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/raftcask/raftcask/cluster/internal/clustertest"
	"github.com/raftcask/raftcask/internal/data/keyspace"
)

const testTrip = 40 * time.Millisecond

// farPeers gives each call a round trip.
type farPeers struct{ Peers }

func (p farPeers) Call(ctx context.Context, addr string, ch Channel, req []byte) ([]byte, error) {
	time.Sleep(testTrip / 2)
	defer time.Sleep(testTrip / 2)
	return p.Peers.Call(ctx, addr, ch, req)
}

// farNodes returns three nodes that have measured the round trips between them.
func farNodes(t *testing.T) (c *testCluster, leader, a, b *testNode) {
	clustertest.Delay(t, testTrip/2)
	c, leader, a, b = threeNodes(t, func(cfg *Config) { cfg.Peers = farPeers{cfg.Peers} })
	clustertest.While(t, "requests do not overlap", func() bool {
		return slices.ContainsFunc(c.running(), func(n *testNode) bool { return n.group.Gap() == 0 || n.group.Level() < keyspace.KnownLevel })
	})
	time.Sleep(time.Second) // until raft has sent a request since
	return c, leader, a, b
}

// medianTrips begins n requests, 2 ms apart, and returns the median of their times in round trips.
func medianTrips(t *testing.T, n int, request func(i int) error) float64 {
	var running sync.WaitGroup
	times := make([]time.Duration, n)
	for i := range times {
		running.Go(func() {
			began := time.Now()
			if err := request(i); err != nil {
				t.Errorf("request %d: %v", i, err)
			}
			times[i] = time.Since(began)
		})
		time.Sleep(2 * time.Millisecond)
	}
	running.Wait()
	slices.Sort(times)
	return float64(times[n/2]) / float64(testTrip)
}

func TestFarNodesNeedOneRoundTripForARequest(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c, leader, follower, _ := farNodes(t)
		check := func(what string, request func(i int) error) {
			if trips := medianTrips(t, 100, request); trips > 1.12 {
				t.Errorf("%s takes %.2f round trips", what, trips)
			}
		}
		check("a write", func(i int) error { return tryPut(leader, fmt.Sprint(i), "v") })
		check("a read at the leader", func(int) error { return leader.group.ConfirmLeader(t.Context()) })
		c.awaitValue(follower, "99", "v")
		read := func(int) error { _, err := follower.ReadHere(t.Context()); return err }
		clustertest.Until(t, time.Minute, func() error { return read(0) })
		check("a read at a follower", read)
	})
}

func TestFarFollowerCatchesUpMuchFasterThanItFellBehind(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c, leader, follower, _ := farNodes(t)
		c.isolate(follower, true)
		medianTrips(t, 1500, func(i int) error { return tryPut(leader, fmt.Sprint(i), "v") })
		c.isolate(follower, false)
		before := follower.group.AppliedIndex()
		clustertest.While(t, "the follower gets nothing", func() bool { return follower.group.AppliedIndex() == before })
		began := time.Now()
		if c.awaitValue(follower, "1499", "v"); time.Since(began) > 15*testTrip {
			t.Errorf("the follower needs %s for the entries of 3 s", time.Since(began))
		}
	})
}

func TestRequestsOverlapOnlyWhereTheRoundTripDominates(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct{ trip, sync, want time.Duration }{
		{ms / 5, ms / 10, 0}, {2 * ms, 5 * ms, 0}, {48 * ms, ms, 4 * ms}, {48 * ms, 10 * ms, 10 * ms},
	} {
		if got := gapFor(c.trip, c.sync); got != c.want {
			t.Errorf("%+v: the gap is %s", c, got)
		}
	}
}

func TestNearNodesWaitForEachAnswer(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		_, leader, follower, _ := threeNodes(t, nil)
		time.Sleep(5 * time.Second)
		if _, known := leader.RoundTrip(follower.ID()); !known || leader.group.Gap() != 0 || (replicas{leader.group}).Far(follower.ID()) {
			t.Errorf("the round trip is known: %v; the gap is %s", known, leader.group.Gap())
		}
	})
}
