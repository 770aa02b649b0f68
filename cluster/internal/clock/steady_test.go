package clock

import (
	"testing"
	"time"

	"github.com/raftcask/raftcask/cluster/internal/clustertest"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// TestRestartedNodeKnowsTheTime: the node's wall clock is wrong, and it has nobody to ask.
func TestRestartedNodeKnowsTheTime(t *testing.T) {
	if boot, _ := machineUptime(); boot == "" {
		t.Skip("this system does not tell the machine's uptime")
	}
	disk := simdisk.NewMem()
	if err := disk.MkdirAll("group"); err != nil {
		t.Fatal(err)
	}
	ahead := time.Duration(0)
	start := func() *Clock {
		c := New(func() time.Time { return time.Now().Add(ahead) }, NewSteady(nil).Now, clustertest.Log(t))
		c.Resume(disk, "group")
		return c
	}
	first := start()
	first.Compare([]Reading{first.Read().asOf(first.steady())}, 1)
	if err := first.SaveAnchor(disk, "group"); err != nil {
		t.Fatal(err)
	}
	ahead = time.Hour
	if off := start().Offset(0); (off - time.Hour).Abs() > tolerance {
		t.Errorf("after a restart the clock is %v behind one that is an hour ahead", off)
	}
	defer func() { SinceBoot = machineUptime }()
	SinceBoot = func() (string, time.Duration) { return "the next boot", 1 << 62 }
	if start().Read().Cluster != 0 {
		t.Error("after a restart of the machine it counts on from the time before that")
	}
}

// TestAgeCountsTheTimeAsleep: the data of a follower grows old while its machine is suspended.
func TestAgeCountsTheTimeAsleep(t *testing.T) {
	if boot, _ := machineUptime(); boot == "" {
		t.Skip("this system does not tell the machine's uptime")
	}
	s := NewSteady(nil)
	before := s.Now()
	s.uptime -= time.Hour // as if the machine had been suspended for an hour
	s.Look()
	if passed := s.Now() - before; passed < time.Hour-suspendedLeast {
		t.Errorf("the machine slept for an hour, and %v have passed", passed)
	}
}

// TestRestartsDoNotRenewTheTime: a node is cut off, and its process restarts every six minutes.
// Each process must know how long nobody has told the time.
func TestRestartsDoNotRenewTheTime(t *testing.T) {
	uptime := time.Hour
	SinceBoot = func() (string, time.Duration) { return "boot", uptime }
	defer func() { SinceBoot = machineUptime }()
	disk := simdisk.NewMem()
	if err := disk.MkdirAll("group"); err != nil {
		t.Fatal(err)
	}
	start := func() *Clock {
		began := uptime
		c := New(time.Now, func() time.Duration { return uptime - began }, clustertest.Log(t))
		c.Resume(disk, "group")
		return c
	}
	c := start()
	c.Follow(time.Now().UnixNano())
	for i := range 3 {
		uptime += 6 * time.Minute
		if err := c.SaveAnchor(disk, "group"); err != nil {
			t.Fatal(err)
		}
		c = start()
		if i == 0 && c.Read().Cluster == 0 {
			t.Fatal("a restart forgot the time")
		}
	}
	if c.Read().Cluster != 0 {
		t.Error("nobody has told the time for 18 minutes, and the node trusts its clock")
	}
}
