package server

// Sessions of Consul's API, and what becomes of them when nodes fail.

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/client"
)

// lockAt creates a session at a node, and locks a key with it.
func (h *holding) lockAt(m *rackMachine, key, session string) {
	h.t.Helper()
	_, created := h.http(m, http.MethodPut, "/v1/session/create", session, "")
	id := strings.Split(created+`"""`, `"`)[3]
	if _, locked := h.http(m, http.MethodPut, "/v1/kv/"+key+"?acquire="+id, "v", ""); locked != "true" {
		h.t.Fatalf("lock %s with %s: %s", key, created, locked)
	}
}

// wantLocks expects each key to be "held", "free" or "gone".
func (h *holding) wantLocks(want string, keys ...string) {
	h.t.Helper()
	for _, key := range keys {
		status, body := h.http(h.leader(), http.MethodGet, "/v1/kv/"+key, "", "")
		got := "free"
		switch {
		case status == http.StatusNotFound:
			got = "gone"
		case status != http.StatusOK:
			got = body
		case strings.Contains(body, `"Session"`):
			got = "held"
		}
		if got != want {
			h.t.Errorf("the lock %s is %s, want %s", key, got, want)
		}
	}
}

func TestConsulLockOfADeadMachineIsReleased(t *testing.T) {
	if testing.Short() {
		t.Skip("takes minutes of virtual time")
	}
	t.Parallel()
	for name, fail := range map[string]func(h *holding, m *rackMachine){
		"killed":  func(h *holding, m *rackMachine) { h.kill(m) },
		"cut off": func(h *holding, m *rackMachine) { h.cut(m, true) },
		"removed": func(h *holding, m *rackMachine) {
			h.kill(m)
			time.Sleep(3 * time.Second)
			if reply := h.leader().do("RAFTCASK REMOVE " + m.name); strings.HasPrefix(reply, "-") {
				h.t.Fatal(reply)
			}
		},
	} {
		for i, role := range []string{"leader", "follower"} {
			t.Run(role+" "+name, func(t *testing.T) {
				withHolding(t, func(h *holding) {
					dying, living := h.roles()[i], h.roles()[2]
					h.lockAt(dying, "default", "")
					h.lockAt(dying, "named", `{"Node":"db7","Checks":["serfHealth"],"TTL":"0s"}`)
					h.lockAt(dying, "deleted", `{"Behavior":"delete"}`)
					h.lockAt(dying, "no-checks", `{"Checks":[]}`)
					h.lockAt(dying, "no-node-checks", `{"NodeChecks":[]}`)
					h.lockAt(dying, "ttl", `{"TTL":"1h","NodeChecks":["serfHealth"]}`)
					h.lockAt(living, "living", "")
					earlier := living.do(`CONSUL GRANT 0 0 RELEASE '{"Name":"","Node":"` + dying.name + `","TTL":""}'`)
					living.do("SET earlier-release v LEASE " + earlier)
					time.Sleep(nodeFailureTime + 5*time.Second)

					fail(h, dying)
					time.Sleep(22 * time.Second) // the holder may need 21 s to give up
					h.wantLocks("held", "default", "named", "deleted")
					time.Sleep(18 * time.Second)
					h.wantLocks("free", "default", "named")
					h.wantLocks("gone", "deleted")
					_, created := h.http(living, http.MethodPut, "/v1/session/create", "", "")
					if _, got := h.http(living, http.MethodPut, "/v1/kv/default?acquire="+strings.Split(created, `"`)[3], "", ""); got != "false" {
						h.t.Errorf("acquire says %s during the lock delay", got)
					}
					time.Sleep(15 * time.Second)
					h.lockAt(living, "default", "")
					time.Sleep(2 * nodeFailureTime)
					h.wantLocks("held", "no-checks", "no-node-checks", "ttl", "living", "earlier-release", "default")
				})
			})
		}
	}
}

