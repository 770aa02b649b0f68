package integration

// This file tests functions, and other commands that Redis 7 has brought.

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/rig"
	"github.com/raftcask/raftcask/tests/integration/harness"
)

const counterLibrary = "#!lua name=counter\nredis.register_function('count', function(keys) return redis.call('INCR', keys[1]) end)"

func awaitFunctions(t *testing.T, nodes ...*harness.Node) {
	t.Helper()
	for _, n := range nodes {
		awaitReply(t, n, "HTTL none FIELDS 1 f", "[-2]")
		awaitHighestLevel(t, n)
	}
}

func TestFieldsAndFunctionsOutliveTheLeaderAndARestart(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	awaitFunctions(t, c.Nodes...)
	old, follower := c.Leader(), c.Follower()
	conn, events := harness.DialRedis(t, follower.Resp), harness.DialRedis(t, follower.Resp)
	if got := conn.Do("FUNCTION", "LOAD", counterLibrary); got != "counter" {
		t.Fatal(got)
	}
	talk(t, conn, "FLUSHALL", "OK", "FCALL count 1 n", "1", "CONFIG SET notify-keyspace-events Kh", "OK",
		"HSET h soon 1 late 2 never 3", "3", "HEXPIREAT h 4000000000 FIELDS 1 late", "[1]")
	talk(t, events, "SUBSCRIBE __keyspace@0__:h", "[subscribe __keyspace@0__:h 1]")
	talk(t, conn, "HPEXPIRE h 50 FIELDS 1 soon", "[1]")
	for got := ""; !strings.HasSuffix(got, " hexpired]"); { // nobody reads the hash
		event, err := events.Receive()
		if got = fmt.Sprint(event); err != nil {
			t.Fatal(err)
		}
	}

	old.Kill()
	c.AwaitNextLeader(old, time.Minute)
	awaitReply(t, follower, "HLEN h", "2")
	talk(t, conn, "FCALL count 1 n", "2", "HPEXPIRE h 300 FIELDS 1 never", "[1]")
	for _, n := range c.Others(old) {
		n.Kill()
	}
	c.StartAll()
	c.WaitReady()
	awaitReply(t, old, "INFO memory", "number_of_libraries:1")
	awaitReply(t, old, "HKEYS h", "[late]")
	awaitReply(t, old, "INFO keyspace", "subexpiry=1")
	talk(t, harness.DialRedis(t, old.Resp), "FCALL count 1 n", "3", "HTTL h FIELDS 2 soon never", "[-2 -2]", "HPERSIST h FIELDS 1 late", "[1]")
}

func TestClientsAreFoundThroughAnyNode(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3, "--single-redis")
	awaitFunctions(t, c.Nodes...)
	here, waiter, named := harness.DialRedis(t, c.Nodes[0].Resp), harness.DialRedis(t, c.Nodes[1].Resp), harness.DialRedis(t, c.Nodes[2].Resp)
	id := fmt.Sprint(waiter.Do("CLIENT", "ID"))
	talk(t, named, "CLIENT SETNAME far", "OK")
	sendLine(t, waiter, "BLPOP q 0")
	awaitReply(t, c.Nodes[0], "CLIENT LIST", " name=far ")
	awaitReply(t, c.Nodes[0], "CLIENT LIST ID "+id, "cmd=blpop")
	awaitReply(t, c.Nodes[0], "CLIENT UNBLOCK "+id, "1")
	talk(t, waiter, "", "<nil>")
	talk(t, here, "CLIENT KILL ID "+id, "1", "CLIENT KILL ADDR "+named.LocalAddr().String(), "1")
	for _, killed := range []*harness.Redis{waiter, named} {
		if reply, err := killed.Try("PING"); err == nil {
			t.Errorf("a killed client got %v", reply)
		}
	}
	talk(t, here, "SET k v", "OK", "WAITAOF 1 2 0", "[1 2]", "WAITAOF 2 0 0", "ERR value is out of range, value must between 0 and 1",
		"WAITAOF 0 -1 0", "ERR value is out of range, must be positive", "WAITAOF 0 0 -1", "ERR timeout is negative")
}

func TestImportCopiesLibraries(t *testing.T) {
	t.Parallel()
	addr := rig.StartRedis(t)
	if got := harness.Ask(addr, "FUNCTION", "LOAD", counterLibrary); got != "counter" {
		t.Fatal(got)
	}
	c := harness.StartCluster(t, 1)
	awaitFunctions(t, c.Nodes...)
	if r := harness.RunCLI(t, time.Minute, "verify", "redis://"+addr, "--addr", c.AddrList()); r.Code != 1 || !strings.Contains(r.Stdout+r.Stderr, "counter") {
		t.Errorf("verify does not miss the library: %v", r)
	}
	for _, verb := range []string{"import", "verify"} {
		harness.MustCLI(t, time.Minute, verb, "redis://"+addr, "--addr", c.AddrList())
	}
	talk(t, harness.DialRedis(t, c.Nodes[0].Resp), "FCALL count 1 n", "1")
}
