package server

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// holdInConsul takes a key with a session of Consul's default length, and watches it as Consul's
// lock and semaphore do, with three retries. The channel is closed when the holder gives up.
func (h *holding) holdInConsul(m *rackMachine) (session string, gaveUp chan struct{}) {
	var created struct{ ID string }
	_, body := h.http(m, "PUT", "/v1/session/create", `{"TTL":"15s"}`, "")
	h.must(json.Unmarshal([]byte(body), &created))
	h.http(m, "PUT", "/v1/kv/job?acquire="+created.ID, "", "")
	gaveUp = make(chan struct{})
	go func() {
		defer close(gaveUp)
		transport := &http.Transport{DialContext: h.client.DialContext, DisableKeepAlives: true}
		for failures, index := 0, ""; failures <= 3; {
			if failures > 0 {
				time.Sleep(2 * time.Second)
			}
			request, _ := http.NewRequestWithContext(h.ctx, http.MethodGet, "http://"+m.ip.String()+":8379/v1/kv/job?consistent&index="+index, nil)
			answer, err := transport.RoundTrip(request)
			if err != nil {
				return
			}
			_ = answer.Body.Close()
			index = answer.Header.Get("X-Consul-Index")
			if answer.StatusCode != http.StatusOK {
				failures++
			}
		}
	}()
	return created.ID, gaveUp
}

// A semaphore has no lock delay, so its next holder begins as soon as the session has ended.
func TestConsulsHolderThatIsCutOffGivesUpBeforeItsSessionEnds(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		role       int
		leaderWait time.Duration
	}{"leader": {0, defaultLeaderWait}, "follower": {1, defaultLeaderWait}, "--leader-wait forever": {1, wait.Forever}} {
		t.Run(name, func(t *testing.T) {
			withRack(t, 3, func(cfg *Config) { cfg.HTTPAPI, cfg.Policy.LeaderWait = "open", c.leaderWait }, func(r *rack) {
				h, roles := &holding{rack: r, ctx: r.t.Context()}, r.roles()
				session, gaveUp := h.holdInConsul(roles[c.role])
				time.Sleep(7500 * time.Millisecond) // the first renewal is due
				h.cut(roles[c.role], false)
				took := r.stopwatch()
				select {
				case <-gaveUp:
				case <-time.After(2 * time.Minute):
				}
				took("the holder gave up", 15*time.Second, 21*time.Second)
				if _, body := h.http(roles[2], "GET", "/v1/kv/job", "", ""); !strings.Contains(body, session) {
					r.t.Errorf("the key was free before its holder gave up: %s", body)
				}
			})
		})
	}
}

// By default, Consul's library gives a lock up after one failed read.
func TestConsulsHolderSeesNoErrorInAnElectionOrAShortOutage(t *testing.T) {
	t.Parallel()
	withHolding(t, func(h *holding) {
		read := func(m *rackMachine, when string, want int) {
			if status, body := h.http(m, "GET", "/v1/kv/first?consistent", "", ""); status != want {
				h.t.Errorf("%s: status %d, %s", when, status, body)
			}
		}
		m := h.roles()[1]
		heal := h.cut(m, false)
		read(m, "in a long outage", http.StatusInternalServerError)
		heal()
		time.Sleep(time.Minute)
		time.AfterFunc(6*time.Second, h.cut(m, false))
		read(m, "in a short outage after it", http.StatusOK)
		h.awaitWhole()
		roles := h.roles()
		h.kill(roles[0])
		read(roles[1], "in an election", http.StatusOK)
	})
}

// etcd's library may notice the end of its TTL a second late.
func TestEtcdsLeaseOutlastsTheDeadlineOfItsHolder(t *testing.T) {
	t.Parallel()
	withHolding(t, func(h *holding) {
		api := pb.NewLeaseClient(h.etcd(h.leader()))
		_, err := api.LeaseGrant(h.ctx, &pb.LeaseGrantRequest{ID: 1, TTL: 5})
		h.must(err)
		stream, err := api.LeaseKeepAlive(h.ctx)
		h.must(err)
		h.must(stream.Send(&pb.LeaseKeepAliveRequest{ID: 1}))
		_, err = stream.Recv()
		h.must(err)
		took := h.stopwatch()
		h.await("the lease has ended", func() bool {
			answer, _ := api.LeaseTimeToLive(h.ctx, &pb.LeaseTimeToLiveRequest{ID: 1})
			return answer.GetTTL() < 0
		})
		took("the lease ended", 6100*time.Millisecond, 6600*time.Millisecond)
	})
}

// A node that heals is in the same state until it has the data again.
func TestNodeWithoutAClusterReportsAnOutageOnEveryPort(t *testing.T) {
	t.Parallel()
	withHolding(t, func(h *holding) {
		h.kill(h.machines...)
		m := h.machines[0]
		m.disk = simdisk.NewMem()
		m.start()
		time.Sleep(time.Second)
		for _, line := range []string{
			"GET k", "LPUSH l a", "SUBSCRIBE news", "ONCE slot 1 INCR n", "LEASE GRANT 5000", "CLIENT TRACKING ON",
			"FUNCTION LIST", "BLPOP l 1", "AUTH app secret", "AUTH secret", "HELLO 3 AUTH app secret", "ACL SETUSER u +lpush",
			"CONFIG SET notify-keyspace-events KEA",
		} {
			if got := m.dial().send(line).next(); !strings.HasPrefix(got, "-CLUSTERDOWN") && got != "EOF" {
				h.t.Errorf("%s: %s", line, got)
			}
		}
		m.dial("SELECT 1").send("GET k").gets("-CLUSTERDOWN")
		m.dial().send("CHANGES KEY k").gets("-TRYAGAIN")
		for _, request := range [][3]string{
			{"GET", "/v1/kv/k"}, {"GET", "/v1/kv/k?stale"}, {"GET", "/v1/kv/?keys"}, {"GET", "/v1/kv/k?token=app:secret"}, {"PUT", "/v1/kv/k"},
			{"DELETE", "/v1/kv/k?recurse"}, {"PUT", "/v1/session/create"}, {"GET", "/v1/session/list"}, {"GET", "/v1/changes/"},
			{"PUT", "/v1/txn", `[{"KV":{"Verb":"set","Key":"k"}}]`}, {"PUT", "/v1/session/renew/00000000-0000-0000-0000-000000000001"},
		} {
			if status, body := h.http(m, request[0], request[1], request[2], ""); status != http.StatusInternalServerError {
				h.t.Errorf("%s: status %d, %s", request, status, body)
			}
		}
		etcd := http.Client{Transport: &http.Transport{DialContext: h.client.DialContext, DisableKeepAlives: true}}
		for path, body := range map[string]string{
			"kv/range": `{"key":"aw=="}`, "kv/put": `{"key":"aw=="}`, "lease/grant": `{"TTL":5}`, "lock/lock": `{"name":"aw=="}`,
			"auth/authenticate": `{"name":"app","password":"secret"}`, "auth/role/add": `{"name":"r"}`,
		} {
			answer, err := etcd.Post("http://"+m.ip.String()+":11379/v3/"+path, "application/json", strings.NewReader(body))
			h.must(err)
			if _ = answer.Body.Close(); answer.StatusCode != http.StatusServiceUnavailable {
				h.t.Errorf("etcd's %s: status %d", path, answer.StatusCode)
			}
		}
	})
}
