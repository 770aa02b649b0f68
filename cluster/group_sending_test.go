package cluster

import (
	"errors"
	"fmt"
	"regexp"
	"testing"
	"time"

	"github.com/raftcask/raftcask/cluster/internal/clustertest"
)

func TestNewNodeDoesNotReplayALogThatIsMostlyDead(t *testing.T) {
	t.Parallel()
	for keys, wantSnapshot := range map[int]bool{10: true, 300: false} {
		clustertest.InVirtualTime(t, func(t *testing.T) {
			c := newTestCluster(t, nil)
			log := c.keepLog()
			leader := c.mustStart("n1", "", 1)
			for i := range 300 {
				c.write(fmt.Sprint("k", i%keys), letters(i, 8<<10))
			}
			time.Sleep(time.Minute) // raft reads its first entry for a metric
			if taken := leader.group.Counters().Snapshots.Load(); taken > 0 {
				t.Errorf("the leader has taken %d snapshots that nobody needs", taken)
			}
			fresh := c.mustStart("n2", "", 0, leader.GossipAddr())
			c.awaitValue(fresh, fmt.Sprint("k", keys-1), letters(299, 8<<10))
			c.awaitReady(fresh)
			stats := fresh.group.store.Stats()
			if adopted := fresh.group.Counters().Adopted.Load() > 0; adopted != wantSnapshot || stats.DiskBytes > stats.LiveBytes*5/4 {
				t.Errorf("%d keys: snapshot %t, %d bytes for %d live ones", keys, adopted, stats.DiskBytes, stats.LiveBytes)
			}
			if first := leader.group.store.FirstIndex(); first != 1 {
				t.Errorf("the leader's history begins with entry %d", first)
			}
			for _, line := range []string{
				`"sending a snapshot: merged.* to=n2 reason="the node is new" index=\d+ bytes=\d+ merged=true`,
				`"sent a snapshot".* reason="the node is new".* bytes=\d+ merged=true took=`,
				`"adopted a snapshot.* reason="the node is new" bytes=\d+ took=\S+ merged=true`,
			} {
				if regexp.MustCompile(line).MatchString(log.String()) != wantSnapshot {
					t.Errorf("%d keys: the log does not fit %s:\n%s", keys, line, log)
				}
			}
		})
	}
}

func TestNewNodeGetsNoSnapshotThatIsLargerThanTheLog(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		_, n := oneNode(t, nil)
		for round, want := range []bool{false, false, false, true} {
			for part := range 10 {
				must(t, errors.Join(n.group.Propose(n.ctx, 1, 0, func(tx *Tx, _ int) {
					for i := range 6000 {
						_ = tx.Put(fmt.Appendf(nil, "key:%d:%010d", part, i), []byte("12345678"), 0) // they are counted below
					}
				})...))
			}
			if n.group.store.Len() < 60_000 || n.group.snapshotBeatsLog() != want {
				t.Errorf("%d small values were written %d times, and a snapshot beats the log: %t", n.group.store.Len(), round+1, !want)
			}
		}
	})
}
