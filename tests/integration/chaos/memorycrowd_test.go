package chaos

import (
	"context"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

// TestCrowdOfLargeReadsKillsNoFullNode asks for twice the container's memory at one moment,
// through each port. A client may be refused or closed, but some must get their answer.
func TestCrowdOfLargeReadsKillsNoFullNode(t *testing.T) {
	harness.Need(t, "docker", "info")
	f := containerFleet(t, 1, []string{"--memory=128m", "--memory-swap=128m"}, "--etcd-addr=:2379", "--http-api=open")
	node := f.hosts[0].(*container)
	send := func(method, url, body string) (size int64) {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		request, err := http.NewRequestWithContext(ctx, method, "http://"+node.clientIP+url, strings.NewReader(body))
		if err != nil {
			panic(err)
		}
		request.Close = true
		response, err := http.DefaultClient.Do(request)
		if err != nil {
			return 0
		}
		defer func() { _ = response.Body.Close() }()
		if size, err = io.Copy(io.Discard, response.Body); err != nil || response.StatusCode != http.StatusOK {
			return 0
		}
		return size
	}
	encode := func(text string) string { return base64.StdEncoding.EncodeToString([]byte(text)) }
	const clients, valueBytes = 150, 1_400_000
	value := strings.Repeat("v", valueBytes)
	put := func(key, value string) {
		if send(http.MethodPost, ":2379/v3/kv/put", fmt.Sprintf(`{"key":%q,"value":%q}`, encode(key), encode(value))) == 0 {
			t.Fatalf("cannot put %s", key)
		}
	}
	c := harness.DialRedis(t, node.RespAddr())
	c.Do("SET", "large", value)
	put("large/1", value)
	put("large/2", value)
	for i := range 50 {
		put(fmt.Sprint("small/", i), value[:valueBytes/25])
		c.Do("SET", fmt.Sprint("small/", i), value[:valueBytes/25])
	}
	fillWithKeys(t, c, harness.NewRand(t))

	ranges := func(key, end string) func() int64 {
		return func() int64 {
			return send(http.MethodPost, ":2379/v3/kv/range", fmt.Sprintf(`{"key":%q,"range_end":%q}`, encode(key), encode(end)))
		}
	}
	for _, crowd := range []struct {
		name string
		read func() int64
	}{
		{"a key of etcd", ranges("large/1", "")},
		{"a range of large keys", ranges("large/", "large0")},
		{"a range of small keys", ranges("small/", "small0")},
		{"a key of Consul", func() int64 { return send(http.MethodGet, containerHTTP+"/v1/kv/large", "") }},
		{"a tree of Consul", func() int64 { return send(http.MethodGet, containerHTTP+"/v1/kv/small/?recurse", "") }},
		{"GET", func() int64 { return int64(len(fmt.Sprint(harness.Ask(node.RespAddr(), "GET", "large")))) }},
	} {
		var all sync.WaitGroup
		var answered atomic.Int64
		for range clients {
			all.Go(func() {
				if crowd.read() >= valueBytes {
					answered.Add(1)
				}
			})
		}
		all.Wait()
		t.Logf("%s: %d of %d answered", crowd.name, answered.Load(), clients)
		if !node.Running() || answered.Load() == 0 {
			t.Fatalf("after %s, the node runs: %v\n%s", crowd.name, node.Running(), node.Log())
		}
	}
}
