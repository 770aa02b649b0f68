package integration

import (
	"fmt"
	"testing"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

func TestFrozenNodeTakesNoJobForAWorkerThatHasGoneOn(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	awaitReceipts(t, c)
	followers := c.Others(c.Leader())
	loseNoJobToALateCopy(t, followers[0], followers[1], "jobs")
}

// loseNoJobToALateCopy lets a worker send a pop to a frozen node, and repeat it at another one,
// where it ends empty. Then a job arrives, and the frozen node wakes up.
func loseNoJobToALateCopy(t *testing.T, frozen, other *harness.Node, queue string) {
	t.Helper()
	pop := []string{"ONCE", queue, "1", "BRPOP", queue, "0.2"}
	abandoned := harness.DialRedis(t, frozen.Resp)
	abandoned.Do("PING")
	frozen.Pause()
	if _, err := abandoned.Write(harness.Encode(pop...)); err != nil {
		t.Fatal(err)
	}
	if got := other.Ask(pop...); got != nil {
		t.Fatalf("the pop of an empty list got %v", got)
	}
	other.Ask("LPUSH", queue, "job")
	frozen.Resume()
	late, err := abandoned.Receive() // whatever it gets, the copy has ended then
	if got := fmt.Sprint(other.Ask("ONCE", queue, "2", "BRPOP", queue, "0.2")); got != "["+queue+" job]" {
		t.Errorf("the worker got %s, and its late copy %v, %v", got, late, err)
	}
}
