package main

import (
	"strings"
	"testing"
	"time"
)

func TestEachTrialOfCollectionsRuns(t *testing.T) {
	redis := testRedis(t)
	all := []contender{{name: "Redis", addr: redis.addr, pid: redis.PID()}}
	for _, trial := range collectionTrials(t.Context(), options{round: 20 * time.Millisecond, large: 100_000}) {
		if strings.HasPrefix(trial.name, "trim") { // it sleeps for seconds
			continue
		}
		if _, err := trial.takeTurns(all, 1); err != nil {
			t.Errorf("%s: %v", trial.name, err)
		}
	}
}
