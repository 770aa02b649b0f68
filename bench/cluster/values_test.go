package main

import (
	"slices"
	"testing"
	"time"
)

func TestEachTrialOfValuesHasAFigureForEachUnit(t *testing.T) {
	ctx, redis := t.Context(), testRedis(t).Leader
	for _, trial := range []trial{largeTrial(ctx, 500), bulkTrial(ctx, time.Millisecond)} {
		figures, err := trial.run(contender{server: redis.Endpoint(), pid: redis.PID()}, 10*time.Millisecond)
		if err != nil || len(figures) != len(trial.units) || slices.Max(figures) <= 0 {
			t.Errorf("%s: figures %v, error %v", trial.name, figures, err)
		}
	}
}
