package main

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/bench/internal/rounds"
	"github.com/raftcask/raftcask/bench/internal/testbed"
	"github.com/raftcask/raftcask/internal/rig"
)

func testRedis(t *testing.T) *testbed.Cluster {
	t.Helper()
	setup := secured(redisSystem(t.Context(), t.TempDir(), rig.FreePort(t)))[0].setup
	setup.Flags = []string{"--appendfsync", "no"}
	redis, err := testbed.Start(t.Context(), setup)
	if err != nil {
		t.Fatalf("%v (make deps installs Redis)", err)
	}
	t.Cleanup(redis.Close)
	return redis
}

func TestEachTrialOfJobsHasAFigureForEachUnit(t *testing.T) {
	ctx, redis, o := t.Context(), testRedis(t).Leader, options{rounds: 1, round: 20 * time.Millisecond}
	all := []contender{{name: "Redis", server: redis.Endpoint(), pid: redis.PID()}}
	for _, trial := range slices.Concat(scriptTrials(ctx, o, false, 4), independentTrials(ctx, o), []trial{idleTrial(ctx)}) {
		figures, err := trial.takeTurns(all, o.plan(false))
		if err != nil {
			t.Fatalf("%s: %v", trial.name, err)
		}
		for i, unit := range trial.units {
			if len(figures[i][0]) != 1 {
				t.Errorf("%s, %s: figures %v", trial.name, unit, figures[i])
			}
		}
	}
}

func TestLostJobIsNoticed(t *testing.T) {
	c, err := dial(context.Background(), testRedis(t).Leader.Endpoint())
	if err != nil {
		t.Fatal(err)
	}
	defer c.close()
	q, err := newQueue(c)
	if err != nil {
		t.Fatal(err)
	}
	if err := q.doJob(c); err != nil {
		t.Fatal(err)
	}
	if err := q.verify(c); err != nil {
		t.Fatal(err)
	}
	if err := expect("2")(c.do("RPOP", q.prefix+"wait")); err != nil {
		t.Fatal(err)
	}
	if err := q.verify(c); err == nil || !strings.Contains(err.Error(), "job 2 ") {
		t.Errorf("verify after the loss of job 2: %v", err)
	}
}

func TestIdleWorkersTimeAJobFromItsPush(t *testing.T) {
	q := newIdleQueue()
	q.began = q.began.Add(-time.Hour)
	s, err := q.measure(t.Context(), testRedis(t).Leader.Endpoint(), 50*time.Millisecond)
	if err != nil || s.p50Ms <= 0 || s.p99Ms > millis(time.Minute) {
		t.Errorf("measured %+v, error %v", s, err)
	}
}

func TestJobThatReachesNoIdleWorkerIsNoticed(t *testing.T) {
	q := newIdleQueue()
	q.pushed.Add(1)
	_, err := q.measure(t.Context(), testRedis(t).Leader.Endpoint(), 50*time.Millisecond)
	if err == nil || !strings.Contains(err.Error(), "5 of 6 jobs") {
		t.Errorf("after the loss of a job: %v", err)
	}
}

func TestRatiosOfJobsCompareTheSameRound(t *testing.T) {
	got := cells([]rounds.Figures{{100, 400, 300}, {50, 100, 150}}, []ratio{{of: 0, to: 1}})
	if want := []string{"300", "100", "**2.00** (2.00–4.00)"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
