package integration

// These tests follow the indexes of the HTTP API through the life of a cluster.

import (
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

type indexed struct {
	status int
	index  uint64
	body   string
}

// getIndexed sends a GET. It gives up before a query would that waits for the default time.
func getIndexed(t *testing.T, n *harness.Node, query string) indexed {
	t.Helper()
	response, err := (&http.Client{Timeout: 2 * time.Minute}).Get("http://" + n.HTTP + "/v1/" + query)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = response.Body.Close() }() // it was only read
	body, err := io.ReadAll(response.Body)
	index, noIndex := strconv.ParseUint(response.Header.Get("X-Consul-Index"), 10, 64)
	if err != nil || noIndex != nil || index == 0 {
		t.Fatalf("%s: %s with the index %d: %s, %v", query, response.Status, index, body, err)
	}
	return indexed{response.StatusCode, index, string(body)}
}

var indexedQueries = []string{"kv/p/?recurse", "kv/p/?keys", "kv/p/a?raw", "kv/p/gone?raw", "kv/none/?keys", "session/list?pretty"}

func TestIndexesStayOnAllNodesAndWithoutALeader(t *testing.T) {
	t.Parallel()
	c := startWithAPI(t, 3, "--leader-wait", "10m")
	leader := c.Leader()
	mustAll(t, harness.DialRedis(t, leader.Resp), "SET p/a 1", "SET p/gone 1", "DEL p/gone", "ACL SETUSER app on >pw ~* +@read")
	want := map[string]indexed{}
	for _, query := range indexedQueries {
		want[query] = getIndexed(t, leader, query)
	}
	same := func(when, options string, nodes ...*harness.Node) {
		t.Helper()
		for _, n := range nodes {
			for query, want := range want {
				for _, q := range []string{query, fmt.Sprintf("%s&wait=10ms&index=%d", query, want.index)} {
					if got := getIndexed(t, n, q+options); got != want {
						t.Errorf("%s, %s at %s: %v, want %v", when, q, n.ID, got, want)
					}
				}
			}
		}
	}
	leader.Ask("SET", "other", "v")
	same("after another write", "", c.Nodes...)
	leader.Kill()
	same("under a new leader", "", c.Others(leader)...)
	leader.Start()
	leader.WaitReady()
	same("after a restart", "", leader)

	for _, n := range c.Others(leader) {
		n.Kill()
	}
	query := fmt.Sprintf("kv/p/a?raw&stale&wait=3s&index=%d", want["kv/p/a?raw"].index) // longer than the feed trusts itself
	if got := getIndexed(t, leader, query); got != want["kv/p/a?raw"] {
		t.Errorf("a stale query that has waited without a leader: %v", got)
	}
	same("without a leader", "&stale&token=app:pw", leader)
}

func TestQueriesDoNotWaitForWhatALogOrABackupHasLost(t *testing.T) {
	t.Parallel()
	c := startWithAPI(t, 1, shortLog...)
	n, backup := c.Nodes[0], filepath.Join(c.Dir, "backup")
	mustAll(t, harness.DialRedis(t, n.Resp), "SET p/gone 1", "SET p/a old", "SET q/k 1")
	list, quiet := getIndexed(t, n, "kv/p/?keys"), getIndexed(t, n, "kv/q/?keys")
	if got := getIndexed(t, n, "kv/?keys&seperator=/"); !strings.Contains(fmt.Sprint(got), `["p/","q/"]`) { //nolint:misspell // Consul takes it
		t.Errorf("with the older spelling of separator: %v", got)
	}
	n.Ask("DEL", "p/gone")
	outrun(t, n, fmt.Sprint(quiet.index+10))
	if got := getIndexed(t, n, fmt.Sprintf("kv/q/?keys&wait=10ms&index=%d", quiet.index)); got != quiet {
		t.Errorf("the cut of the log has changed %v into %v", quiet, got)
	}
	changed := func(when string, n *harness.Node, query string, before indexed, body string) {
		t.Helper()
		got := getIndexed(t, n, fmt.Sprintf("%s&index=%d", query, before.index))
		if got.index <= before.index || strings.TrimSpace(got.body) != body {
			t.Errorf("%s, %s: %v follows %v", when, query, got, before)
		}
		if again := getIndexed(t, n, fmt.Sprintf("%s&wait=10ms&index=%d", query, got.index)); again != got {
			t.Errorf("%s, %s: %v follows %v", when, query, again, got)
		}
	}
	changed("after the log was cut", n, "kv/p/?keys", list, `["p/a"]`)

	harness.MustCLI(t, time.Minute, "cask", "backup", n.Data, backup)
	mustAll(t, harness.DialRedis(t, n.Resp), "MSET p/a lost p/b lost")
	lost := getIndexed(t, n, "kv/p/a?raw")
	n.Kill()
	restored := harness.NewNode(t, c.Dir, "r1")
	harness.MustCLI(t, time.Minute, "recover", "--backup", backup, restored.Data, "--id", "r1")
	restored.Start()
	c.Nodes = append(c.Nodes, restored)
	restored.WaitReady()
	harness.Eventually(t, time.Minute, "the keys are sorted", func() error {
		_, err := askHTTP(restored, http.MethodGet, "/v1/kv/?keys", "")
		return err
	})
	for query, body := range map[string]string{"kv/p/?keys": `["p/a"]`, "kv/p/a?raw": "old", "kv/p/b?raw": ""} {
		changed("after a restore", restored, query, lost, body)
	}
}
