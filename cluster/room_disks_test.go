package cluster

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/cluster/internal/clustertest"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// smallDisks is a cluster of three nodes whose disks can be full.
type smallDisks struct {
	*testCluster
	disks map[string]*simdisk.Mem
	acked map[string]string
}

// newSmallDisks starts the cluster. Without merges, a full disk stays full.
func newSmallDisks(t *testing.T, merges bool) *smallDisks {
	c := &smallDisks{disks: map[string]*simdisk.Mem{}, acked: map[string]string{}}
	for _, id := range []string{"n1", "n2", "n3", "n4", "n5"} {
		c.disks[id] = simdisk.NewMem()
	}
	c.testCluster = newTestCluster(t, func(cfg *Config) {
		cfg.Engine.FS = c.disks[datadir.NameOf(cfg.NodeID)]
		cfg.Engine.Merge.Disabled = !merges
	})
	c.three()
	return c
}

var largeValue = strings.Repeat("x", 64<<10)

// fill fills the disks of some nodes. It leaves them a megabyte, and writes until the leader
// refuses. If two of three nodes are full, the third gets no more writes, so its disk does not fill
// up. At the end, fill takes the space that is left, as other programs would.
func (c *smallDisks) fill(ids ...string) {
	c.t.Helper()
	for _, id := range ids {
		c.disks[id].SetLimit(c.disks[id].Used() + 1<<20)
	}
	first := c.leader()
	clustertest.Until(c.t, time.Minute, func() error {
		refused := false
		for range 500 { // a full leader may have given way to one with room
			key := "k" + strconv.Itoa(len(c.acked))
			err := tryPut(c.leader(), key, largeValue)
			if refused = errors.Is(err, engine.ErrNoSpace); refused {
				break
			}
			if err != nil {
				return err
			}
			c.acked[key] = largeValue
			if 2*len(ids) < len(c.running()) && slices.Contains(ids, first.id) && c.leader() != first {
				break // nothing will be refused, and the full nodes would fall behind
			}
		}
		if !refused && !slices.Contains(ids, first.id) {
			return errors.New("the leader takes writes")
		}
		full := 0
		for _, n := range c.running() {
			if slices.Contains(ids, n.id) && n.group.store.Stats().DiskFull {
				full++
			}
		}
		if full < min(len(ids), 2) {
			return fmt.Errorf("%d of %v are full", full, ids)
		}
		return nil
	})
	c.takeRest(ids...)
}

func (c *smallDisks) takeRest(ids ...string) {
	for _, id := range ids {
		c.disks[id].SetLimit(c.disks[id].Used())
	}
}

// mustRead reads all acknowledged values from the leader.
func (c *smallDisks) mustRead(leader *testNode) {
	c.t.Helper()
	if err := leader.group.ConfirmLeader(c.t.Context()); err != nil {
		c.t.Fatalf("a read is refused: %v", err)
	}
	for key, want := range c.acked {
		if got, _ := leader.local(key); got != want {
			c.t.Fatalf("%s has %d bytes, want %d", key, len(got), len(want))
		}
	}
}

// TestReadsGoOnWhileDisksAreFull: before this was fixed, a leader stepped down after the first
// write that it could not store. No node had room for the first entry of the next leader, so nobody
// answered reads.
func TestReadsGoOnWhileDisksAreFull(t *testing.T) {
	if testing.Short() {
		t.Skip("takes long")
	}
	t.Parallel()
	for _, who := range []string{"all nodes", "the followers"} {
		clustertest.Run(t, who, func(t *testing.T) {
			c := newSmallDisks(t, false)
			leader := c.leader()
			full := []string{c.others(leader)[0].id, c.others(leader)[1].id}
			if who == "all nodes" {
				full = append(full, leader.id)
			}
			c.fill(full...)
			leader = c.leader()
			for i := range 100 {
				if err := tryPut(leader, "refused", largeValue); !errors.Is(err, engine.ErrNoSpace) || !Definite(err) {
					t.Fatalf("write %d to full disks ended with %v", i, err)
				}
				c.mustRead(leader)
				c.takeRest(full...)
			}
			for range 3 { // elections and restarts
				leader = c.leader()
				c.kill(leader)
				c.mustRead(c.leader())
				c.mustStart(leader.id, leader.peerAddr, 3, c.leader().GossipAddr())
			}
			for _, disk := range c.disks {
				disk.SetLimit(0)
			}
			c.acked["refused"] = ""
			c.write("after", "1")
			c.acked["after"] = "1"
			c.mustRead(c.leader())
		})
	}
}

