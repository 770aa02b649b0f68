package integration

import (
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/sys/vfs/diskfault"
	"github.com/raftcask/raftcask/tests/integration/harness"
)

// TestPowerCutOfAllNodesLosesNothingAcknowledged cuts the power of the whole cluster in the middle
// of writes, three times. The first cut takes everything that was not synced, the others a random
// part of it. Acknowledged writes must survive.
func TestPowerCutOfAllNodesLosesNothingAcknowledged(t *testing.T) {
	t.Parallel()
	rng := harness.NewRand(t)
	c := harness.StartOnMachines(t, 3, harness.SmallFiles...)
	load := harness.StartWriters(t, c, harness.WriterCount)
	for i := range 3 {
		load.WaitForProgress(t, 200+rng.Uint64N(800))
		harness.CutPower(t, rng, float64(i)/3, c.Nodes...)
		c.StartAll()
		c.WaitReady()
	}
	load.WaitForProgress(t, 100)
	load.StopAndCheck(t, c.Nodes...)
}

// TestLeaderWhoseDiskHangsIsReplaced makes every sync of the leader hang, and then fills the disk
// of the next leader. The others go on within seconds, and the old leader follows when its disk
// works again.
func TestLeaderWhoseDiskHangsIsReplaced(t *testing.T) {
	t.Parallel()
	c := harness.StartOnMachines(t, 3)
	load := harness.StartWriters(t, c, harness.WriterCount)
	for _, fault := range []diskfault.Rule{harness.HangingSync, harness.FullDisk} {
		load.WaitForProgress(t, 200)
		old := c.Leader()
		old.Machine.Fault(fault)
		old.Machine.AwaitFault(fault.Name)
		c.AwaitNextLeader(old, harness.ReadyTimeout)
		load.WaitForProgress(t, 100)
		if !old.Running() { // it gives up after 10 s
			t.Fatalf("%s has ended over a fault that was to last for a while only: %s", old.ID, fault.Name)
		}
		old.Machine.Heal()
		c.WaitCaughtUp(old, time.Minute)
	}
	load.StopAndCheck(t, c.Nodes...)
}

// TestFailedSyncEndsItsNode makes one sync of a follower fail before the data is on the disk. Then
// it makes one sync of the leader fail after the data is on the disk. A node that does not know
// what is on its disk must end. The others go on, and the node comes back when it is started again.
func TestFailedSyncEndsItsNode(t *testing.T) {
	t.Parallel()
	c := harness.StartOnMachines(t, 3)
	load := harness.StartWriters(t, c, harness.WriterCount)
	for _, after := range []bool{false, true} {
		load.WaitForProgress(t, 200)
		victim := c.Follower()
		if after {
			victim = c.Leader()
		}
		victim.Machine.Fault(diskfault.Rule{Name: "eio", Ops: []string{"sync"}, Path: "*.seg", Error: "EIO", After: after, Count: 1})
		if code, err := victim.Wait(30 * time.Second); err != nil || code != 1 {
			t.Fatalf("%s, a sync of which failed: exit code %d, %v; want 1", victim.ID, code, err)
		}
		victim.AwaitLog("input/output error")
		load.WaitForProgress(t, 200)
		victim.Start()
		victim.WaitReady()
		c.WaitCaughtUp(victim, time.Minute)
	}
	load.StopAndCheck(t, c.Nodes...)
}

