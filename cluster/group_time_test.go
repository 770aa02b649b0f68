package cluster

import (
	"errors"
	"fmt"
	"math"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/cluster/internal/clock"
	"github.com/raftcask/raftcask/cluster/internal/clustertest"
	"github.com/raftcask/raftcask/internal/command"
)

// sleepyCluster runs on one computer, which can be suspended. No time passes for the processes
// meanwhile, but the computer's uptime and its wall clock go on.
func sleepyCluster(t *testing.T) (c *testCluster, suspend func(length time.Duration)) {
	var asleep atomic.Int64
	boot := time.Now()
	c = newTestCluster(t, func(cfg *Config) {
		cfg.Host.SinceBoot = func() (string, time.Duration) {
			return "the only boot", time.Since(boot) + time.Duration(asleep.Load())
		}
		cfg.Engine.Now = func() time.Time { return time.Now().Add(time.Duration(asleep.Load())) }
	})
	return c, func(length time.Duration) { asleep.Add(int64(length)) }
}

// rebooted is the uptime of a machine that restarts whenever its node does.
func rebooted() (string, time.Duration) { return "", 0 }

// putFor writes a key that has a time to live.
func putFor(n *testNode, key string, life time.Duration) error {
	return errors.Join(n.group.Propose(n.ctx, 1, 256, func(tx *Tx, _ int) {
		_ = tx.Put([]byte(key), []byte("v"), tx.Latest()+life.Milliseconds()) // a failure is the operation's outcome
	})...)
}

// TestSuccessorOfTheFirstLeaderServesAtOnce: a new leader that does not know the time waits for the
// clocks of all voters, also for that of a silent one.
func TestSuccessorOfTheFirstLeaderServesAtOnce(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c, leader, _, _ := threeNodes(t, nil)
		time.Sleep(clock.Pause / 10) // virtual, so all messages have arrived
		for _, n := range c.others(leader) {
			if n.group.clock.Read().Cluster == 0 {
				t.Errorf("%s does not know the time", n.id)
			}
		}
	})
}

// TestKeyWrittenJustAfterASleepLivesOn: a node checks only once a second whether its machine was
// suspended. When it notices, its clock jumps. A key that was written just before the jump must not
// expire immediately.
func TestKeyWrittenJustAfterASleepLivesOn(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c, suspend := sleepyCluster(t)
		n := c.mustStart("n1", "", 1)
		c.awaitReady(n)
		suspend(time.Hour)
		must(t, putFor(n, "k", 10*time.Minute))
		n.group.steady.Look()
		if _, found := n.local("k"); !found {
			t.Error("a key that was to live for ten minutes is gone at once")
		}
	})
}

// TestSleepIsNotCountedTwice: after a sleep, a follower may hear the time from its leader before it
// looks whether its own machine was suspended. If it leads later, keys must not expire early.
func TestSleepIsNotCountedTwice(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c, suspend := sleepyCluster(t)
		c.three()
		leader := c.leader()
		next := c.others(leader)[0]
		tell := func() { // as the leader does once a second
			_, err := next.HandleControl(t.Context(), leader.ID(), fmt.Appendf(nil, `{"op":"state","from":%q,"time":1}`, leader.ID()))
			must(t, err)
		}
		tell()
		must(t, putFor(leader, "k", 90*time.Minute))
		suspend(time.Hour)
		leader.group.steady.Look()
		tell()
		next.group.steady.Look()
		must(t, leader.group.Transfer(t.Context(), next.ID()))
		if _, found := c.leader().local("k"); !found {
			t.Error("the machine slept for an hour, and a key that was to live for 90 minutes is gone")
		}

		// A leader that asks the others for the time must not count the sleep twice either.
		leader = c.leader()
		before := leader.group.Now()
		suspend(time.Hour)
		for _, n := range c.others(leader) {
			n.group.steady.Look()
		}
		leader.group.clock.Compare(leader.group.instance().askClocks(t.Context(), time.Minute, math.MaxInt))
		leader.group.steady.Look()
		if passed := leader.group.Now().Sub(before); passed > 90*time.Minute {
			t.Errorf("the machine slept for an hour, and %s have passed for the leader", passed)
		}
	})
}

// TestKeyOfALeaderThatWasPausedLivesOn: while a virtual machine was paused, its clocks stood still,
// and nothing on it showed the pause. Then its node became the leader before another node had told
// it the time. Before this was fixed, the locks that it had just granted expired as soon as it
// learned the right time.
func TestKeyOfALeaderThatWasPausedLivesOn(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c, leader, next, _ := threeNodes(t, nil)
		clustertest.While(t, "it has not been told the time yet", func() bool { return next.group.clock.Read().Cluster == 0 })
		later := time.Now().Add(time.Hour)
		for _, n := range c.others(next) { // an hour has passed for all machines except the paused one
			n.group.clock.Follow(later.UnixNano())
		}
		must(t, leader.group.Transfer(t.Context(), next.ID()))
		clustertest.Until(t, time.Minute, func() error { return putFor(next, "k", 10*time.Minute) })
		clustertest.While(t, "it does not know the time yet", func() bool { return next.group.clock.Now().Before(later) })
		if _, found := next.local("k"); !found {
			t.Error("a key that was to live for ten minutes is gone at once")
		}
	})
}