// TestDeletesMakeRoomOnFullDisks: before this was fixed, deletes were refused like other writes, so
// that only a larger disk helped. Reads of expired keys were refused, too, because they delete the
// key.
func TestDeletesMakeRoomOnFullDisks(t *testing.T) {
	if testing.Short() {
		t.Skip("takes long")
	}
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c := newSmallDisks(t, true)
		propose := func(eval func(tx *Tx)) error {
			return errors.Join(c.leader().group.Propose(t.Context(), 1, 10, func(tx *Tx, _ int) { eval(tx) })...)
		}
		if err := propose(func(tx *Tx) { _ = tx.Put([]byte("expired"), []byte("1"), tx.Now()+1) }); err != nil {
			t.Fatal(err)
		}
		c.fill("n1", "n2", "n3")
		err := propose(func(tx *Tx) {
			if _, there := tx.Lookup([]byte("expired")); there {
				t.Error("the key has not expired")
			}
		})
		if err != nil {
			t.Errorf("read an expired key: %v", err)
		}
		for key := range c.acked {
			if err := propose(func(tx *Tx) { _ = tx.Delete([]byte(key)) }); err != nil {
				t.Fatalf("delete %s: %v", key, err)
			}
			c.acked[key] = ""
		}
		clustertest.Until(t, time.Minute, func() error { return tryPut(c.leader(), "after", largeValue) })
		c.acked["after"] = largeValue
		c.mustRead(c.leader())
	})
}

// TestWriteIsRefusedIfTheOnlyFollowerLeftIsFull: otherwise the write would stay in flight, and
// reads would wait for it.
func TestWriteIsRefusedIfTheOnlyFollowerLeftIsFull(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c := newSmallDisks(t, false)
		leader := c.leader()
		others := c.others(leader)
		c.kill(others[0])
		c.fill(others[1].id)
		for range 100 {
			if err := tryPut(c.leader(), "refused", largeValue); !errors.Is(err, engine.ErrNoSpace) {
				t.Fatalf("a write that no majority has room for: %v", err)
			}
			c.mustRead(c.leader())
		}
		// A slow follower beside it would get no time.
		clustertest.Until(t, time.Minute, func() error {
			if _, counts := leader.group.speeds().of[others[1].group.nodeID]; counts {
				return errors.New("the full follower counts as a fast one")
			}
			return nil
		})
	})
}

// TestFullLeaderGivesWay: the followers have room, so one of them takes over.
func TestFullLeaderGivesWay(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c := newSmallDisks(t, true)
		full := c.leader()
		c.fill(full.id)
		for i := range 100 {
			c.write(fmt.Sprint("after", i), largeValue)
		}
		if c.leader() == full {
			t.Error("the node with the full disk leads")
		}
	})
}

