package nodetest_test

import (
	"context"
	"testing"
	"time"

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

func ExampleCluster_Kill() {
	// The body of a test, such as TestCountSurvivesACrash.
	_ = func(t *testing.T) {
		cluster := nodetest.NewCluster(t, 3)
		leader := cluster.Leader()
		cluster.Kill(leader)
		if count, err := cluster.Client().Incr(t.Context(), "count"); count != 1 {
			t.Errorf("without the old leader: %d, %v", count, err)
		}
		cluster.Restart(leader)
		if count, err := cluster.Node(leader).Client().Incr(t.Context(), "count"); count != 2 {
			t.Errorf("at the restarted node: %d, %v", count, err)
		}
	}
}

func ExampleCluster_Partition() {
	// The body of a test, such as TestOnlyTheMajorityServes.
	_ = func(t *testing.T) {
		cluster := nodetest.NewCluster(t, 3)
		old := cluster.Leader()
		cluster.Partition(old)
		if count, err := cluster.Node(cluster.Leader()).Client().Incr(t.Context(), "count"); count != 1 {
			t.Errorf("in the majority: %d, %v", count, err)
		}
		alone := cluster.Node(old).Client()
		brief, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := alone.Set(brief, "k", []byte("v")); err == nil {
			t.Error("the minority accepts a write")
		}
		cluster.Reconnect()
		if count, err := alone.Incr(t.Context(), "count"); count != 2 {
			t.Errorf("after the partition: %d, %v", count, err)
		}
	}
}