// TestKeyWrittenByAPausedLeaderLivesOn: one node is down, and the leader's virtual machine is
// paused. The third node cannot elect anybody, so the leader goes on afterwards, with its old time.
func TestKeyWrittenByAPausedLeaderLivesOn(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c, leader, ran, down := threeNodes(t, nil)
		c.kill(down)
		ran.group.clock.Follow(time.Now().Add(5 * time.Minute).UnixNano()) // five minutes have passed only here
		must(t, putFor(leader, "k", 4*time.Minute))
		leader.group.instance().compareClocks()
		if _, found := leader.local("k"); !found {
			t.Error("a key that was to live for four minutes is gone at once")
		}
	})
}

// TestKeyWrittenWhileAClockIsSlowLivesOn: all machines restart after a power cut of ten minutes.
// One clock is five minutes slow, and one machine starts late. When this machine is up, a majority
// agrees on the time, and the cluster's clock jumps to it.
func TestKeyWrittenWhileAClockIsSlowLivesOn(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		ahead := map[string]*atomic.Int64{"n1": {}, "n2": {}, "n3": {}}
		c := newTestCluster(t, func(cfg *Config) {
			ahead := ahead[datadir.NameOf(cfg.NodeID)]
			cfg.Host.SinceBoot = rebooted
			cfg.Engine.Now = func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
		})
		nodes := c.three()
		c.stopAll()
		for id, since := range map[string]time.Duration{"n1": 10 * time.Minute, "n2": 5 * time.Minute, "n3": 10 * time.Minute} {
			ahead[id].Store(int64(since))
		}
		c.startAgain(nodes[:2]...)
		if err := putFor(c.leader(), "k", 4*time.Minute); err != nil {
			t.Fatal(err)
		}
		c.startAgain(nodes[2])
		clustertest.Until(t, time.Minute, func() error {
			if c.leader().group.clock.Read().Cluster == 0 {
				return errors.New("the time is not known")
			}
			return nil
		})
		if _, there := c.leader().local("k"); !there {
			t.Error("a key that was to live for 4 minutes is gone")
		}
	})
}

// TestKeyOutlivesTheOnlyVotersRestartWithAWrongClock: the voter's machine restarts, and its clock is
// an hour ahead then. The standby has kept running, and knows the time.
func TestKeyOutlivesTheOnlyVotersRestartWithAWrongClock(t *testing.T) {
	if testing.Short() {
		t.Skip("takes long")
	}
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c, voter := oneNode(t, func(cfg *Config) { cfg.Host.SinceBoot = rebooted })
		standby := c.mustStart("n2", "", 0, voter.GossipAddr())
		clustertest.While(t, "it has not been told the time yet", func() bool { return standby.group.clock.Read().Cluster == 0 })
		must(t, putFor(voter, "k", 30*time.Minute))
		c.kill(voter)
		c.change = func(cfg *Config) {
			cfg.Host.SinceBoot, cfg.Engine.Now = rebooted, func() time.Time { return time.Now().Add(time.Hour) }
		}
		c.restart(voter)
		if _, found := c.leader().local("k"); !found {
			t.Error("a key that was to live for 30 minutes is gone at once")
		}
	})
}

