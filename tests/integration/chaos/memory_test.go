package chaos

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

// TestFullContainersRefuseKeysAndGoOn adds keys to nodes with the default limit, in containers of
// 128 MiB, until it is refused. A node that the kernel kills is not started again, so each later
// step would fail.
func TestFullContainersRefuseKeysAndGoOn(t *testing.T) {
	harness.Need(t, "docker", "info")
	f := containerFleet(t, 3, []string{"--memory=128m", "--memory-swap=128m"},
		"--snapshot-bytes=8MiB", "--segment-bytes=4MiB", "--etcd-addr=:2379", "--http-api=open")
	var nodes []*container
	for _, h := range f.hosts {
		nodes = append(nodes, h.(*container))
	}
	first, away, rng := nodes[0], nodes[2], harness.NewRand(t)
	c := harness.DialRedis(t, first.RespAddr())
	want := func(reply string, args ...string) {
		t.Helper()
		if got := fmt.Sprint(c.Do(args...)); !strings.HasPrefix(got, reply) {
			t.Fatalf("%.40q: %s, want %s", args, got, reply)
		}
	}
	want("2", "RPUSH", "jobs", "first", "second")
	want("OK", "SET", "lock", "me", "PX", "3600000")
	away.Terminate()

	batches := fillWithKeys(t, c, rng)
	newKey := strings.Repeat("k", 2000)
	for _, node := range nodes[:2] { // the leader and a follower
		checkRefusals(t, node, newKey)
		if reply, refused := harness.Ask(node.RespAddr(), "KEYS", "*").(harness.RedisError); !refused || !strings.Contains(string(reply), "too little free memory") {
			t.Errorf("KEYS at %s: %q", node.id, reply)
		}
	}
	want("v", "GET", batches[0][0])
	want("OK", "SET", batches[0][0], "another value")
	want("OK", "SET", "lock", "me", "IFEQ", "me", "PX", "3600000")
	want("first", "LPOP", "jobs")
	want("OOM", "ONCE", "slot", "1", "SET", newKey, "v")
	want("ERR not applied: this number was settled", "ONCE", "slot", "1", "SET", newKey, "v")
	keys := c.Do("DBSIZE")
	awaitKeys := func(node *container) {
		t.Helper()
		harness.Eventually(t, harness.ReadyTimeout, node.id+" has all keys", func() error {
			if got := harness.Ask(node.RespAddr(), "DBSIZE"); got != keys {
				return fmt.Errorf("DBSIZE is %v, want %v", got, keys)
			}
			return node.Ready()
		})
	}

	away.Start()
	awaitKeys(away)
	if log := away.Log(); !strings.Contains(log, "snapshot") {
		t.Errorf("%s has caught up without a snapshot:\n%s", away.id, log)
	}
	harness.MustCLI(t, time.Minute, "backup", "--addr", first.RespAddr(), filepath.Join(harness.TempDir(t), "backup"))
	for _, tool := range [][]string{{"doctor"}, {"cluster", "status"}} {
		said := harness.RunCLI(t, time.Minute, append(tool, "--addr", first.RespAddr())...).String()
		if !strings.Contains(said, "--max-memory") {
			t.Errorf("%s does not name the limit: %s", tool, said)
		}
	}
	for _, node := range nodes {
		if !node.Running() {
			t.Fatalf("%s has ended:\n%s", node.id, node.Log())
		}
		node.Kill()
	}
	for _, node := range nodes[1:] {
		node.Start()
	}
	awaitKeys(nodes[1])
	first.Start()
	awaitKeys(first)

	c = harness.DialRedis(t, first.RespAddr())
	batches = append(batches, fillWithKeys(t, c, rng)...) // an order that was sorted anew is a little smaller
	for _, batch := range batches[:len(batches)/2] {
		want(fmt.Sprint(len(batch)), append([]string{"DEL"}, batch...)...)
	}
	want("OK", "SET", newKey, "v")
	for _, node := range nodes {
		if !node.Running() {
			t.Errorf("%s has ended:\n%s", node.id, node.Log())
		}
	}
}

// fillWithKeys adds batches of long, random keys until the memory is full, and returns them.
func fillWithKeys(t *testing.T, c *harness.Redis, rng *rand.Rand) (batches [][]string) {
	t.Helper()
	for {
		batch, args := make([]string, 200), []string{"MSET"}
		for i := range batch {
			batch[i] = strings.Repeat(fmt.Sprintf("%016x", rng.Uint64()), 64)
			args = append(args, batch[i], "v")
		}
		switch reply := fmt.Sprint(c.Do(args...)); harness.FirstWord(reply) {
		case "OK":
			batches = append(batches, batch)
		case "OOM":
			return batches
		default:
			t.Fatalf("after %d batches: %s", len(batches), reply)
		}
	}
}

// checkRefusals sends a new key to each port of a node. Other commands of a pipeline must go on.
func checkRefusals(t *testing.T, node *container, key string) {
	t.Helper()
	c := harness.DialRedis(t, node.RespAddr())
	_, err := c.Write(slices.Concat(harness.Encode("SET", key, "v"), harness.Encode("PEXPIRE", "lock", "3600000")))
	refusal, err1 := c.Receive()
	next, err2 := c.Receive()
	if err = errors.Join(err, err1, err2); err != nil || harness.FirstWord(fmt.Sprint(refusal)) != "OOM" || next != int64(1) {
		t.Errorf("a pipeline at %s: %v, %v (%v)", node.id, refusal, next, err)
	}
	for _, r := range []struct{ method, url, body, want string }{
		{http.MethodPut, containerHTTP + "/v1/kv/" + key, "v", "507 Insufficient Storage: OOM"},
		{http.MethodPost, ":2379/v3/kv/put", `{"key":"` + key + `"}`, "database space exceeded"},
		{http.MethodPost, ":2379/v3/lease/grant", `{"TTL":60}`, "database space exceeded"},
	} {
		request, err := http.NewRequestWithContext(t.Context(), r.method, "http://"+node.clientIP+r.url, strings.NewReader(r.body))
		if err != nil {
			t.Fatal(err)
		}
		response, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(request)
		if err != nil {
			t.Fatal(err)
		}
		text, err := io.ReadAll(response.Body)
		got := response.Status + ": " + string(text)
		if err = errors.Join(err, response.Body.Close()); err != nil || !strings.Contains(got, r.want) {
			t.Errorf("%.30s at %s: %s (%v)", r.url, node.id, got, err)
		}
	}
}