// TestFullLeaderChoosesANodeWithRoom: otherwise two full nodes of five may pass the leadership back
// and forth.
func TestFullLeaderChoosesANodeWithRoom(t *testing.T) {
	if testing.Short() {
		t.Skip("takes long")
	}
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c := newSmallDisks(t, false)
		for _, id := range []string{"n4", "n5"} {
			c.mustStart(id, "", 0, c.leader().GossipAddr())
		}
		clustertest.Until(t, time.Minute, func() error {
			if others, _ := c.leader().group.instance().voters(); len(others) != 4 {
				return fmt.Errorf("%d others vote", len(others))
			}
			return nil
		})
		leader := c.leader()
		full := c.others(leader)[3] // usually the first to answer
		c.fill(leader.id, full.id)
		before := full.group.Counters().Elected.Load()
		for range 5 {
			clustertest.Until(t, time.Minute, func() error {
				if c.leader() == leader {
					return errors.New("the node with the full disk leads")
				}
				return nil
			})
			if err := c.leader().group.Transfer(t.Context(), leader.ID()); err != nil {
				t.Fatal(err)
			}
		}
		if n := full.group.Counters().Elected.Load() - before; n > 0 {
			t.Errorf("another node with a full disk was elected %d times", n)
		}
	})
}

// TestWritesResumeWithoutTheFullNode: the leader has room, and refused all writes for ever, because
// no other voter was left to ask.
func TestWritesResumeWithoutTheFullNode(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c := newSmallDisks(t, false)
		leader := c.leader()
		others := c.others(leader)
		leader.must(t, AdminRequest{Op: AdminRemove, Node: others[0].id})
		c.fill(others[1].id)
		leader.must(t, AdminRequest{Op: AdminRemove, Node: others[1].id})
		clustertest.Until(t, time.Minute, func() error { return tryPut(leader, "after", "1") })
	})
}

// Giving up a reserve gains nothing here, as under an overdrawn quota.
func TestLeaderStaysOnDisksThatGiveNoRoomBack(t *testing.T) {
	for name, refused := range map[string]simdisk.OpKind{"space": simdisk.OpPreallocate, "files": simdisk.OpCreate} {
		clustertest.Run(t, name, func(t *testing.T) {
			var broken atomic.Bool
			disks := map[string]*simdisk.Mem{"n1": simdisk.NewMem(), "n2": simdisk.NewMem(), "n3": simdisk.NewMem()}
			c := &smallDisks{acked: map[string]string{}}
			c.testCluster = newTestCluster(t, func(cfg *Config) {
				cfg.Engine.SegmentBytes = 2 << 20
				cfg.Engine.FS = simdisk.NewFaulty(disks[datadir.NameOf(cfg.NodeID)], func(op simdisk.Op) *simdisk.Fault {
					if broken.Load() && op.Kind == refused && !strings.Contains(op.Name, "RESERVE-LOG") {
						return &simdisk.Fault{Err: syscall.EDQUOT}
					}
					return nil
				})
			})
			c.three()
			broken.Store(true)
			for i := 0; tryPut(c.leader(), strconv.Itoa(i), largeValue) == nil; i++ {
				c.acked[strconv.Itoa(i)] = largeValue
			}
			time.Sleep(3 * time.Second)
			leader := c.leader()
			term := leader.group.LeaderTerm()
			for i := range 10 {
				if err := tryPut(leader, "refused", largeValue); !errors.Is(err, engine.ErrNoSpace) {
					t.Fatalf("write %d: %v", i, err)
				}
				key := strconv.Itoa(i)
				if errs := leader.group.Propose(t.Context(), 1, 10, func(tx *Tx, _ int) { _ = tx.Delete([]byte(key)) }); errs != nil {
					t.Fatalf("deletion %d: %v", i, errs)
				}
				c.acked[key] = ""
				c.mustRead(leader)
				time.Sleep(time.Second)
			}
			if now := leader.group.LeaderTerm(); now != term {
				t.Errorf("the term has gone from %d to %d", term, now)
			}
			c.kill(leader)
			c.mustStart(leader.id, leader.peerAddr, 3, c.leader().GossipAddr())
			c.kill(c.leader())
			c.mustRead(c.leader())
			broken.Store(false)
			clustertest.Until(t, time.Minute, func() error { return tryPut(c.leader(), "after", largeValue) })
		})
	}
}