// TestKeysKeepTheirTimeWhenAClusterWithAWrongClockGrows: the only node's clock is wrong by an hour,
// and two nodes with right clocks join it. Before this was fixed, the cluster's clock followed them
// after ten minutes. If it was slow, all keys lost an hour.
func TestKeysKeepTheirTimeWhenAClusterWithAWrongClockGrows(t *testing.T) {
	if testing.Short() {
		t.Skip("takes long")
	}
	t.Parallel()
	for _, ahead := range []time.Duration{-time.Hour, time.Hour} {
		clustertest.Run(t, ahead.String(), func(t *testing.T) {
			c, suspend := sleepyCluster(t)
			var right func() time.Time
			change := c.change
			c.change = func(cfg *Config) {
				change(cfg)
				if right = cfg.Engine.Now; datadir.NameOf(cfg.NodeID) == "n1" {
					own := right
					cfg.Engine.Now = func() time.Time { return own().Add(ahead) }
				}
			}
			n1 := c.mustStart("n1", "", 1)
			c.awaitReady(n1)
			const life = 24 * time.Hour
			before := right()
			must(t, putFor(n1, "k", life))
			after := right()
			check := func(when string) {
				t.Helper()
				g := c.leader().group
				most := life - right().Sub(after) + time.Second
				tx := g.ReadTx()
				meta, _ := tx.Lookup([]byte("k"))
				least := life - right().Sub(before) - time.Second
				if left := time.Duration(meta.ExpireAt-tx.Now()) * time.Millisecond; left < least || left > most {
					t.Fatalf("%s, the key has %v left, want %v to %v", when, left, least, most)
				}
			}
			nodes := []*testNode{n1, c.mustStart("n2", "", 0, n1.GossipAddr()), c.mustStart("n3", "", 0, n1.GossipAddr())}
			clustertest.While(t, "they do not vote yet", func() bool {
				others, _ := c.leader().group.instance().voters()
				return len(others) < 2
			})
			clustertest.While(t, "TIME does not follow the right clocks", func() bool {
				suspend(4 * time.Minute) // so short that no node goes without the time for too long
				for _, n := range nodes {
					n.group.steady.Look()
				}
				g := c.leader().group
				g.instance().compareClocks()
				return g.Now().Sub(right()).Abs() > time.Minute
			})
			check("after the correction")
			c.stopAll()
			clocks := c.change
			c.change = func(cfg *Config) { clocks(cfg); cfg.Host.SinceBoot = rebooted }
			c.startAgain(nodes...)
			clustertest.While(t, "the time is not known", func() bool { return c.leader().group.clock.Read().Cluster == 0 })
			check("after a restart of all machines")
		})
	}
}

// TestKeyThatKEYSLeftOutStaysGone: KEYS leaves out an expired key just after the leader has
// corrected its clock. If the leader dies before another node has heard the time, the key must not
// come back.
func TestKeyThatKEYSLeftOutStaysGone(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c := newTestCluster(t, nil)
		c.three()
		leader := c.leader()
		if err := putFor(leader, "k", 30*time.Minute); err != nil {
			t.Fatal(err)
		}
		listed := func(n *testNode) (found bool) {
			tx := n.group.ReadTx()
			tx.Scan(0, 10, func(key []byte, _ command.Meta) { found = found || string(key) == "k" })
			return found
		}
		leader.group.clock.Reach(time.Now().Add(time.Hour))
		if err := leader.group.ConfirmLeader(leader.ctx); err != nil {
			t.Fatal(err)
		}
		if listed(leader) { // like the executor, the test then writes an entry and lists the keys again
			if errs := leader.group.Propose(leader.ctx, 1, 0, func(*Tx, int) {}); errs != nil {
				t.Fatal(errs)
			}
			if listed(leader) {
				t.Error("the key is listed after its time")
			}
		}
		c.kill(leader)
		if listed(c.leader()) {
			t.Error("the key was gone, and is back")
		}
	})
}

// TestKeyThatExpiresDuringAPipelineStaysGone: the reads of a pipeline share a ReadTx. Before this
// was fixed, KEYS left out a key that had just expired, and the GET after it returned the key. PTTL
// could be longer than a key's whole life.
func TestKeyThatExpiresDuringAPipelineStaysGone(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		_, n := oneNode(t, nil)
		must(t, putFor(n, "lock", time.Minute))
		get, ttl := n.group.ReadTx(), n.group.ReadTx()
		n.group.clock.Follow(time.Now().Add(time.Hour).UnixNano()) // the first commands take long
		must(t, putFor(n, "instance", time.Minute))
		if _, _, found, _ := get.Get([]byte("lock")); found {
			t.Error("the key has expired, and GET returns it")
		}
		if meta, _ := ttl.Lookup([]byte("instance")); meta.ExpireAt-ttl.Now() > time.Minute.Milliseconds() {
			t.Errorf("a key that lives for a minute has %d ms left", meta.ExpireAt-ttl.Now())
		}
	})
}

// TestPromiseAfterASleepHolds: a voter that has promised the leader a lease must not help to elect
// another leader before the promise is over. Otherwise the old leader could still read by its lease
// while the new one writes.
func TestPromiseAfterASleepHolds(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c, suspend := sleepyCluster(t)
		change := c.change
		c.change = func(cfg *Config) { change(cfg); cfg.ReadLease = true }
		c.three()
		voter := c.others(c.leader())[0].group
		suspend(time.Hour)
		must(t, voter.askedBy(t, voter.term()))
		voter.steady.Look()
		if !voter.voter.Promised() {
			t.Error("a promise of a minute is over at once")
		}
	})
}

// TestLeaseIsOverAfterASleep: while the leader's machine was suspended, the others could elect
// another leader and write. The old one must not read by a lease from before.
func TestLeaseIsOverAfterASleep(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c, suspend := sleepyCluster(t)
		change := c.change
		c.change = func(cfg *Config) { change(cfg); cfg.ReadLease = true }
		c.three()
		held := awaitLease(t, c.leader())
		suspend(time.Hour)
		if held() {
			t.Error("the machine slept for an hour, and a lease of less than a second still holds")
		}
	})
}
