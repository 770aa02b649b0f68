package integration

// A long command finishes, and harms nobody else.

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/tests/integration/harness"
)

// endless writes a key, and then runs until it is stopped.
const endless = "redis.call('INCR', KEYS[1]) while true do end"

// untilGo writes a key, and then runs until the channel "go" has a subscriber.
const untilGo = "local n = redis.call('INCR', KEYS[1]) while redis.call('PUBSUB', 'NUMSUB', 'go')[2] == 0 do end return n"

// sendUntilHeld repeats a write until the leader's long command holds it, and returns how often it
// has passed before. INFO shows a long command shortly before that has read its keys.
func sendUntilHeld(t *testing.T, leader *harness.Node, conn *harness.Redis, line string) (passed int) {
	t.Helper()
	sendLine(t, conn, line)
	harness.Eventually(t, time.Minute, line+" is held", func() error {
		info := fmt.Sprint(leader.Ask("INFO", "long"))
		if strings.Contains(info, "long_command_held_clients:1") {
			return conn.SetDeadline(time.Now().Add(time.Minute))
		}
		if err := conn.SetReadDeadline(time.Now().Add(10 * time.Millisecond)); err != nil {
			return err
		}
		if _, err := conn.Receive(); err == nil {
			passed++
			sendLine(t, conn, line)
		}
		return fmt.Errorf("it has passed %d times: %s", passed, info)
	})
	return passed
}

func TestEndlessScriptHoldsOnlyItsKeysUntilItIsKilled(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3, "--script-time", "10m")
	leader, follower := c.Leader(), c.Follower()
	awaitHighestLevel(t, follower)
	for round, through := range []*harness.Node{leader, follower} {
		key := fmt.Sprint("hot", round)
		script, held := harness.DialRedis(t, through.Resp), harness.DialRedis(t, follower.Resp)
		if _, err := script.Write(harness.Encode("EVAL", endless, "1", key)); err != nil {
			t.Fatal(err)
		}
		awaitReply(t, leader, "INFO long", `long_command_keys:"`+key+`"`)
		awaitReply(t, leader, "INFO long", "long_command_client:127.")
		passed := sendUntilHeld(t, leader, held, "INCRBY "+key+" 10")
		before := "<nil>"
		if passed > 0 {
			before = fmt.Sprint(10 * passed)
		}
		awaitReply(t, leader, "INFO long", "long_command_held:"+held.LocalAddr().String()+"=INCRBY")
		for _, n := range c.Nodes {
			talk(t, harness.DialRedis(t, n.Resp), "SET other v", "OK", "GET "+key, before, "EVAL return(1) 0", "1")
		}
		talk(t, harness.DialRedis(t, follower.Resp), "SCRIPT KILL", "OK")
		talk(t, script, "", "ERR not applied: the script was killed…")
		talk(t, held, "", fmt.Sprint(10*passed+10))
	}
}

func TestInfoKeepsTheKeysOfALongCommandFromUsersWhoLackThem(t *testing.T) {
	t.Parallel()
	n := harness.StartCluster(t, 1, "--script-time", "10m").Leader()
	admin, script, monitor := harness.DialRedis(t, n.Resp), harness.DialRedis(t, n.Resp), harness.DialRedis(t, n.Resp)
	awaitHighestLevel(t, n)
	talk(t, admin, "ACL SETUSER prometheus on >p +info", "OK")
	talk(t, monitor, "AUTH prometheus p", "OK")
	if _, err := script.Write(harness.Encode("EVAL", endless, "1", "secret")); err != nil {
		t.Fatal(err)
	}
	awaitReply(t, n, "INFO long", `long_command_keys:"secret"`)
	sendUntilHeld(t, n, harness.DialRedis(t, n.Resp), "INCR secret")
	awaitReply(t, n, "INFO long", `long_command_held_keys:"secret"`)
	if got := fmt.Sprint(monitor.Do("INFO")); !strings.Contains(got, "long_command_keys:(redacted)\r\nlong_command_ms:") || strings.Contains(got, `"secret"`) {
		t.Errorf("a user without keys gets %s", got)
	}
	talk(t, admin, "SCRIPT KILL", "OK")
}

func TestLongScriptRunsOnceIfItsLeaderDies(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3, "--script-time", "10m")
	leader, follower := c.Leader(), c.Follower()
	awaitHighestLevel(t, follower)
	script := harness.DialRedis(t, follower.Resp)
	if _, err := script.Write(harness.Encode("EVAL", untilGo, "1", "n")); err != nil {
		t.Fatal(err)
	}
	awaitReply(t, leader, "INFO long", "long_command:EVAL")
	leader.Kill()
	for _, n := range c.Others(leader) {
		listenOn(t, n, "SUBSCRIBE", "go")
	}
	sendLine(t, script, "GET n")
	talk(t, script, "", "1", "", "1")
}

// The script lasts until the SDK has given up several tries, and longer than a write may take.
func TestLongCommandGivesItsAnswerToTheSDKAndToThoseItHolds(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3, "--script-time", "10m")
	leader, follower := c.Leader(), c.Follower()
	awaitHighestLevel(t, follower)
	db, err := client.New(client.Options{Addrs: c.Addrs(), AttemptTimeout: 700 * time.Millisecond, Timeout: 5 * time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = db.Close() }() // it never fails
	ctx, cancel := context.WithCancel(t.Context())
	var calls sync.WaitGroup
	defer calls.Wait()
	defer cancel()
	expect := func(what, want string, call func() (any, error)) {
		calls.Go(func() {
			if got, err := call(); err != nil || !strings.Contains(want, "|"+fmt.Sprint(got)+"|") {
				t.Errorf("%s got %v, %v; want one of %s", what, got, err, want)
			}
		})
	}
	script := strings.Replace(untilGo, "while", "redis.call('MGET', 'web', 'probe') while", 1)
	expect("the script", "|1|", func() (any, error) { return db.Do(ctx, "EVAL", script, 1, "n") })
	probing, stopProbing := context.WithCancel(ctx)
	calls.Go(func() {
		for probing.Err() == nil {
			_ = db.Set(probing, "probe", []byte("v")) // is held as soon as the script has frozen its keys
		}
	})
	awaitReply(t, leader, "INFO long", `"probe"`)
	stopProbing()
	expect("a held write of the SDK", "|11|111|", func() (any, error) { return db.Do(ctx, "INCRBY", "n", 10) })
	expect("a held request", "|true|", func() (any, error) {
		body, err := askHTTP(follower, http.MethodPut, "/v1/kv/web?cas=0", "v")
		return strings.TrimSpace(body), err
	})
	cli := harness.StartCLI(t, "do", "--addr", follower.Resp, "INCRBY", "n", "100")
	awaitReply(t, leader, "INFO long", "=CONSUL")
	for begin := time.Now(); time.Since(begin) < 2*time.Second; {
		if err := db.Set(ctx, "other", []byte("v")); err != nil {
			t.Fatal("a write to another key:", err)
		}
	}
	listenOn(t, leader, "SUBSCRIBE", "go")
	calls.Wait()
	if result, err := cli.Finish(time.Minute); err != nil || result.Code != 0 {
		t.Errorf("the command line: %v, %v", result, err)
	}
	talk(t, harness.DialRedis(t, follower.Resp), "GET n", "111")
}
