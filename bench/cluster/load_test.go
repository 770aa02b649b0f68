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
	server := redis.Leader.Endpoint()
	if err := verify(ctx, server, keyCount); err == nil || !strings.Contains(err.Error(), "DBSIZE") {
		t.Fatalf("verify of an empty server: %v", err)
	}
	if err := load(ctx, server, keyCount); err != nil {
		t.Fatal(err)
	}
	workloads := []workload{
		{command: "set", clients: 4, pipeline: 1, connections: shared},
		{command: "get", clients: 4, pipeline: 1, connections: shared},
		{command: "get", clients: 1, pipeline: 1, connections: perRequest},
	}
	for _, command := range []string{"set", "get", "mix", "eval", transaction} {
		workloads = append(workloads, workload{command: command, clients: 4, pipeline: 2, readPercent: 50})
	}
	for _, w := range workloads {
		g, err := newGenerator(ctx, redisSystem(ctx, "", 0), redis, w)
		if err != nil {
			t.Fatal(err)
		}
		s, err := g.run(50 * time.Millisecond)
		g.close()
		if err != nil {
			t.Fatal(err)
		}
		if s.opsPerSecond <= 0 || s.p50Ms <= 0 || s.p99Ms < s.p50Ms || s.leaderMicros <= 0 {
			t.Errorf("%s measured %+v", w, s)
		}
	}
	if err := verify(ctx, server, keyCount); err != nil {
		t.Errorf("the load generator writes other keys or values than were loaded: %v", err)
	}

	c, err := dial(ctx, server)
	if err != nil {
		t.Fatal(err)
	}
	defer c.close()
	if err := expect("OK")(c.do("SET", key(97), "short")); err != nil {
		t.Fatal(err)
	}
	if err := verify(ctx, server, keyCount); err == nil || !strings.Contains(err.Error(), key(97)) {
		t.Errorf("verify did not see a short value: %v", err)
	}
}
