package main

import (
	"testing"
	"time"
)

func TestEachTrialOfCollectionsRuns(t *testing.T) {
	redis := testRedis(t).Leader
	all := []contender{{name: "Redis", server: redis.Admin(redis.Addr()), pid: redis.PID()}}
	o := options{rounds: 1, round: 20 * time.Millisecond, large: 10_000}
	for _, trial := range collectionTrials(t.Context(), o) {
		if _, err := trial.takeTurns(all, o.plan(false)); err != nil {
			t.Errorf("%s: %v", trial.name, err)
		}
	}
}
