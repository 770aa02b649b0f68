package integration

// The cluster answers as one Redis server would, whichever node a client asks.

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

// awaitReply waits until a node gives a reply, as fmt prints it. The words of line are the command.
func awaitReply(t *testing.T, n *harness.Node, line, want string) {
	t.Helper()
	harness.Eventually(t, time.Minute, line+" on "+n.ID, func() error {
		if got := fmt.Sprint(n.Ask(strings.Fields(line)...)); !strings.Contains(got, want) {
			return fmt.Errorf("got %s, want %s", got, want)
		}
		return nil
	})
}

// talk sends commands and compares the replies, as fmt prints them. Its arguments are lines and
// replies in turn. An empty line only reads, and a reply that ends in … is a prefix.
func talk(t *testing.T, conn *harness.Redis, dialog ...string) {
	t.Helper()
	for i := 0; i < len(dialog); i += 2 {
		if dialog[i] != "" {
			sendLine(t, conn, dialog[i])
		}
		reply, err := conn.Receive()
		want, isPrefix := strings.CutSuffix(dialog[i+1], "…")
		if got := fmt.Sprint(reply); err != nil || got != want && (!isPrefix || !strings.HasPrefix(got, want)) {
			t.Fatalf("%s: got %s (%v), want %s", dialog[i], got, err, dialog[i+1])
		}
	}
}

func sendLine(t *testing.T, conn *harness.Redis, line string) {
	t.Helper()
	if err := conn.SetDeadline(time.Now().Add(time.Minute)); err != nil {
		t.Fatal(err)
	}
	if _, err := conn.Write(harness.Encode(strings.Fields(line)...)); err != nil {
		t.Fatal(err)
	}
}

func TestSubscribersOfAllNodesAreCounted(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	leader := c.Leader()
	awaitPublishing(t, leader)
	dying, other := c.Others(leader)[0], c.Others(leader)[1]
	for _, n := range c.Nodes {
		listenOn(t, n, "SUBSCRIBE", "news")
	}
	listenOn(t, dying, "PSUBSCRIBE", "n*")
	listenOn(t, dying, "SSUBSCRIBE", "shard")
	leaving := listenOn(t, other, "PSUBSCRIBE", "n*")
	for _, n := range c.Nodes {
		awaitReply(t, n, "PUBLISH news m", "5")
		awaitReply(t, n, "SPUBLISH shard m", "1")
		talk(t, harness.DialRedis(t, n.Resp), "PUBSUB NUMSUB news none", "[news 3 none 0]", "PUBSUB NUMPAT", "1", "PUBSUB CHANNELS", "[news]",
			"PUBSUB SHARDCHANNELS", "[shard]", "PUBSUB SHARDNUMSUB shard", "[shard 1]", "EVAL return(redis.call('PUBLISH','now','m')) 0", "2",
			"MULTI", "OK", "PUBLISH news m", "QUEUED", "EXEC", "[5]")
	}
	_ = leaving.Close()
	dying.Kill()
	for _, n := range c.Others(dying) {
		awaitReply(t, n, "PUBLISH news m", "2")
		awaitReply(t, n, "PUBSUB NUMPAT", "0")
	}
	dying.Start()
	dying.WaitReady()
	listenOn(t, dying, "SUBSCRIBE", "news")
	for _, n := range c.Nodes {
		awaitReply(t, n, "PUBSUB NUMSUB news", "[news 3]")
	}
}

