package cluster

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/cluster/internal/clustertest"
	"github.com/raftcask/raftcask/internal/sys/host"
	"github.com/raftcask/raftcask/internal/sys/vfs"
)

// TestRecoveryKilledAtAnyStepIsFinishedByTheNext: two of three nodes are lost. Until the recovery
// of the third node is complete, that node belongs to the old cluster or does not start.
func TestRecoveryKilledAtAnyStepIsFinishedByTheNext(t *testing.T) {
	if testing.Short() {
		t.Skip("takes long")
	}
	t.Parallel()
	for name, compacted := range map[string]bool{"log": false, "snapshot": true} {
		clustertest.Run(t, name, func(t *testing.T) {
			c, survivor, _, _ := threeNodes(t, nil)
			c.fill("fill", 20, 100)
			c.spread("k")
			if compacted {
				compactLog(t, survivor)
			}
			// This write is stored but not committed, so the client is told "unknown". The test
			// must write right after it has isolated the leader, before the leader notices and
			// steps down.
			c.isolate(survivor, true)
			if err := tryPut(survivor, "tail", "1"); !errors.Is(err, ErrUnknown) {
				t.Fatalf("a write at one node of three: %v", err)
			}
			c.stopAll()
			dir := filepath.Join(c.dir, survivor.id)
			before, err := new(datadir.Computer).Inspect(dir)
			if err != nil || before.NodeID != survivor.id || !slices.Equal(before.Voters, []string{"n1", "n2", "n3"}) || before.Last <= before.Applied {
				t.Fatalf("found %+v, %v", before, err)
			}
			killed := clustertest.KilledAtEachStep(t, dir, func(fs vfs.FS) error { _, err := (datadir.Computer{Host: host.Host{FS: fs}}).Recover(dir); return err })
			refused := 0
			for i, dir := range killed {
				if _, err := datadir.NodeID(dir, survivor.id); err != nil {
					refused++
					if !strings.Contains(err.Error(), "run \"raftcask recover --yes") {
						t.Errorf("killed at step %d: a start says %v", i, err)
					}
				} else if r, err := new(datadir.Computer).Inspect(dir); err != nil || (r.ClusterID != before.ClusterID && len(r.Voters) != 1) {
					t.Errorf("killed at step %d: a node starts from %+v, %v", i, r, err)
				}
				if _, err := new(datadir.Computer).Recover(dir); err != nil {
					t.Errorf("killed at step %d: the next recovery says %v", i, err)
				}
				// No new write may get the revision of a write that was lost with the other nodes.
				r, err := new(datadir.Computer).Inspect(dir)
				if err != nil || r.Last <= before.Last+1<<30 || !slices.Equal(r.Voters, []string{survivor.id}) || r.ClusterID == before.ClusterID || r.Keys != 22 {
					t.Errorf("killed at step %d: the next recovery makes %+v of it, %v", i, r, err)
				}
			}
			if refused == 0 {
				t.Error("there was no step between the old cluster and the new one")
			}
			n := c.mustStart(survivor.id, survivor.peerAddr, 0)
			c.awaitReady(n)
			c.awaitValue(n, "tail", "1")
		})
	}
}

// TestRecoveredNodeStartsAgain: the first segment of the new cluster's log began with entries of
// the old one. Before this was fixed, the node did not start any more when this segment was full,
// although it had the only copy of the data.
func TestRecoveredNodeStartsAgain(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c, n := oneNode(t, func(cfg *Config) { cfg.Engine.SegmentBytes = 16 << 10 })
		c.write("old", "1")
		c.kill(n)
		if _, err := new(datadir.Computer).Recover(filepath.Join(c.dir, "n1")); err != nil {
			t.Fatal(err)
		}
		n = c.startAgain(n)[0]
		fill(t, n, "new", 20, 1<<10) // more than a segment
		c.kill(n)
		n = c.startAgain(n)[0]
		for _, key := range []string{"old", "new0", "new19"} {
			if _, ok := n.local(key); !ok {
				t.Errorf("%s is lost", key)
			}
		}
	})
}

