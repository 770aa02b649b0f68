package cluster

import (
	"testing"

	"github.com/raftcask/raftcask/cluster/internal/clustertest"
	"github.com/raftcask/raftcask/cluster/internal/leaderhealth"
)

// A slow leader still serves, so it may try again. One that nobody can call does not.
func TestUnreachableLeaderStepsAsideAfterOneFailedHandOver(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		cause leaderhealth.Cause
		tries int
	}{
		"unreachable": {leaderhealth.Unreachable, 1},
		"slow":        {leaderhealth.SlowCommits, 2},
	} {
		clustertest.Run(t, name, func(t *testing.T) {
			c, leader, target, _ := threeNodes(t, nil)
			c.kill(target)
			s := leader.group.instance()
			p := progress{instance: s, term: s.raft.CurrentTerm()}
			for try := 1; try <= test.tries; try++ {
				if err := leader.group.watch.Stalled(); err != nil {
					t.Fatalf("the leader has stepped aside before hand-over %d: %v", try, err)
				}
				p.carryOut(leaderhealth.Verdict{Cause: test.cause, Target: target.ID()})
			}
			if leader.group.watch.Stalled() == nil {
				t.Errorf("the leader is still in office after %d failed hand-overs", test.tries)
			}
		})
	}
}