func TestOneClusterAnswersAsRedis(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	awaitPublishing(t, c.Leader())
	n := c.Follower()
	dial := func(t *testing.T) *harness.Redis { return harness.DialRedis(t, n.Resp) }

	t.Run("a message does not overtake a subscription", func(t *testing.T) {
		publisher := dial(t)
		for i := range 30 {
			channel, subscriber := "race"+strconv.Itoa(i), dial(t)
			id := fmt.Sprint(subscriber.Do("CLIENT", "ID"))
			publisher.Do("PUBLISH", channel, "too early")
			sendLine(t, subscriber, "SUBSCRIBE "+channel)
			for !strings.Contains(fmt.Sprint(publisher.Do("CLIENT", "LIST", "ID", id)), "cmd=subscribe") {
				continue
			}
			talk(t, publisher, "PUBLISH "+channel+" m", "1")
			talk(t, subscriber, "", "[subscribe "+channel+" 1]", "", "[message "+channel+" m]")
		}
	})
	t.Run("a transaction subscribes", func(t *testing.T) {
		conn, other := dial(t), dial(t)
		talk(t, conn, "WATCH w", "OK", "MULTI", "OK", "SUBSCRIBE never", "QUEUED", "CLIENT TRACKING ON", "QUEUED")
		talk(t, other, "SET w 1", "OK")
		talk(t, conn, "EXEC", "<nil>", "PUBSUB NUMSUB never", "[never 0]", "CLIENT GETREDIR", "-1",
			"MULTI", "OK", "GET w", "QUEUED", "SUBSCRIBE a b", "QUEUED", "PUBLISH a own", "QUEUED", "EXEC", "[1 [subscribe a 1] [subscribe b 2]]",
			"", "1", "", "[message a own]")
		talk(t, other, "MULTI", "OK", "SUBSCRIBE c", "QUEUED", "PUBLISH c m", "QUEUED", "UNSUBSCRIBE", "QUEUED",
			"EXEC", "[[subscribe c 1] 1 [unsubscribe c 0]]", "GET w", "1")
	})
	t.Run("a transaction tracks what it reads", func(t *testing.T) {
		conn, listener := dial(t), dial(t)
		id := fmt.Sprint(listener.Do("CLIENT", "ID"))
		talk(t, listener, "SUBSCRIBE __redis__:invalidate", "[subscribe…")
		talk(t, conn, "MULTI", "OK", "CLIENT TRACKING ON REDIRECT "+id, "QUEUED", "GET price", "QUEUED", "EXEC", "[OK <nil>]")
		c.Leader().Ask("SET", "price", "2")
		talk(t, listener, "", "[message __redis__:invalidate [price]]")
		talk(t, conn, "CLIENT TRACKING OFF", "OK", "CLIENT TRACKING ON BCAST PREFIX a: PREFIX b: REDIRECT "+id, "OK")
		c.Leader().Ask("MSET", "a:1", "1", "b:1", "1")
		talk(t, listener, "", "[message __redis__:invalidate [a:1]]", "", "[message __redis__:invalidate [b:1]]")
	})
	t.Run("a mute client hears that it has subscribed", func(t *testing.T) {
		conn := dial(t)
		sendLine(t, conn, "CLIENT REPLY OFF")
		talk(t, conn, "SUBSCRIBE mute", "[subscribe mute 1]")
	})
	t.Run("a key that gets another type counts as missing", func(t *testing.T) {
		for _, test := range []struct{ wait, fill, want string }{
			{"BLPOP t1 t2 0", "RPUSH t2 x", "[t2 x]"},
			{"BZMPOP 0 2 t1 t2 MIN", "ZADD t2 1 x", "[t2 [[x 1]]]"},
			{"XREAD BLOCK 0 STREAMS t1 t2 $ $", "XADD t2 1-1 a b", "[[t2 [[1-1 [a b]]]]]"},
		} {
			waiter, other := dial(t), dial(t)
			other.Do("DEL", "t1", "t2")
			awaitReply(t, n, "INFO clients", "total_blocking_keys:0")
			sendLine(t, waiter, test.wait)
			awaitReply(t, n, "INFO clients", "total_blocking_keys:2")
			awaitReply(t, n, "INFO clients", "blocked_clients:1")
			talk(t, other, "SET t1 string", "OK", "GET t1", "string", test.wait, "WRONGTYPE…", test.fill, "1…")
			talk(t, waiter, "", test.want)
		}
	})
	t.Run("commands about the node obey the key patterns", func(t *testing.T) {
		admin, app := dial(t), dial(t)
		talk(t, admin, "ACL SETUSER app >p +@all ~app:*", "OK", "ACL DRYRUN app GET app:1", "OK", "ACL SETUSER app on", "OK",
			"ACL SETUSER other on >p +@all ~other:*", "OK", "ACL DRYRUN app RAFTCASK TRACE START secret", "User app has no permissions…",
			"CONFIG SET slowlog-log-slower-than 0", "OK", "SET secret value", "OK")
		talk(t, dial(t), "AUTH other p", "OK", "GET secret", "NOPERM…")
		talk(t, app, "AUTH app p", "OK")
		for _, line := range []string{"SLOWLOG GET -1", "ACL LOG"} {
			args := strings.Fields(line)
			if mine, all := fmt.Sprint(app.Do(args...)), fmt.Sprint(admin.Do(args...)); strings.Contains(mine, "secret") || !strings.Contains(all, "secret") {
				t.Errorf("%s: the user gets %s, and the administrator %s", line, mine, all)
			}
		}
		for _, line := range []string{"RAFTCASK TRACE START secret", "RAFTCASK TRACE END secret", "RAFTCASK DIGEST", "RAFTCASK BACKUP", "MONITOR", "CLUSTER GETKEYSINSLOT 1 1"} {
			talk(t, app, line, "NOPERM No permissions to access a key")
		}
		talk(t, app, "RAFTCASK TRACE START app:1", "{}")
		talk(t, admin, "ACL SETUSER app off", "OK")
		talk(t, app, "GET app:1", "NOAUTH Authentication required.")
	})
}

func TestClusterCanAppearAsOneRedis(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3, "--single-redis")
	c.MustWrite("k", 3, c.Nodes...)
	for _, n := range c.Nodes {
		conn := harness.DialRedis(t, n.Resp)
		talk(t, conn, "CLUSTER INFO", "ERR This instance has cluster support disabled", "SENTINEL MASTERS", "ERR unknown command…", "ROLE", "[master …")
		all := fmt.Sprint(conn.Do("INFO"), conn.Do("HELLO", "2"))
		for _, want := range []string{"cluster_enabled:0", "role:master", "connected_slaves:0", "role master"} {
			if !strings.Contains(all, want) {
				t.Errorf("%s does not say %s", n.ID, want)
			}
		}
	}
}