// TestKillAtAnyStepOfTheLogLosesNothing kills a node under load, at chosen steps of sealing,
// snapshots and merges, and cuts its power (etcd #13766, #14370). The first cluster has one node,
// and so only one copy of each write. The second one has three nodes.
func TestKillAtAnyStepOfTheLogLosesNothing(t *testing.T) {
	t.Parallel()
	for _, nodes := range []int{1, 3} {
		t.Run(fmt.Sprint(nodes), func(t *testing.T) {
			rng := harness.NewRand(t)
			c := harness.StartOnMachines(t, nodes, harness.SmallFiles...)
			load := harness.StartWriters(t, c, harness.WriterCount)
			for _, rule := range []diskfault.Rule{
				{Name: "before a write", Ops: []string{"write"}, Path: "*.seg"},
				{Name: "before a sync", Ops: []string{"sync"}, Path: "*.seg"},
				{Name: "after a sync", Ops: []string{"sync"}, Path: "*.seg", After: true},
				{Name: "before the manifest's switch", Ops: []string{"rename"}, Path: "MANIFEST"},
				{Name: "after the manifest's switch", Ops: []string{"rename"}, Path: "MANIFEST", After: true},
				{Name: "after the directory's sync", Ops: []string{"syncdir"}, After: true},
				{Name: "before a removal", Ops: []string{"remove"}, Path: "*.seg"},
			} {
				load.WaitForProgress(t, 100)
				rule.Kill, rule.Skip = true, rng.IntN(3)
				victim := c.Nodes[rng.IntN(nodes)]
				victim.Machine.Fault(rule)
				if code, err := victim.Wait(time.Minute); err != nil || code != -1 {
					t.Fatalf("%s: %s was to be killed: exit code %d, %v", rule.Name, victim.ID, code, err)
				}
				t.Logf("%s was killed %s", victim.ID, rule.Name)
				harness.CutPower(t, rng, rng.Float64(), victim)
				victim.Start()
				victim.WaitReady()
			}
			load.WaitForProgress(t, 100)
			load.StopAndCheck(t, c.Nodes...)
		})
	}
}

// TestClockThatJumpsChangesNoExpiry puts the clock of leaders an hour forward and back, hands their
// leadership over, and restarts all nodes together. Each key must still expire at the right time.
func TestClockThatJumpsChangesNoExpiry(t *testing.T) {
	t.Parallel()
	c := harness.StartOnMachines(t, 3)
	const life = 10 * time.Minute
	before := time.Now()
	if got := c.Leader().Ask("SET", "session", "v", "PX", fmt.Sprint(life.Milliseconds())); got != harness.OK {
		t.Fatal(got)
	}
	after := time.Now()
	check := func(situation string) {
		t.Helper()
		conn := harness.DialRedis(t, c.Leader().Resp)
		most := life - time.Since(after) + time.Second
		got := conn.Do("PTTL", "session")
		least := life - time.Since(before) - time.Second
		if left, ok := got.(int64); !ok || left < least.Milliseconds() || left > most.Milliseconds() {
			t.Errorf("%s: a key has %v ms left, want %v to %v", situation, got, least, most)
		}
		if got := conn.Do("SET", "lock", "me", "NX", "PX", "200"); got != harness.OK {
			t.Errorf("%s: the lock cannot be taken: %v", situation, got)
		}
		harness.Eventually(t, time.Minute, situation+": the lock expires", func() error {
			if got := conn.Do("GET", "lock"); got != nil {
				return fmt.Errorf("it is %v", got)
			}
			return nil
		})
	}
	for _, jump := range []time.Duration{time.Hour, -time.Hour} {
		old := c.Leader()
		old.Machine.SetClock(jump)
		check(fmt.Sprintf("the leader's clock jumped by %v", jump))
		harness.Eventually(t, time.Minute, "the metric tells", func() error {
			if off, _ := old.Metric("raftcask_clock_offset_seconds"); math.Abs(off-jump.Seconds()) > 1 {
				return fmt.Errorf("raftcask_clock_offset_seconds is %v", off)
			}
			return nil
		})
		old.AwaitLog("this machine's clock is wrong")
		old.Stop()
		check("the next leader")
		old.Start()
		old.WaitReady()
		for _, n := range c.Nodes {
			n.Kill()
		}
		c.StartAll()
		c.WaitReady()
		check("all nodes were restarted")
		old.Machine.SetClock(0)
	}
}
