package integration

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

// wantAnswers sends each line, and compares the reply with what follows the arrow.
func wantAnswers(t *testing.T, r *harness.Redis, lines ...string) {
	t.Helper()
	for _, line := range lines {
		sent, want, _ := strings.Cut(line, " → ")
		args := strings.Fields(sent)
		for i := range args {
			args[i] = strings.ReplaceAll(args[i], "·", " ")
		}
		if got := fmt.Sprint(r.Do(args...)); !strings.Contains(got, want) || len(want) < 8 && got != want {
			t.Errorf("%s: got %q, want %q", sent, got, want)
		}
	}
}

// TestSpaceOfADeletedCollectionComesBackUnderTheNextLeader: the leader dies as soon as it has
// answered the DEL.
func TestSpaceOfADeletedCollectionComesBackUnderTheNextLeader(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	leader := c.Leader()
	r := harness.DialRedis(t, leader.Resp)
	jobs := slices.Repeat([]string{strings.Repeat("j", 600)}, 1000)
	harness.Eventually(t, time.Minute, "the first push", func() error {
		return wantInt(r.Do(append([]string{"RPUSH", "kept"}, jobs[:100]...)...), 100)
	})
	kept, _ := leader.Metric("raftcask_collection_nodes")
	for i := range int64(10) {
		wantReply(t, r.Do(append([]string{"RPUSH", "jobs"}, jobs...)...), 1000*(i+1))
	}
	wantAnswers(t, r, "DEL jobs → 1")
	leader.Kill()
	leader.Start()
	leader.WaitReady()
	for _, n := range c.Nodes {
		harness.Eventually(t, time.Minute, "the space on "+n.ID, func() error {
			if nodes, _ := n.Metric("raftcask_collection_nodes"); nodes != kept || kept < 100 {
				return fmt.Errorf("%v nodes, and the other list has %v", nodes, kept)
			}
			if trash, _ := n.Metric("raftcask_trash_records"); trash > 0 {
				return fmt.Errorf("%v records of trash", trash)
			}
			return wantInt(n.Ask("LLEN", "kept"), 100)
		})
	}
	leader.Stop()
	harness.MustCLI(t, time.Minute, "cask", "verify", leader.Data)
	wantInOrder(t, harness.MustCLI(t, time.Minute, "cask", "dump", "--live", leader.Data).Stdout, `"kept" is a list`)
}

func wantInt(reply any, want int) error {
	if reply != int64(want) {
		return fmt.Errorf("the reply is %v, not %d", reply, want)
	}
	return nil
}

// TestDatabasesKeepTheirKeysApart runs on a follower, so that each command is forwarded.
func TestDatabasesKeepTheirKeysApart(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	n := c.Follower()
	one, zero := harness.DialRedis(t, n.Resp), harness.DialRedis(t, n.Resp)
	wantAnswers(t, one, "SELECT 1 → OK")
	harness.Eventually(t, time.Minute, "the first write", func() error { return wantInt(one.Do("SETNX", "k", "one"), 1) })
	wantAnswers(t, zero, "GET k → <nil>", "SET k zero → OK", "DBSIZE → 1", "SELECT 16 → DB index is out of range", "GET k → does not exist", "SELECT 0 → OK")
	wantAnswers(t, one, "GET k → one", "CLIENT INFO → flags=N db=1 ", "CHANGES AFTER 1 PREFIX k → [[set k one ",
		"ONCE slot 1 INCR n → 1", "ONCE slot 1 INCR n → 1", "PEXPIRE n 100000 → 1", "KEYS n* → [n]",
		"CONFIG GET databases → [databases 16]",
		// A script begins in the connection's database, and its SELECT ends with it.
		"EVAL local·a=redis.call('GET','k')·redis.call('SELECT',0)·return·a..redis.call('GET','k') 0 → onezero", "GET k → one",
		// A queued SELECT counts for the commands after it, and stays only if they have run.
		"MULTI → OK", "SELECT 0 → QUEUED", "DISCARD → OK", "GET k → one",
		"MULTI → OK", "GET k → QUEUED", "SELECT 0 → QUEUED", "GET k → QUEUED", "EXEC → [one OK zero]", "GET k → zero",
		"SELECT 1 → OK", "WATCH k absent → OK")
	harness.Eventually(t, time.Minute, "this node's count", func() error {
		if info := fmt.Sprint(zero.Do("INFO", "keyspace")); !strings.Contains(info, "db1:keys=2,expires=1") {
			return errors.New(info)
		}
		return nil
	})
	wantAnswers(t, zero, "SET k other → OK")
	wantAnswers(t, one, "MULTI → OK", "GET k → QUEUED", "EXEC → [one]", "WATCH k → OK", "SELECT 0 → OK")
	wantAnswers(t, zero, "COPY k k DB 1 REPLACE → 1")
	wantAnswers(t, one, "MULTI → OK", "SELECT 1 → QUEUED", "EXEC → <nil>", "CLIENT INFO → flags=N db=0 ",
		"SELECT 1 → OK", "FLUSHDB → OK", "DBSIZE → 0", "RESET → RESET", "GET k → other")

	wantAnswers(t, one, "SELECT 1 → OK", "SET near by → OK", "GET near → by")
	harness.Eventually(t, time.Minute, "a stale read", func() error {
		if got := fmt.Sprint(one.Do("RAFTCASK", "READ", "ANY", "GET", "near")); !strings.HasSuffix(got, " by]") {
			return fmt.Errorf("it answers %s", got)
		}
		return nil
	})
	wantAnswers(t, one, "DEL near → 1", "SET brief v PX 1 → OK")
	harness.Eventually(t, time.Minute, "the sweep", func() error { return wantInt(one.Do("DBSIZE"), 0) })
}

