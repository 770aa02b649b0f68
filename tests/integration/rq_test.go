package integration

import (
	"testing"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

func TestJobOfRQ2ReturnsCleanlyDuringAnUpgradeFromRelease011(t *testing.T) {
	t.Parallel()
	old := harness.Release(t, "0.11")
	c := harness.NewCluster(t, 3, "--redeliver", "rq:queue:*")
	for _, n := range c.Nodes {
		n.Program = old
	}
	c.StartAll()
	c.WaitReady()
	awaitStatus(t, c.Nodes[0], "feature level 7")
	leader := c.Leader()
	for i, n := range append(c.Others(leader), leader) {
		n.Stop()
		n.Program = ""
		n.Start()
		n.WaitReady()

		worker := harness.DialRedis(t, n.Resp)
		worker.Do("HSET", "rq:job:j", "status", "queued")
		worker.Do("RPUSH", "rq:queue:a", "j")
		wantReply(t, worker.Do("BLMOVE", "rq:queue:a", "rq:queue:a:intermediate", "LEFT", "RIGHT", "5"), "j")
		wantReply(t, worker.Do("LLEN", "rq:queue:a:intermediate"), int64(1))
		worker.Do("ZADD", "rq:wip:a", "1", "j:attempt")
		_ = worker.Close()

		awaitLength(t, n, "rq:queue:a", 1)
		if left := n.Ask("EXISTS", "rq:queue:a:intermediate", "rq:wip:a"); left != int64(0) {
			t.Fatalf("with %d upgraded nodes, %v keys are left that make RQ fail the job", i+1, left)
		}
		n.Ask("DEL", "rq:queue:a")
	}
}
