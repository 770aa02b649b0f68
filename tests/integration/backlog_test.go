package integration

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

// releaseJobs has the form of the script that Laravel's workers run before each pop.
const releaseJobs = `local due = redis.call('ZRANGEBYSCORE', KEYS[1], '-inf', ARGV[1])
if #due > 0 then redis.call('ZREMRANGEBYRANK', KEYS[1], 0, #due - 1) end
for first = 1, #due, 100 do redis.call('RPUSH', KEYS[2], unpack(due, first, math.min(first + 99, #due))) end
return due`

// The jobs are larger than a log entry and than a message between nodes.
func TestBacklogOfDueJobsIsReleased(t *testing.T) {
	const due, ready, jobBytes = 21_000, 100, 4000
	c := harness.NewCluster(t, 3, "--client-memory", "256MiB", "--script-memory", "512MiB")
	c.StartAll()
	c.WaitReady()
	ctx, follower := t.Context(), c.Follower()
	harness.Eventually(t, time.Minute, "feature level 4", func() error {
		if level, _ := follower.Metric("raftcask_feature_level"); level < 4 {
			return fmt.Errorf("level %v", level)
		}
		return nil
	})
	connect := func(n *harness.Node) *redis.Client {
		db := redis.NewClient(&redis.Options{Addr: n.Resp, ReadTimeout: 3 * time.Minute, WriteTimeout: time.Minute, MaxRetries: -1})
		t.Cleanup(func() { _ = db.Close() })
		return db
	}
	db := connect(c.Leader())
	job := func(i int) string { return fmt.Sprintf("%08d%s", i, strings.Repeat("j", jobBytes)) }
	for first := 0; first < ready+due; first += ready {
		add := []any{"ZADD", "delayed"}
		if first == 0 {
			add = []any{"RPUSH", "ready"}
		}
		for i := first; i < first+ready; i++ {
			if first > 0 {
				add = append(add, i)
			}
			add = append(add, job(i))
		}
		if err := db.Do(ctx, add...).Err(); err != nil {
			t.Fatal(err)
		}
	}
	moved, err := db.Eval(ctx, releaseJobs, []string{"delayed", "ready"}, "+inf").StringSlice()
	if err != nil || len(moved) != due || moved[due-1] != job(ready+due-1) {
		t.Fatalf("the script returned %d jobs: %v", len(moved), err)
	}
	// The leader runs scripts, so this reply passes through the follower.
	queue, err := connect(follower).Eval(ctx, "return redis.call('LRANGE', KEYS[1], 0, -1)", []string{"ready"}).StringSlice()
	if err != nil || len(queue) != ready+due || db.Exists(ctx, "delayed").Val() != 0 {
		t.Fatalf("the queue has %d jobs: %v", len(queue), err)
	}
	for i := range queue {
		if queue[i] != job(i) {
			t.Fatalf("job %d is %.8s", i, queue[i])
		}
	}
	if listed, err := db.LRange(ctx, "ready", 0, -1).Result(); !slices.Equal(listed, queue) {
		t.Errorf("LRANGE returns %d jobs: %v", len(listed), err)
	}
}

func TestDumpOfManyFunctionsIsRestored(t *testing.T) {
	const libraries = 20 // more than the leader keeps compiled
	c := harness.NewCluster(t, 1, "--max-value-bytes", "128KiB")
	c.StartAll()
	c.WaitReady()
	ctx := t.Context()
	db := redis.NewClient(&redis.Options{Addr: c.Nodes[0].Resp, ReadTimeout: time.Minute, MaxRetries: -1})
	defer db.Close()
	library := func(i int) string {
		code := fmt.Sprintf("#!lua name=lib%d\nredis.register_function('f%[1]d', function() local n = 0\n", i)
		return code + strings.Repeat("if n < 1000000 then n = n + 1 end\n", 2000) + "return n end)"
	}
	for i := range libraries {
		harness.Eventually(t, time.Minute, "the feature level", func() error { return db.FunctionLoadReplace(ctx, library(i)).Err() })
	}
	dump := db.FunctionDump(ctx).Val()
	if err := errors.Join(db.FunctionFlush(ctx).Err(), db.FunctionRestore(ctx, dump).Err()); err != nil {
		t.Fatalf("a dump of %d bytes: %v", len(dump), err)
	}
	if n, err := db.FCall(ctx, fmt.Sprint("f", libraries-1), nil).Int(); n != 2000 {
		t.Errorf("the last function returns %d: %v", n, err)
	}
}
