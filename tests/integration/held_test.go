package integration

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

// TestPlainClientsWaitForAMajority: their node has just started, and both others are down.
func TestPlainClientsWaitForAMajority(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3, "--leader-wait", "forever")
	node := c.Follower()
	awaitChanges(t, node)
	mustAnswer(t, node, "ACL SETUSER app on >secret ~* &* +@all", "OK")
	node.Stop()
	for _, n := range c.Others(node) {
		n.Kill()
	}
	node.Start()
	harness.Eventually(t, time.Minute, "the node answers", func() error {
		err, _ := node.Ask("PING").(error)
		return err
	})

	write := beginWaiting(t, node, "AUTH app secret", "INCR n")
	transaction := beginWaiting(t, node, "MULTI", "INCR m", "INCR m", "EXEC")
	script := beginWaiting(t, node, "EVAL return(redis.call('incr',KEYS[1])) 1 s")
	read := beginWaiting(t, node, "EXISTS none")
	leaves := beginWaiting(t, node, "INCRBY n 100")
	if err := leaves.Close(); err != nil {
		t.Fatal(err)
	}
	awaitSleepers(t, node, 4)
	put := make(chan string, 1)
	go func() { put <- putOverHTTP(t, node, "h") }()
	awaitSleepers(t, node, 5)
	subscriber := harness.DialRedis(t, node.Resp)
	subscriber.Do("SUBSCRIBE", "news")

	sdk := harness.DialRedis(t, node.Resp)
	sdk.Do("CLIENT", "CAPA", "FAREWELL")
	if got := fmt.Sprint(sdk.Do("INCRBY", "n", "1000")); !strings.HasPrefix(got, "CLUSTERDOWN") {
		t.Errorf("the SDK got %s", got)
	}
	pop := beginWaiting(t, node, "BLPOP q 0.1")
	if node.Ready() == nil {
		t.Error("the node is ready without a leader")
	}

	c.Others(node)[0].Start()
	write.gets("1")
	transaction.gets("[1 2]")
	script.gets("1")
	read.gets("0")
	pop.gets("<nil>")
	if got := <-put; got != "200 true" {
		t.Errorf("the PUT got %s", got)
	}
	mustAnswer(t, node, "MGET n m s h", "[1 2 1 v]")
	node.Ask("PUBLISH", "news", "back")
	_ = subscriber.SetDeadline(time.Now().Add(time.Minute))
	waiting{t: t, Redis: subscriber}.gets("[message news back]")
}

// putOverHTTP sets a key to "v", and returns the status and the body of the answer.
func putOverHTTP(t *testing.T, n *harness.Node, key string) string {
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPut, "http://"+n.HTTP+"/v1/kv/"+key, strings.NewReader("v"))
	if err != nil {
		return err.Error()
	}
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		return err.Error()
	}
	defer func() { _ = res.Body.Close() }()
	body, _ := io.ReadAll(res.Body) // a part of it fails the test too
	return fmt.Sprint(res.StatusCode, " ", strings.TrimSpace(string(body)))
}

// TestWriteThatIsUnderWayOutlastsTheLossOfTheMajority: the node has taken the write before it could
// know of the outage. Its client must get the true outcome, not UNKNOWN.
func TestWriteThatIsUnderWayOutlastsTheLossOfTheMajority(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3, "--leader-wait", "forever")
	for i, pick := range []func() *harness.Node{c.Follower, c.Leader} {
		node := pick()
		awaitChanges(t, node)
		conn := waiting{t: t, Redis: harness.DialRedis(t, node.Resp)}
		conn.Do("GET", "n")
		for _, n := range c.Others(node) {
			n.Pause()
		}
		_ = conn.SetDeadline(time.Now().Add(2 * time.Minute))
		if _, err := conn.Write(harness.Encode("INCR", "n")); err != nil {
			t.Fatal(err)
		}
		time.Sleep(3 * time.Second) // longer than a write may take
		for _, n := range c.Others(node) {
			n.Resume()
		}
		conn.gets(fmt.Sprint(i + 1))
	}
}
