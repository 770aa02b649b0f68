package main

import (
	"strings"
	"testing"
	"time"
)

// TestLoadedKeysAreChecked runs the part of the benchmark that needs no raftcask: start Redis,
// load, check, measure, stop.
func TestLoadedKeysAreChecked(t *testing.T) {
	ctx, redis := t.Context(), testRedis(t)
	addr := redis.Leader.Addr()
	if err := verify(ctx, addr); err == nil || !strings.Contains(err.Error(), "DBSIZE") {
		t.Fatalf("verify of an empty server: %v", err)
	}
	if err := load(ctx, addr); err != nil {
		t.Fatal(err)
	}
	for _, command := range []string{"set", "get", "mix", "eval", transaction} {
		s, err := measureOnce(ctx, connectRedis, redis, workload{command: command, clients: 4, pipeline: 2, readPercent: 50}, 50*time.Millisecond)
		if err != nil {
			t.Fatal(err)
		}
		if s.opsPerSecond <= 0 || s.p50Ms <= 0 || s.p99Ms < s.p50Ms || s.leaderMicros <= 0 {
			t.Errorf("%s measured %+v", command, s)
		}
	}
	if err := verify(ctx, addr); err != nil {
		t.Errorf("the load generator writes other keys or values than were loaded: %v", err)
	}

	c, err := dial(ctx, addr)
	if err != nil {
		t.Fatal(err)
	}
	defer c.close()
	if err := expect("OK")(c.do("SET", key(97), "short")); err != nil {
		t.Fatal(err)
	}
	if err := verify(ctx, addr); err == nil || !strings.Contains(err.Error(), key(97)) {
		t.Errorf("verify did not see a short value: %v", err)
	}
}
