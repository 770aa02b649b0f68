package main

import (
	"testing"
	"time"
)

func TestEachTrialOfCollectionsRuns(t *testing.T) {
	redis := testRedis(t).Leader
	all := []contender{{name: "Redis", server: redis.Admin(redis.Addr()), pid: redis.PID()}}
	for _, trial := range collectionTrials(t.Context(), options{round: 20 * time.Millisecond, large: 10_000}) {
		if _, err := trial.takeTurns(all, 1); err != nil {
			t.Errorf("%s: %v", trial.name, err)
		}
	}
}
