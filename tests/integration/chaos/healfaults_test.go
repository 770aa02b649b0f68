package chaos

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"time"

	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/internal/sys/vfs"
	"github.com/raftcask/raftcask/tests/integration/harness"
)

// directoryFault sets the directory of one node back, damages it, or empties it. The cluster must
// heal the node without a command. The three are one fault, so that no two disks have one at once.
func directoryFault(c *harness.Cluster) fault {
	return fault{name: "directory set back, damaged or emptied", inject: func(f *fleet, victims []host, rng *rand.Rand) func() {
		n := nodesOf(victims)[0]
		if m, err := c.Members(); err != nil || m.CanLose == 0 || !n.Running() {
			return nil
		}
		kind := rng.IntN(3)
		if f.damages[n]++; kind == 0 && f.damages[n] > datadir.MostDamages {
			kind++
		}
		f.Kill([]host{n})
		var err error
		switch kind {
		case 0:
			err = os.WriteFile(filepath.Join(datadir.Group(n.Data), "cask", "MANIFEST"), []byte("rotten"), 0o600)
		case 1:
			n.RemoveData()
		case 2:
			err = rollBack(c, n)
		}
		if err != nil {
			f.t.Error(err)
		}
		n.Start()
		f.afterwards = append(f.afterwards, func() { awaitWhole(f, c) })
		return nil
	}}
}

// rollBack copies the directory of a stopped node, and lets the node run until all others have
// saved a later watermark of it. Then it stops the node, and puts the copy in place.
func rollBack(c *harness.Cluster, n *harness.Node) error {
	before := filepath.Join(c.T.TempDir(), "before")
	if err := os.CopyFS(before, os.DirFS(n.Data)); err != nil {
		return err
	}
	copied, err := new(datadir.Computer).Inspect(before)
	if err != nil {
		return err
	}
	n.Start()
	noticed := func() bool {
		for _, other := range c.Others(n) {
			marks, _ := datadir.ReadWatermarks(vfs.OS(), other.Data) // no file, no watermark
			if marks.Of[copied.RaftID].Compare(datadir.Watermark{Term: copied.LastTerm, Index: copied.Last}) <= 0 {
				return false
			}
		}
		return true
	}
	for end := time.Now().Add(5 * time.Second); !noticed() && time.Now().Before(end); {
		time.Sleep(100 * time.Millisecond)
	}
	if n.Kill(); !noticed() {
		return nil // another fault is in the way
	}
	n.RemoveData()
	return os.Rename(before, n.Data)
}

// awaitWhole waits until no node heals, and the cluster can lose a node again.
func awaitWhole(f *fleet, c *harness.Cluster) {
	f.t.Helper()
	f.waitReady()
	harness.Eventually(f.t, harness.ReadyTimeout, "the cluster is whole", func() error {
		m, err := c.Members()
		if err == nil && m.CanLose == 0 {
			err = fmt.Errorf("it can lose no node: %+v", m)
		}
		return err
	})
}
