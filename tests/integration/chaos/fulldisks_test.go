package chaos

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/sys/vfs/vfstest"
	"github.com/raftcask/raftcask/tests/integration/harness"
	"github.com/raftcask/raftcask/tests/internal/workload"
)

// TestChaosFullDisks is TestChaos on small disks, which other programs fill up again and again.
// Nobody makes room: each node has to come back by itself.
func TestChaosFullDisks(test *testing.T) {
	harness.OnlyInChaos(test)
	t := newReporter(test)
	rng := harness.NewRand(t)
	var disks []string
	for range 3 {
		disks = append(disks, vfstest.SmallDisk(test, 256<<20))
	}
	checklist, flags := chooseCluster(t)
	c, network := harness.NewOnNetwork(t, len(disks), flags...)
	c.Follow(checklist)
	keepApart(t, network)
	f := &fleet{t: t, checklist: checklist, healNetwork: network.Heal, killed: map[host]bool{}, slack: workload.ClockSlack}
	for i, n := range c.Nodes {
		// The network recognizes a node by the path of its directory (callerOf in package harness).
		// So the node keeps this path, which becomes a link to its disk.
		if err := os.Symlink(disks[i], n.Data); err != nil {
			t.Fatal(err)
		}
		f.hosts = append(f.hosts, n)
	}
	f.faults = append(commonFaults(), networkFaults(c, network)...)
	f.faults = append(f.faults, fullDisks(), greedyFault())
	c.StartAll()
	c.WaitReady()
	const share = 5 // this run gets a fifth of the time of TestChaos
	runChaos(t, f, rng, harness.ChaosDuration(t, 0)/share, "full-disks")
}

// fullDisks fills the victims' disks with a file, as another program could. The file stays until
// all other faults are healed and the node is ready again in spite of the full disk.
func fullDisks() fault {
	return fault{name: "full disk", inject: func(f *fleet, victims []host, _ *rand.Rand) func() {
		for _, n := range nodesOf(victims) {
			disk, err := filepath.EvalSymlinks(n.Data)
			if err != nil {
				f.t.Errorf("find the disk of %s: %v", n.ID, err)
				continue
			}
			filler := filepath.Join(disk, "filler")
			if err := fill(filler); err != nil {
				f.t.Errorf("fill the disk of %s: %v", n.ID, err)
			}
			f.afterwards = append(f.afterwards, func() {
				harness.Eventually(f.t, time.Minute, n.ID+" recovers on its full disk", n.Ready)
				if err := os.Remove(filler); err != nil {
					f.t.Error(err)
				}
			})
		}
		return nil
	}}
}

// fill writes to a file until the disk is full.
func fill(name string) error {
	file, err := os.Create(name)
	if err != nil {
		return err
	}
	for block := make([]byte, 1<<20); len(block) > 0 && err == nil; {
		if _, err = file.Write(block); errors.Is(err, syscall.ENOSPC) {
			block, err = block[:len(block)/2], nil
		}
	}
	if err := errors.Join(err, file.Close()); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	return nil
}