func TestConsulSessionsOutliveRestartsAndOutages(t *testing.T) {
	if testing.Short() {
		t.Skip("takes minutes of virtual time")
	}
	t.Parallel()
	withHolding(t, func(h *holding) {
		for _, m := range h.machines {
			h.lockAt(m, m.name, "")
		}
		for _, down := range []struct {
			first, count int // of the roles, which begin with the leader
			length       time.Duration
		}{{0, 1, 20 * time.Second}, {1, 1, 20 * time.Second}, {1, 2, time.Minute}, {0, 3, time.Minute}} {
			time.Sleep(nodeFailureTime)
			machines := h.roles()[down.first:][:down.count]
			h.kill(machines...)
			time.Sleep(down.length)
			for i, m := range machines {
				if i > 0 {
					time.Sleep(15 * time.Second)
				}
				h.start(m)
			}
			h.awaitWhole()
			time.Sleep(nodeFailureTime)
			h.wantLocks("held", "n1", "n2", "n3")
		}
	})
}

// The leader may search the sessions before a report has told it that the node is back.
func TestConsulSessionOfANodeThatHasJustComeBackLasts(t *testing.T) {
	t.Parallel()
	withHolding(t, func(h *holding) {
		leader, away := h.roles()[0], h.roles()[1]
		h.kill(away)
		time.Sleep(3 * time.Second)
		s := leader.server.Load()
		watch := silenceWatch{term: leader.node().Group().LeaderTerm(), now: time.Hour, answered: map[string]time.Duration{}}
		h.start(away)
		h.awaitWhole()
		h.lockAt(away, "k", "")
		h.must(s.endSessions(h.ctx, s.backend.Exec, &watch))
		h.wantLocks("held", "k")
	})
}

func TestConsulSessionsOfADeadMachineEndAmongManyLeases(t *testing.T) {
	t.Parallel()
	withHolding(t, func(h *holding) {
		dying, grants := h.roles()[1], new(client.Batch)
		for range 1250 {
			grants.Do("LEASE", "GRANT", 3_600_000)
			grants.Do("CONSUL", "GRANT", 0, 0, "RELEASE", `{"EndsWith":"`+dying.name+`"}`)
		}
		_, err := h.sdk().Run(h.ctx, grants)
		h.must(err)
		h.kill(dying)
		time.Sleep(nodeFailureTime + 10*time.Second)
		_, list := h.http(h.leader(), http.MethodGet, "/v1/session/list", "", "")
		if all, checked := strings.Count(list, `"ID"`), strings.Count(list, "serfHealth"); all != 1250 || checked != 0 {
			h.t.Errorf("%d leases are left, and %d of them are of the dead node", all, checked)
		}
	}, func(cfg *Config) { cfg.Host.Compute = nil })
}

func TestConsulURLWithADoubledSlashReachesTheCleanedKey(t *testing.T) {
	t.Parallel()
	withHolding(t, func(h *holding) {
		h.leader().do("DEL first")
		for _, step := range []struct{ request, body, want string }{
			{"PUT /v1/kv/config//db?cas=0", "postgres", "true"},
			{"GET /v1/kv/config/db?raw", "", "postgres"},
			{"GET /v1/kv//config///db?raw", "", "postgres"},
			{"GET /v1//kv/config/./other/../db?raw", "", "postgres"},
			{"PUT /v1/kv/config/%2Fdb", "escaped", "true"},
			{"GET /v1/kv/config%2F%2Fdb?raw", "", "escaped"},
			{"PUT /v1/kv/configs", "", "true"},
			{"GET /v1/kv/config//?keys", "", `["config//db","config/db"]`},
			{"DELETE /v1/kv/config//db", "", "true"},
			{"GET /v1/kv//?keys", "", `["config//db","configs"]`},
			{"DELETE /v1/kv//config//?recurse", "", "true"},
			{"PUT /v1/kv//", "", "Missing key name"},
			{"GET /v1/kv/?keys", "", `["configs"]`},
		} {
			method, path, _ := strings.Cut(step.request, " ")
			if status, got := h.http(h.leader(), method, path, step.body, ""); strings.TrimSpace(got) != step.want {
				h.t.Errorf("%s: %d %s, want %s", step.request, status, got, step.want)
			}
		}
	})
}
