package integration

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/tests/integration/harness"
)

// TestReadersOfAStreamWaitOnAFollower: the waiters log nothing, live through the death of the
// leader, and each group gets the next entry once.
func TestReadersOfAStreamWaitOnAFollower(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	leader, follower := c.Leader(), c.Follower()
	must := func(args ...string) (reply any) {
		harness.Eventually(t, time.Minute, args[0], func() error {
			reply = follower.Ask(args...)
			err, _ := reply.(error)
			return err
		})
		return reply
	}
	must("XADD", "s", "1", "f", "old")
	for _, group := range []string{"a", "b", "doomed"} {
		must("XGROUP", "CREATE", "s", group, "$")
	}
	replies := make(chan string, 5)
	wait := func(line string) {
		conn := harness.DialRedis(t, follower.Resp)
		go func() {
			reply, err := conn.Try(strings.Fields(line)...)
			replies <- fmt.Sprintf("%s %v", reply, err)
		}()
	}
	wait("XREAD BLOCK 0 STREAMS none s $ $")
	for _, who := range []string{"a ann", "a amy", "b bob", "doomed dan"} {
		wait("XREADGROUP GROUP " + who + " BLOCK 0 STREAMS s >")
	}
	harness.Eventually(t, time.Minute, "five waiters, four of them consumers", func() error {
		full := fmt.Sprint(must("XINFO", "STREAM", "s", "FULL"))
		if info := fmt.Sprint(must("INFO", "clients")); !strings.Contains(info, "blocked_clients:5") || strings.Count(full, "seen-time") != 4 {
			return errors.New(info + full)
		}
		return nil
	})

	watcher := harness.DialRedis(t, follower.Resp)
	watcher.Do("WATCH", "s")
	if reply := watcher.Do("XREADGROUP", "GROUP", "b", "bob", "BLOCK", "100", "STREAMS", "s", ">"); reply != nil {
		t.Errorf("a wait ended with %v", reply)
	}
	if watcher.Do("MULTI"); watcher.Do("EXEC") == nil {
		t.Error("an idle consumer has written the stream")
	}

	leader.Kill()
	c.AwaitNextLeader(leader, time.Minute)
	must("XGROUP", "DESTROY", "s", "doomed")
	if got := <-replies; !strings.HasPrefix(got, "NOGROUP") {
		t.Errorf("the waiter of a destroyed group got %s", got)
	}
	for id, waiters := range []int{2: 3, 3: 1} {
		if waiters > 0 {
			must("XADD", "s", strconv.Itoa(id), "f", "new")
		}
		for range waiters {
			if got, want := <-replies, fmt.Sprintf("[[s [[%d-0 [f new]]]]] <nil>", id); got != want {
				t.Errorf("a waiter got %s, want %s", got, want)
			}
		}
	}
}

// TestSDKWorkersLoseNoJobWhenTheLeaderDies: each job in a list is popped exactly once, and each
// entry of a stream is handled and acknowledged.
func TestSDKWorkersLoseNoJobWhenTheLeaderDies(t *testing.T) {
	t.Parallel()
	const jobs = 300
	c := harness.StartCluster(t, 3)
	db := harness.OpenSDK(t, c.Addrs())
	harness.Eventually(t, time.Minute, "the feature level", func() error {
		_, err := db.LLen(t.Context(), "list")
		return err
	})
	var mu sync.Mutex
	popped, handled := map[string]int{}, map[string]int{}
	note := func(seen map[string]int, job []byte) {
		mu.Lock()
		defer mu.Unlock()
		seen[string(job)]++
	}
	ctx, stop := context.WithTimeout(t.Context(), 3*time.Minute)
	var workers sync.WaitGroup
	defer workers.Wait()
	defer stop()
	for range 3 {
		workers.Go(func() {
			for ctx.Err() == nil {
				if _, job, err := db.BLPop(ctx, "list"); err == nil {
					note(popped, job)
				}
			}
		})
		workers.Go(func() {
			err := db.Consume(ctx, "stream", client.ConsumeOptions{Group: "g", ClaimAfter: time.Second}, func(_ context.Context, e client.StreamEntry) error {
				note(handled, e.Fields["job"])
				return nil
			})
			if ctx.Err() == nil {
				t.Errorf("Consume has ended: %v", err)
			}
		})
	}
	leader := c.Leader()
	for i := range jobs {
		if i == jobs/2 {
			workers.Go(leader.Kill)
		}
		job := []byte(strconv.Itoa(i))
		_, pushed := db.RPush(ctx, "list", job)
		_, added := db.XAdd(ctx, "stream", map[string][]byte{"job": job})
		if err := errors.Join(pushed, added); err != nil {
			t.Fatal(err)
		}
	}
	harness.Eventually(t, time.Minute, "all jobs", func() error {
		pending, err := db.Do(ctx, "XPENDING", "stream", "g", "-", "+", 10)
		mu.Lock()
		defer mu.Unlock()
		if len(popped) != jobs || len(handled) != jobs || fmt.Sprint(pending) != "[]" {
			return fmt.Errorf("%d popped, %d handled, pending %v %w", len(popped), len(handled), pending, err)
		}
		return nil
	})
	stop()
	workers.Wait()
	for job, times := range popped {
		if times != 1 {
			t.Errorf("job %s was popped %d times", job, times)
		}
	}
}
