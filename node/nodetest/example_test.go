package nodetest_test

import (
	"testing"

	"github.com/raftcask/raftcask/node/nodetest"
)

func ExampleNewCluster() {
	// The body of a test, such as TestCountSurvivesAFailover.
	_ = func(t *testing.T) {
		cluster := nodetest.NewCluster(t, 3)
		cluster.Stop(cluster.Leader())
		if count, err := cluster.Client().Incr(t.Context(), "count"); count != 1 {
			t.Errorf("got %d, %v", count, err)
		}
	}
}
