package server

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// TestNodeServesThroughTheLeaderWhileItLoadsASnapshot sends commands from within a read of the
// snapshot's hints. So a command that waited for the node's own keys would never be answered.
func TestNodeServesThroughTheLeaderWhileItLoadsASnapshot(t *testing.T) {
	change := func(cfg *Config) {
		cfg.Limits.SnapshotBytes, cfg.Engine.OpenWorkers = 64<<10, 1
		cfg.Etcd.Bind = strings.Replace(cfg.Resp.Bind, ":7379", ":2379", 1)
	}
	withRack(t, 3, change, func(r *rack) {
		roles := r.roles()
		leader, away := roles[0], roles[1]
		lease := strings.TrimLeft(leader.do("LEASE GRANT 600000"), "+:")
		r.kill(away)
		for i := range 200 {
			r.set("filler", fmt.Sprintf("%01000d", i))
		}
		leader.do("RPUSH jobs first")
		time.Sleep(time.Second) // for a snapshot
		r.kill(r.machines...)   // the others' caches still have the whole log
		r.start(leader, roles[2])
		r.set("filler", "last")

		var loading sync.Once
		served := make(chan struct{})
		away.hook = func(op simdisk.Op) *simdisk.Fault {
			if op.Kind != simdisk.OpRead || !strings.Contains(op.Name, "incoming") || away.node() == nil {
				return nil
			}
			if store := away.node().Group().Store(); store.Adopting() && !store.InOrder() {
				loading.Do(func() {
					defer close(served)
					serveWithoutKeys(r.t, away, lease)
				})
			}
			return nil
		}
		away.start()
		select {
		case <-served:
		case <-time.After(time.Minute):
			r.t.Fatal("no snapshot came")
		}
		r.awaitWhole()
		r.mustHave("k", "value")
	})
}

func serveWithoutKeys(t *testing.T, m *rackMachine, lease string) {
	for _, step := range [][2]string{
		{"SET k val", "+OK"},
		{"APPEND k ue", ":5"},
		{"GET k", "value"},
		{"EXPIRE k 600", ":1"},
		{`EVAL "return redis.call('get', KEYS[1])" 1 k`, "value"},
		{"LEASE RENEW " + lease, ":"},
		{"BLPOP jobs 0", "first"},
		{"KEYS k*", "k"},
		{"INFO", "# Server"},
	} {
		if got := m.do(step[0]); !strings.HasPrefix(got, step[1]) {
			t.Errorf("%s gets %q, want %q", step[0], got, step[1])
		}
	}
	dial := func(ctx context.Context, _, addr string) (net.Conn, error) { return m.rack.client.Dial(ctx, addr) }
	client := http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}
	put, _ := http.NewRequestWithContext(t.Context(), http.MethodPost, fmt.Sprintf("http://%s:2379/v3/kv/put", m.ip), strings.NewReader(`{"key":"aw=="}`))
	response, err := client.Do(put)
	if err != nil || response.Body.Close() != nil || response.StatusCode != http.StatusOK {
		t.Errorf("a put of etcd's API gets %v, %v", response, err)
	}
	if err := m.node().CheckStale(); err == nil {
		t.Error("stale reads would wait for the node's own keys")
	}
}
