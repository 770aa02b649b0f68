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
	t.Parallel()
	withRack(t, 3, earlySnapshots, func(r *rack) {
		roles := r.roles()
		lease := strings.TrimLeft(roles[0].do("LEASE GRANT 600000"), "+:")
		roles[0].do("RPUSH jobs first")
		whileLoadingASnapshot(r, roles, func(away *rackMachine) { serveWithoutKeys(r.t, away, lease) })
		r.mustHave("k", "value")
	})
}

func TestLostRightEndsRenewalsAtANodeThatLoadsASnapshot(t *testing.T) {
	t.Parallel()
	withRack(t, 3, earlySnapshots, func(r *rack) {
		roles := r.roles()
		roles[0].do("ACL SETUSER app on >password ~* +@all")
		holder := roles[0].dial("AUTH app password")
		defer holder.Close()
		lease := strings.TrimLeft(holder.send("LEASE GRANT 600000").next(), "+:")
		holder.send("SET lock 1 LEASE " + lease).next()
		roles[0].do("ACL SETUSER app resetkeys ~other")
		time.Sleep(time.Second) // until all nodes know that

		var renewer rackConn
		whileLoadingASnapshot(r, roles, func(away *rackMachine) {
			renewer = away.dial("AUTH app password").send("LEASE RENEW " + lease)
			time.Sleep(100 * time.Millisecond)
		})
		defer renewer.Close()
		if got := renewer.next(); !strings.HasPrefix(got, "-NOPERM") {
			r.t.Errorf("the renewal gets %q", got)
		}
	})
}

func earlySnapshots(cfg *Config) {
	cfg.Limits.SnapshotBytes, cfg.Engine.OpenWorkers = 64<<10, 1
	cfg.Etcd.Bind = strings.Replace(cfg.Resp.Bind, ":7379", ":2379", 1)
}

// whileLoadingASnapshot makes the first follower adopt a snapshot, and calls during from within a
// read of its hints.
func whileLoadingASnapshot(r *rack, roles []*rackMachine, during func(away *rackMachine)) {
	leader, away := roles[0], roles[1]
	r.kill(away)
	for i := range 200 {
		r.set("filler", fmt.Sprintf("%01000d", i))
	}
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
				during(away)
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
