package executor

import (
	"context"
	"testing"
	"time"

	"github.com/raftcask/raftcask/cluster"
	"github.com/raftcask/raftcask/cluster/propose"
	"github.com/raftcask/raftcask/internal/rig/vtime"
)

// rigNode is a follower that is up to date, and whose clock is behind the leader's.
type rigNode struct {
	Node
	*rig
}

func (rigNode) Removed() bool { return false }
func (n rigNode) Now() int64  { return n.LoggedTime() }

func (n rigNode) ReadHere(context.Context) (*cluster.ReadTx, error) {
	return propose.NewReadTxFrom(n, n.Store.Now()), nil
}

func TestExpiredKeyIsLeftToTheLeader(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		r := newRig(t, 512<<10)
		r.follower.node = rigNode{rig: r}
		r.want(r.leader, "SET k v; SET brief v PX 100", "OK; OK")
		r.want(r.follower, "GET k; GET brief", `"v"; "v"`)
		time.Sleep(time.Second)
		r.want(r.follower, "GET k; GET brief; GET k", `"v"; (nil); "v"`)
		if _, stored := r.Lookup([]byte("brief")); stored {
			t.Error("the key was reported as missing, and a leader with a slower clock could show it again")
		}
		r.want(r.follower, "DBSIZE", "(integer) 1")
		if c := r.follower.Counters(); c.ReadsHere.Load() != 3 || c.ReadsForwarded.Load() != 3 {
			t.Errorf("%d reads here, %d at the leader", c.ReadsHere.Load(), c.ReadsForwarded.Load())
		}
	})
}
