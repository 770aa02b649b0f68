package cluster

import (
	"context"
	"errors"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/cluster/internal/clustertest"
	"github.com/raftcask/raftcask/cluster/internal/saferaft/disklog"
	"github.com/raftcask/raftcask/internal/data/feed"
	"github.com/raftcask/raftcask/internal/rig/vtime"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

func TestCommitWaitsForTheLeaderAndTheFastestMajority(t *testing.T) {
	const ms, silent = time.Millisecond, -1
	for _, c := range []struct {
		name         string
		syncs        []time.Duration // the leader's first
		trip, commit time.Duration
	}{
		{"fast disks", []time.Duration{ms, ms, ms}, 0, ms},
		{"a slow leader", []time.Duration{1500 * ms, ms, ms}, 0, 1500 * ms},
		{"one slow follower", []time.Duration{ms, ms, 1500 * ms}, 0, ms},
		{"slow followers", []time.Duration{ms, 900 * ms, 1500 * ms}, 0, 900 * ms},
		{"the fast follower is down", []time.Duration{ms, 900 * ms, silent}, 0, 900 * ms},
		{"the distance costs more", []time.Duration{200 * ms, ms, ms}, 300 * ms, 301 * ms},
		{"an only voter", []time.Duration{1500 * ms}, 0, 1500 * ms},
	} {
		v := speeds{self: "0", of: map[string]peerTime{}}
		for i, sync := range c.syncs {
			id := strconv.Itoa(i)
			if v.voters = append(v.voters, id); sync != silent {
				v.of[id] = peerTime{roundTrip: c.trip * time.Duration(min(i, 1)), syncs: disklog.SyncTimes{Longest: sync, Usual: sync}}
			}
		}
		if commit := v.commit("0"); commit != c.commit {
			t.Errorf("%s: a commit takes %v, want %v", c.name, commit, c.commit)
		}
	}
}

// slowDown makes each sync of the log take the given time on some nodes.
func (d *faultyDisks) slowDown(sync time.Duration, nodes ...*testNode) {
	for _, n := range nodes {
		d.set(n.id, func(op simdisk.Op) *simdisk.Fault {
			if op.Kind == simdisk.OpSync {
				time.Sleep(sync)
			}
			return nil
		})
	}
}

func TestLeaderStaysBesideOlderNodesThatAreAsSlow(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		var disks faultyDisks
		var change atomic.Pointer[func(string, answerFields)]
		change.Store(new(func(_ string, a answerFields) { delete(a, "syncs"); delete(a, "slow_syncs") }))
		c, leader, _, _ := threeNodes(t, func(cfg *Config) { disks.install(cfg); cfg.Peers = answers{cfg.Peers, &change} })
		disks.slowDown(100*time.Millisecond, c.running()...)
		for began := time.Now(); time.Since(began) < 6*time.Second; {
			if err := tryPut(leader, "k", "v"); err != nil {
				t.Fatalf("the leader has handed over after %s: %v", time.Since(began), err)
			}
		}
	})
}

func TestWritesWaitForASlowVoterWhileTheFastOneIsQuarantined(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		var disks faultyDisks
		_, leader, slow, fast := threeNodes(t, func(cfg *Config) { disks.install(cfg); cfg.Timing.Write = 500 * time.Millisecond })
		fast.group.quarantine.cause.Store(&quarantineCause{fault: datadir.LastCopy, since: time.Now()})
		disks.slowDown(time.Second, slow)
		_ = tryPut(leader, "k", "1") // nobody has measured a slow sync yet
		time.Sleep(heardLately)
		if err := tryPut(leader, "k", "2"); err != nil {
			t.Errorf("with a slack of %s, the write fails: %v", leader.group.Slack(), err)
		}
	})
}

// The write hangs, so raft does not even learn of the next leader.
func TestWatcherLeavesALeaderWhoseDiskHangs(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		var disks faultyDisks
		c, old, _, _ := threeNodes(t, func(cfg *Config) {
			disks.install(cfg)
			cfg.Timing.StallLeader, cfg.Timing.StallLimit = time.Second, time.Hour
		})
		ctx, cancel := context.WithTimeout(t.Context(), 4*feed.MaxAge)
		defer cancel()
		disks.set(old.id, func(op simdisk.Op) *simdisk.Fault {
			if op.Kind == simdisk.OpWrite {
				<-ctx.Done()
			}
			return nil
		})
		putAndWait(old, "k")
		c.writeWithout(old, "other", "v")
		if _, err := old.group.Feed().Next(ctx, old.group.AppliedIndex()); !errors.Is(err, feed.ErrCutOff) {
			t.Errorf("the watcher still waits: %v", err)
		}
	})
}

func TestRenewalThatWaitedForASlowLeaderOutlastsTheDialsOfADistantOne(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		held := heldSlack{trip: 300 * time.Millisecond}
		held.follow(time.Minute, false)
		if time.Sleep(3 * time.Second); held.follow(0, false) != time.Minute {
			t.Error("the slack is gone before the next leader can have answered")
		}
		if time.Sleep(2 * time.Second); held.follow(0, false) != 0 {
			t.Error("the slack stays")
		}
	})
}

func TestRenewalThatWaitedForASlowLeaderOutlastsASplitVote(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		var held heldSlack
		held.follow(time.Minute, false)
		for range 5 {
			if time.Sleep(wait.Election); held.follow(0, true) != time.Minute {
				t.Fatal("the slack is gone during the election")
			}
		}
		if time.Sleep(wait.Election / 2); held.follow(0, false) != time.Minute {
			t.Error("the slack is gone before the next leader can have answered")
		}
		if time.Sleep(wait.Election / 2); held.follow(0, false) != 0 {
			t.Error("the slack stays")
		}
		held.follow(time.Minute, false)
		if time.Sleep(time.Minute); held.follow(0, true) != 0 {
			t.Error("the slack stays on a node that reaches everybody but the leader")
		}
	})
}

func TestTransferToADistantNodeHasTimeToDial(t *testing.T) {
	p := pace{heartbeat: 500 * time.Millisecond}
	v := speeds{of: map[string]peerTime{"near": {}, "far": {roundTrip: 80 * time.Millisecond}}}
	for id, want := range map[string]time.Duration{"near": 500 * time.Millisecond, "far": 820 * time.Millisecond} {
		if got := p.takeOverTime(v, id); got != want {
			t.Errorf("%s has %s to take over, want %s", id, got, want)
		}
	}
}