// TestWaitersAndEventsStayInTheirDatabase: the same key is pushed in two databases.
func TestWaitersAndEventsStayInTheirDatabase(t *testing.T) {
	t.Parallel()
	n := harness.StartCluster(t, 1).Nodes[0]
	r, waiter, listener := harness.DialRedis(t, n.Resp), harness.DialRedis(t, n.Resp), harness.DialRedis(t, n.Resp)
	harness.Eventually(t, time.Minute, "the level", func() error { return wantInt(r.Do("LLEN", "q"), 0) })
	wantAnswers(t, r, "CONFIG SET notify-keyspace-events Kln → OK")
	wantAnswers(t, listener, "SUBSCRIBE __keyspace@5__:q → subscribe")
	wantAnswers(t, waiter, "SELECT 5 → OK")
	if _, err := waiter.Write(harness.Encode("BLPOP", "q", "0")); err != nil {
		t.Fatal(err)
	}
	harness.Eventually(t, time.Minute, "the waiter", func() error {
		if !strings.Contains(fmt.Sprint(r.Do("INFO", "clients")), "blocked_clients:1") {
			return errors.New("nobody waits")
		}
		return nil
	})
	wantAnswers(t, r, "LPUSH q zero → 1", "SELECT 5 → OK", "RPUSH q five → 1")
	if got, err := waiter.Receive(); fmt.Sprint(got) != "[q five]" {
		t.Errorf("the waiter got %v, %v", got, err)
	}
	for _, event := range []string{"new", "rpush", "lpop"} {
		if got, err := listener.Receive(); fmt.Sprint(got) != "[message __keyspace@5__:q "+event+"]" {
			t.Errorf("the listener got %v, %v, and not %s", got, err, event)
		}
	}
}

func TestCollectionsPageWorks(t *testing.T) {
	t.Parallel()
	harness.Need(t, "redis-cli", "--version")
	c := harness.StartCluster(t, 3)
	wantInOrder(t, harness.RunPage(t, "collections.md", c.Nodes...), "2\nresize:17\n2\n1\nhash\n", "\n-1\n1\n", "OK\n1\n", "db2:keys=1")
}

func TestChangesOfWholeKeysStayInTheirDatabase(t *testing.T) {
	t.Parallel()
	n := harness.StartCluster(t, 1).Nodes[0]
	awaitHighestLevel(t, n)
	one, zero := harness.DialRedis(t, n.Resp), harness.DialRedis(t, n.Resp)
	one.Do("SELECT", "1")
	one.Do("SET", "other", "1") // otherwise FLUSHDB would flush all databases
	cursor := fmt.Sprint(one.Do("CHANGES", "KEY", "k").([]any)[0])
	wantAnswers(t, zero, "SET k zero → OK", "FLUSHDB → OK")
	wantAnswers(t, one, "SET k one → OK", "DEL k → 1", "SETBIT k 600000 1 → 0", "SETBIT k 1 1 → 0")
	var got []string
	for _, event := range one.Do("CHANGES", "KEY", "k", "AFTER", cursor).([]any)[1].([]any) {
		got = append(got, fmt.Sprintf("%.9s", fmt.Sprint(event.([]any)[:3]...)))
	}
	if len(got) != 4 || got[0] != "setkone" || !strings.HasPrefix(got[1], "delk") || !strings.HasPrefix(got[3], "setk@\x00") {
		t.Errorf("the events are %q", got)
	}
}