// TestNewClusterReplacesNoBackupOfTheOldOne: a new cluster is made from an old copy of the data,
// and compacts its log. Its backup must not replace the old cluster's last one, which has the only
// copy of the latest writes.
func TestNewClusterReplacesNoBackupOfTheOldOne(t *testing.T) {
	t.Parallel()
	for name, found := range map[string]func(copied, dir string) error{
		"recover DIR": func(copied, dir string) error {
			_, err := new(datadir.Computer).Recover(copied)
			return errors.Join(err, os.Rename(copied, dir))
		},
		"recover --backup STORE": func(copied, dir string) error {
			_, err := new(datadir.Computer).Restore(t.Context(), filepath.Join(datadir.Group(copied), "cask"), dir, "n1")
			return err
		},
	} {
		clustertest.Run(t, name, func(t *testing.T) {
			c := newTestCluster(t, nil)
			run := func(id string, writes int) (backup error) {
				n := c.mustStart(id, "", 1)
				defer c.kill(n)
				c.awaitReady(n)
				fill(t, n, id, writes, 10)
				compactLog(t, n)
				_, backup = n.group.Store().Backup(t.Context(), filepath.Join(c.dir, "backup"))
				return backup
			}
			copied := filepath.Join(c.dir, "copied")
			must(t, errors.Join(run("n1", 5), os.CopyFS(copied, os.DirFS(filepath.Join(c.dir, "n1"))), run("n1", 5), found(copied, filepath.Join(c.dir, "n1+again"))))
			if err := run("n1+again", 50); !errors.Is(err, engine.ErrNotEmpty) {
				t.Errorf("its backup where that of the old cluster is: %v", err)
			}
		})
	}
}

func TestRecoverRefusesWhatItCannotKnow(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		if _, err := new(datadir.Computer).Inspect(t.TempDir()); !errors.Is(err, ErrIdentity) {
			t.Errorf("an empty directory: %v", err)
		}
		c, n := oneNode(t, nil)
		if _, err := new(datadir.Computer).Recover(n.cfg.Dir); !errors.Is(err, engine.ErrLocked) {
			t.Errorf("a running node: %v", err)
		}
		alone := c.mustStart("n2", "", 0)
		c.kill(alone)
		if _, err := new(datadir.Computer).Recover(alone.cfg.Dir); err == nil || !strings.Contains(err.Error(), "in no cluster yet") {
			t.Errorf("a node without a cluster: %v", err)
		}
		a, b := &datadir.Recovery{LastTerm: 3, Last: 10}, &datadir.Recovery{LastTerm: 2, Last: 99}
		if !a.NewerThan(b) || b.NewerThan(a) || a.NewerThan(a) {
			t.Error("the log of a higher term is the newer one")
		}
	})
}

// TestSalvagedStoreBecomesACluster: damage may keep every node from starting. Then a new cluster
// can serve what is still readable on one of them.
func TestSalvagedStoreBecomesACluster(t *testing.T) {
	t.Parallel()
	salvaged := filepath.Join(t.TempDir(), "salvaged")
	if _, err := engine.Salvage(t.Context(), clustertest.Backup(t, true), salvaged, &engine.Options{Replicated: true}); err != nil {
		t.Fatal(err)
	}
	for name, from := range map[string]string{"salvaged store": salvaged, "backup of an embedded store": clustertest.Backup(t, false)} {
		clustertest.Run(t, name, func(t *testing.T) {
			c := newTestCluster(t, nil)
			if _, err := new(datadir.Computer).Restore(t.Context(), from, filepath.Join(c.dir, "r1"), "r1"); err != nil {
				t.Fatal(err)
			}
			n := c.mustStart("r1", "", 0)
			c.awaitReady(n)
			c.write("after", "1")
			joined := c.mustStart("r2", "", 0, n.GossipAddr())
			c.awaitValue(joined, "after", "1")
			c.awaitValue(joined, "k9", "v")
		})
	}
}

// TestSalvagedStoreIsNotTakenForTheNodesOwn: a salvaged store has a new log or none. With it, the
// node would vote as if its old log had never existed.
func TestSalvagedStoreIsNotTakenForTheNodesOwn(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c, n := oneNode(t, nil)
		c.write("k", "1")
		c.kill(n)
		cask := filepath.Join(datadir.Group(n.cfg.Dir), "cask")
		must(t, os.Rename(cask, cask+".old"))
		if _, err := engine.Salvage(t.Context(), cask+".old", cask, &engine.Options{Replicated: true}); err != nil {
			t.Fatal(err)
		}
		if _, err := c.start(n.id, n.peerAddr, 1); !errors.Is(err, ErrIdentity) || !strings.Contains(err.Error(), "salvage") {
			t.Errorf("it starts with %v", err)
		}
		must(t, os.RemoveAll(datadir.Group(n.cfg.Dir)))
		if _, err := c.start(n.id, n.peerAddr, 1); !errors.Is(err, ErrIdentity) {
			t.Errorf("without its data it starts with %v", err)
		}
	})
}
