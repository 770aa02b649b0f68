package integration

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

// setMany writes n keys that begin with prefix.
func setMany(t *testing.T, conn *harness.Redis, prefix string, n int) {
	t.Helper()
	const perCommand = 1000
	for first := 0; first < n; first += perCommand {
		args := []string{"MSET"}
		for i := first; i < min(first+perCommand, n); i++ {
			args = append(args, fmt.Sprint(prefix, i), "v")
		}
		wantReply(t, conn.Do(args...), harness.SimpleString("OK"))
	}
}

func sendAll(t *testing.T, conn *harness.Redis, commands ...[]string) {
	t.Helper()
	var pipeline []byte
	for _, args := range commands {
		pipeline = append(pipeline, harness.Encode(args...)...)
	}
	if err := conn.SetDeadline(time.Now().Add(2 * time.Minute)); err != nil {
		t.Fatal(err)
	}
	if _, err := conn.Write(pipeline); err != nil {
		t.Fatal(err)
	}
}

func wantNext(t *testing.T, conn *harness.Redis, want any) {
	t.Helper()
	got, err := conn.Receive()
	if err != nil {
		t.Fatal(err)
	}
	wantReply(t, got, want)
}

// TestFlushOfOneDatabaseIsSeenEverywhereAndOutlastsItsLeader: the leader dies right after FLUSHDB,
// usually before it has removed the keys.
func TestFlushOfOneDatabaseIsSeenEverywhereAndOutlastsItsLeader(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	leader := c.Leader()
	other := c.Others(leader)[0]
	awaitHighestLevel(t, leader)
	conn := harness.DialRedis(t, leader.Resp)
	setMany(t, conn, "page:", 20_000)
	conn.Do("XGROUP", "CREATE", "events", "g", "$", "MKSTREAM")
	conn.Do("SELECT", "1")
	conn.Do("LPUSH", "jobs", "job")
	conn.Do("SELECT", "0")

	tracking := harness.DialRedis(t, other.Resp)
	id := fmt.Sprint(tracking.Do("CLIENT", "ID"))
	tracking.Do("SUBSCRIBE", "__redis__:invalidate")
	reader := harness.DialRedis(t, other.Resp)
	wantReply(t, reader.Do("CLIENT", "TRACKING", "ON", "REDIRECT", id), harness.SimpleString("OK"))
	wantReply(t, reader.Do("GET", "page:1"), "v")
	cursor := awaitChanges(t, other)
	blocked := harness.DialRedis(t, other.Resp)
	sendAll(t, blocked, []string{"XREADGROUP", "GROUP", "g", "me", "BLOCK", "0", "STREAMS", "events", ">"})
	harness.Eventually(t, time.Minute, "the consumer waits", func() error {
		if info, _ := other.Ask("INFO", "clients").(string); !strings.Contains(info, "blocked_clients:1") {
			return fmt.Errorf("%s", info)
		}
		return nil
	})

	wantReply(t, conn.Do("FLUSHDB"), harness.SimpleString("OK"))
	wantReply(t, conn.Do("SET", "page:7", "new"), harness.SimpleString("OK"))
	leader.Kill()
	wantPayload(t, tracking, nil)
	if got, err := blocked.Receive(); err != nil || !strings.HasPrefix(fmt.Sprint(got), "NOGROUP") && !strings.HasPrefix(fmt.Sprint(got), "UNBLOCKED") {
		t.Errorf("the consumer of a flushed stream got %v, %v", got, err)
	}
	leader.Start()
	leader.WaitReady()
	wantFlushed := func() {
		t.Helper()
		for _, n := range c.Nodes {
			c.WaitCaughtUp(n, time.Minute)
			wantReply(t, n.Ask("MGET", "page:1", "page:7"), []any{nil, "new"})
			wantReply(t, n.Ask("KEYS", "*"), []any{"page:7"})
			if info, _ := n.Ask("INFO", "keyspace").(string); !strings.Contains(info, "db0:keys=1,") || !strings.Contains(info, "db1:keys=1,") {
				t.Errorf("%s counts its keys as %q", n.ID, info)
			}
		}
	}
	wantFlushed()
	harness.Eventually(t, time.Minute, "the next leader removes the keys", func() error {
		if left, ok := other.Metric("raftcask_flushed_keys"); !ok || left > 0 {
			return fmt.Errorf("%v are left", left)
		}
		return nil
	})
	wantFlushed()
	events := fmt.Sprint(other.Ask("CHANGES", "AFTER", cursor, "PREFIX", "page:", "NOVALUES"))
	if strings.Count(events, "flush") != 1 || strings.Count(events, "set") != 1 || strings.Count(events, "del") > 1 || strings.Contains(events, "expired") {
		t.Errorf("a watcher hears more or less than the flush and the new key: %.300s", events)
	}
}

func TestPrefixOfAnySizeCanBeDeleted(t *testing.T) {
	t.Parallel()
	const keys = 100_001
	c := harness.StartCluster(t, 1)
	n := c.Nodes[0]
	awaitPublishing(t, n)
	conn := harness.DialRedis(t, n.Resp)
	fill := func() { setMany(t, conn, "tree/", keys) }
	conn.Do("SET", "trek", "stays")

	fill()
	sendAll(t, conn, []string{"MULTI"}, []string{"DELPREFIX", "tree/"}, []string{"EXEC"},
		[]string{"DBSIZE"}, []string{"DELPREFIX", "tree/"}, []string{"SET", "tree/later", "v"}, []string{"DBSIZE"})
	wantNext(t, conn, harness.SimpleString("OK"))
	wantNext(t, conn, harness.SimpleString("QUEUED"))
	if got, _ := conn.Receive(); !strings.Contains(fmt.Sprint(got), "ERR not applied") {
		t.Errorf("in a transaction: %.200v", got)
	}
	for _, want := range []any{int64(keys + 1), int64(keys), harness.SimpleString("OK"), int64(2)} {
		wantNext(t, conn, want)
	}

	fill()
	if deleted, err := harness.OpenSDK(t, c.Addrs()).DeletePrefix(t.Context(), "tree/", 0); deleted != keys+1 || err != nil {
		t.Errorf("the SDK has deleted %d keys: %v", deleted, err)
	}

	fill()
	request, _ := http.NewRequestWithContext(t.Context(), http.MethodDelete, "http://"+n.HTTP+"/v1/kv/tree/?recurse", nil)
	answer, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	if _ = answer.Body.Close(); answer.StatusCode != http.StatusOK {
		t.Errorf("the recursive DELETE got %s", answer.Status)
	}
	wantReply(t, conn.Do("KEYS", "*"), []any{"trek"})
}

func TestStreamEntryMayBeLongerThanOneValue(t *testing.T) {
	t.Parallel()
	n := harness.StartCluster(t, 1, "--max-value-bytes", "4096").Nodes[0]
	awaitPublishing(t, n)
	value := strings.Repeat("v", 4096)
	wantReply(t, n.Ask("XADD", "events", "1-1", "a", value, "b", value), "1-1")
	wantReply(t, n.Ask("XRANGE", "events", "-", "+"), []any{[]any{"1-1", []any{"a", value, "b", value}}})
}
