package integration

// A long command finishes, and harms nobody else.

import (
	"fmt"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

// endless writes a key, and then runs until it is stopped.
const endless = "redis.call('INCR', KEYS[1]) while true do end"

func TestEndlessScriptHoldsOnlyItsKeysUntilItIsKilled(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3, "--script-time", "10m")
	leader, follower := c.Leader(), c.Follower()
	awaitReply(t, follower, "INFO raft", "raft_feature_level:2")
	for round, through := range []*harness.Node{leader, follower} {
		key := fmt.Sprint("hot", round)
		script, held := harness.DialRedis(t, through.Resp), harness.DialRedis(t, follower.Resp)
		if _, err := script.Write(harness.Encode("EVAL", endless, "1", key)); err != nil {
			t.Fatal(err)
		}
		awaitReply(t, leader, "INFO long", `long_command_keys:"`+key+`"`)
		awaitReply(t, leader, "INFO long", "long_command_client:127.")
		sendLine(t, held, "INCRBY "+key+" 10")
		awaitReply(t, leader, "INFO long", "long_command_held_clients:1")
		for _, n := range c.Nodes {
			talk(t, harness.DialRedis(t, n.Resp), "SET other v", "OK", "GET "+key, "<nil>", "EVAL return(1) 0", "1")
		}
		talk(t, harness.DialRedis(t, follower.Resp), "SCRIPT KILL", "OK")
		talk(t, script, "", "ERR not applied: the script was killed…")
		talk(t, held, "", "10")
	}
}

func TestInfoKeepsTheKeysOfALongCommandFromUsersWhoLackThem(t *testing.T) {
	t.Parallel()
	n := harness.StartCluster(t, 1, "--script-time", "10m").Leader()
	admin, script, monitor := harness.DialRedis(t, n.Resp), harness.DialRedis(t, n.Resp), harness.DialRedis(t, n.Resp)
	awaitReply(t, n, "INFO raft", "raft_feature_level:2")
	talk(t, admin, "ACL SETUSER prometheus on >p +info", "OK")
	talk(t, monitor, "AUTH prometheus p", "OK")
	if _, err := script.Write(harness.Encode("EVAL", endless, "1", "secret")); err != nil {
		t.Fatal(err)
	}
	awaitReply(t, n, "INFO long", `long_command_keys:"secret"`)
	if got := fmt.Sprint(monitor.Do("INFO")); !strings.Contains(got, "long_command_keys:(redacted)\r\nlong_command_ms:") {
		t.Errorf("a user without keys gets %s", got)
	}
	talk(t, admin, "SCRIPT KILL", "OK")
}

func TestLongScriptRunsOnceIfItsLeaderDies(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3, "--script-time", "10m", "--leader-wait", "1m")
	leader, follower := c.Leader(), c.Follower()
	awaitReply(t, follower, "INFO raft", "raft_feature_level:2")
	// Its keys are frozen, but it can see subscribers come.
	const source = "local n = redis.call('INCR', KEYS[1]) while redis.call('PUBSUB', 'NUMSUB', 'go')[2] == 0 do end return n"
	script := harness.DialRedis(t, follower.Resp)
	if _, err := script.Write(harness.Encode("EVAL", source, "1", "n")); err != nil {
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
