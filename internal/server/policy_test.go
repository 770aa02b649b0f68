package server

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/server/admin/doctor"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// withFlags gives a node flags of the stored settings, as pairs of a name and a value.
func withFlags(pairs ...string) func(cfg *Config) {
	return func(cfg *Config) {
		for i := 0; i < len(pairs); i += 2 {
			if err := cfg.Policy.Find(pairs[i]).Set(pairs[i+1]); err != nil {
				panic(err)
			}
			cfg.Sources.Given = append(cfg.Sources.Given, pairs[i])
		}
	}
}

// allAnswer sends a command to each node that runs, and checks the reply.
func (r *rack) allAnswer(line, want string) {
	r.t.Helper()
	for _, m := range r.machines {
		if m.node() == nil {
			continue
		}
		if got := m.dial().send(line).next(); !strings.Contains(got, want) {
			r.t.Errorf("%s answers %s with %q, want %q", m.name, line, got, want)
		}
	}
}

// awaitSettings gives restarted nodes the time to store and to report their settings.
func (r *rack) awaitSettings() {
	r.t.Helper()
	r.awaitWhole()
	time.Sleep(5 * time.Second)
}

func (r *rack) findings() string {
	return fmt.Sprint(doctor.Check(doctor.Answer{Members: r.leader().node().Members(r.t.Context())}).Findings)
}

func TestConfigSetOutlastsFailoversRestartsAndFlushes(t *testing.T) {
	t.Parallel()
	withRack(t, 3, nil, func(r *rack) {
		roles := r.roles()
		roles[1].dial().send("CONFIG SET leader-wait 20s timeout 600 notify-keyspace-events Ex").gets("+OK")
		check := func() {
			r.t.Helper()
			r.allAnswer("CONFIG GET leader-wait", "20s")
			r.allAnswer("CONFIG GET idle-timeout", "10m0s")
			r.allAnswer("CONFIG GET notify-keyspace-events", "xE")
		}
		check()
		r.kill(roles[0])
		r.leader().dial().send("FLUSHALL").gets("+OK")
		check()
		roles[0].disk = simdisk.NewMem()
		r.kill(roles[1:]...)
		r.start(r.machines...)
		r.awaitWhole()
		check()
	})
}

func TestConfigSetTakesEffectOnAllNodesAtOnce(t *testing.T) {
	t.Parallel()
	withEtcd := func(cfg *Config) { cfg.Etcd.Bind = strings.Replace(cfg.Resp.Bind, ":7379", ":2379", 1) }
	withRack(t, 3, withEtcd, func(r *rack) {
		const hungry = `EVAL "return #string.rep('x', 2e6)" 0`
		put := `{"key":"aw==","value":"` + strings.Repeat("AAAA", 1000) + `"}`
		for _, c := range []struct{ setting, command, before, after string }{
			{"redis-mode cluster", "CLUSTER INFO", "cluster support disabled", "cluster_state:ok"},
			{"sentinel-name shop", "SENTINEL MASTERS", "mymaster", "shop"},
			{"redis-mode single", "ROLE", "", "master"},
			{"script-memory 1MiB", hungry, "2000000", "more memory than the limit"},
			{"slowlog-log-slower-than 0 slowlog-max-len 0", "SLOWLOG LEN", ":0", ":0"},
			{"etcd-max-txn-ops 1", `txn {"success":[{"request_range":{"key":"aw=="}},{"request_range":{"key":"aw=="}}]}`, "succeeded", "too many operations"},
			{"etcd-max-request-bytes 1KiB", "put " + put, "revision", "too large"},
		} {
			check := func(want string) {
				method, body, _ := strings.Cut(c.command, " ")
				if !strings.HasPrefix(body, "{") {
					r.allAnswer(c.command, want)
					return
				}
				for _, m := range r.machines {
					if got := m.postEtcd(method, body); !strings.Contains(got, want) {
						r.t.Errorf("%s answers %s with %q, want %q", m.name, method, got, want)
					}
				}
			}
			check(c.before)
			r.roles()[1].dial().send("CONFIG SET " + c.setting).gets("+OK")
			check(c.after)
		}

		roles := r.roles()
		roles[0].dial().send("CONFIG SET idle-timeout 30s leader-wait 5s").gets("+OK")
		idle, watch := roles[1].dial("PING"), r.stopwatch()
		idle.gets("EOF")
		watch("an idle client's end", 30*time.Second, 35*time.Second)
		r.kill(roles[0], roles[2])
		watch = r.stopwatch()
		roles[1].dial().send("SET k v").gets("-")
		watch("a write without a leader", 4*time.Second, 6*time.Second)
	})
}

func (m *rackMachine) postEtcd(method, body string) string {
	dial := func(ctx context.Context, _, addr string) (net.Conn, error) { return m.rack.client.Dial(ctx, addr) }
	client := http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}
	request, _ := http.NewRequestWithContext(m.rack.t.Context(), http.MethodPost, fmt.Sprintf("http://%s:2379/v3/kv/%s", m.ip, method), strings.NewReader(body))
	response, err := client.Do(request)
	if err != nil {
		return err.Error()
	}
	defer response.Body.Close()
	text, _ := io.ReadAll(response.Body)
	return string(text)
}

func TestStoredVotersAndReplaceAfterChangeTheMembership(t *testing.T) {
	t.Parallel()
	withRack(t, 3, withFlags("voters", "3", "replace-after", "1h"), func(r *rack) {
		lost := r.roles()[1]
		for range 3 {
			r.add()
		}
		voters := func(want int, without *rackMachine) func() bool {
			return func() bool {
				members := r.leader().node().Members(r.t.Context())
				return len(members.Members) == 6 && members.Voters == want && (without == nil || members.CanLose == want/2)
			}
		}
		r.await("three standbys have joined", voters(3, nil))
		lost.dial().send("CONFIG SET voters 5").gets("+OK")
		r.await("five nodes vote", voters(5, nil))
		r.kill(lost)
		time.Sleep(time.Minute)
		if voters(5, lost)() {
			r.t.Error("a voter was replaced before its hour")
		}
		r.leader().dial().send("CONFIG SET replace-after 10s").gets("+OK")
		r.await("the standby has replaced the voter", voters(5, lost))
	})
}

func TestInvalidConfigSetChangesNothing(t *testing.T) {
	t.Parallel()
	withRack(t, 3, nil, func(r *rack) {
		m := r.roles()[1]
		before := m.dial().send("CONFIG GET *").next()
		for bad, want := range map[string]string{
			"voters 4": "must be odd", "leader-wait 20": "must be a duration", "script-time 11m": "at most 10m", "redis-mode clustered": "must be one of",
			"sentinel-name a,b": "without spaces or commas", "etcd-history 1ms": "at least 1s", "at-most-once [a": "is not closed", `redeliver "a\xff"`: "which contains",
			"slowlog-max-len -1": "between 0 and", "timeout 5 idle-timeout 5s": "duplicate", "read-lease yes": "Unknown option", "maxclients x": "integer",
			"sentinel-name {{.name}}": "leftover of a template", "redeliver a,${QUEUE}": "leftover of a template",
		} {
			got := m.dial().send("CONFIG SET replace-after 1m maxmemory-clients 100mb notify-keyspace-events KEA " + bad).next()
			if !strings.HasPrefix(got, "-ERR") || !strings.Contains(got, want) {
				r.t.Errorf("%s: %s", bad, got)
			}
		}
		m.dial("ACL SETUSER app on >app ~* +@all -config|set", "AUTH app app").send("CONFIG SET leader-wait 1s").gets("-NOPERM")
		if after := m.dial().send("CONFIG GET *").next(); after != before {
			r.t.Errorf("before: %s\nafter: %s", before, after)
		}
	})
}

func TestEditedFlagAndConfigSetTakeTurns(t *testing.T) {
	t.Parallel()
	withRack(t, 3, withFlags("at-most-once", "a:*"), func(r *rack) {
		a, b := r.machines[0], r.machines[1]
		restart := func(m *rackMachine, want string, flags ...string) {
			r.t.Helper()
			m.restartWith(withFlags(flags...))
			r.awaitSettings()
			r.allAnswer("CONFIG GET at-most-once", "at-most-once "+want)
		}
		restart(a, "b:*", "at-most-once", "b:*")
		a.dial().send("CONFIG SET at-most-once d:*,c:*").gets("+OK")
		restart(a, "c:*,d:*", "at-most-once", "b:*")
		restart(b, "c:*,d:*", "at-most-once", "b:*")
		if got := r.findings(); !strings.Contains(got, `--at-most-once "b:*" has no effect: a later change has given the cluster "c:*,d:*"`) {
			r.t.Errorf("doctor says %s", got)
		}
		restart(b, "e:*", "at-most-once", "e:*")
		restart(b, "")
		for _, want := range []string{`value=b:* before=a:* by="this node's settings"`, `value=c:*,d:* before=b:* by="CONFIG SET"`, `value=(default) before=e:*`} {
			if n := strings.Count(r.log.String(), "setting=at-most-once "+want); n != 1 {
				r.t.Errorf("the audit log has %s %d times", want, n)
			}
		}
	})
}

func TestEditCountsAtANodeThatHasNeverReachedItsCluster(t *testing.T) {
	t.Parallel()
	withRack(t, 3, nil, func(r *rack) {
		m := r.roles()[1]
		r.leader().dial().send("CONFIG SET script-time 1m").gets("+OK")
		r.kill(r.machines...)
		m.disk = simdisk.NewMem()
		m.restartWith(withFlags("script-time", "2m"))
		time.Sleep(time.Second)
		m.restartWith(withFlags("script-time", "3m"))
		r.start(slices.DeleteFunc(slices.Clone(r.machines), func(other *rackMachine) bool { return other == m })...)
		r.awaitSettings()
		r.allAnswer("CONFIG GET script-time", "3m0s")
	})
}

func TestNodeWithAFullDiskFollowsAChangeThatItWasNotToldOf(t *testing.T) {
	t.Parallel()
	withRack(t, 3, nil, func(r *rack) {
		leader, full := r.leader(), r.roles()[1]
		full.disk.SetLimit(1)
		r.await("the follower gets no entries", func() bool {
			r.set("filler", strings.Repeat("f", 30_000))
			return !full.ready()
		})
		heal := r.net.Cut(leader.ip, full.ip)
		leader.dial().send("CONFIG SET redis-mode cluster").gets("+OK")
		r.net.Reset(leader.ip, full.ip)
		heal()
		time.Sleep(20 * time.Second)
		full.dial().send("CLUSTER KEYSLOT a").gets(":15495")
	})
}

func TestNewNodeNeedsNoFlagsToServeAsTheOthersDo(t *testing.T) {
	t.Parallel()
	withRack(t, 3, nil, func(r *rack) {
		m := r.roles()[1]
		r.kill(m)
		r.leader().dial().send("CONFIG SET redis-mode cluster").gets("+OK")
		m.disk = simdisk.NewMem()
		m.start()
		r.awaitWhole()
		m.dial().send("CLUSTER KEYSLOT a").gets(":15495")
	})
}

// Libraries ask once, and some then choose the names of their keys by the answer.
func TestNewNodeTellsNoWrongRedisModeBeforeItHasJoined(t *testing.T) {
	t.Parallel()
	withRack(t, 3, nil, func(r *rack) {
		m := r.roles()[1]
		r.kill(m)
		r.leader().dial().send("CONFIG SET redis-mode cluster replace-after 1s").gets("+OK")
		others := slices.DeleteFunc(slices.Clone(r.machines), func(other *rackMachine) bool { return other == m })
		r.kill(others...)
		m.disk = simdisk.NewMem()
		m.start()

		m.dial().send("INFO server").gets("# Server")
		m.dial().send("CLUSTER SLOTS").gets("-CLUSTERDOWN not applied")
		if got := m.dial().send("INFO").next(); strings.Contains(got, "cluster_enabled") || !strings.Contains(got, "raft_role") {
			r.t.Errorf("a node without a cluster answers INFO with %s", got)
		}

		info, slot := m.dial().send("INFO cluster"), m.dial().send("CLUSTER KEYSLOT a")
		r.start(others...)
		info.gets("# Cluster\r\ncluster_enabled:1")
		slot.gets(":15495")
	})
}

func TestUpgradedClusterGoesByFlagsUntilItsLevelRises(t *testing.T) {
	t.Parallel()
	old := func(cfg *Config) { cfg.MaxLevel = keyspace.FloorLevel }
	withRack(t, 3, old, func(r *rack) {
		a, b, c := r.machines[0], r.machines[1], r.machines[2]
		a.restartWith(withFlags("leader-wait", "20s"))
		r.awaitSettings()
		a.dial().send("CONFIG GET leader-wait").gets("leader-wait 20s")
		b.dial().send("CONFIG GET leader-wait").gets("leader-wait " + defaultLeaderWait.String())
		a.dial().send("CONFIG SET script-time 1m").gets("-ERR not applied: CONFIG SET SCRIPT-TIME needs feature level 8")
		for _, m := range []*rackMachine{b, c} {
			m.restartWith(nil)
			r.awaitSettings()
		}
		b.dial().send("CONFIG SET slowlog-max-len 7").gets("+OK")
		time.Sleep(5 * time.Second)
		c.dial().send("CONFIG GET slowlog-max-len").gets("slowlog-max-len 128")
		if got := r.findings(); a.node().Group().Level() != keyspace.FloorLevel || !strings.Contains(got, "slowlog-max-len to 7 only at this node") {
			r.t.Errorf("level %d, and doctor says %s", a.node().Group().Level(), got)
		}

		c.dial().send("CONFIG SET script-time 1m").gets("+OK")
		r.awaitSettings()
		for name, want := range map[string]string{"leader-wait": "20s", "slowlog-max-len": "7", "script-time": "1m0s", "redis-mode": "cluster"} {
			r.allAnswer("CONFIG GET "+name, name+" "+want)
		}
		r.kill(c)
		c.disk = simdisk.NewMem()
		c.start()
		r.awaitWhole()
		r.allAnswer("INFO cluster", "cluster_enabled:1")
	})
}

func TestUpgradedClusterKeepsItsRedisModeWithoutTheFlagBeforeItsLevelRises(t *testing.T) {
	t.Parallel()
	old := func(cfg *Config) { cfg.MaxLevel = keyspace.FloorLevel }
	withRack(t, 3, func(cfg *Config) { old(cfg); withFlags("redis-mode", "sentinel")(cfg) }, func(r *rack) {
		for _, m := range r.machines {
			m.restartWith(old)
			r.awaitSettings()
		}
		r.allAnswer("INFO cluster", "cluster_enabled:0")
	})
}

func TestNewClusterIsNoRedisCluster(t *testing.T) {
	t.Parallel()
	for _, nodes := range []int{1, 3} {
		withRack(t, nodes, nil, func(r *rack) {
			r.machines[0].dial().send("FLUSHALL").gets("+OK")
			r.kill(r.machines...)
			r.start(r.machines...)
			r.awaitSettings()
			r.allAnswer("INFO cluster", "cluster_enabled:0")
			r.allAnswer("CLUSTER SLOTS", "cluster support disabled")
			r.allAnswer("SENTINEL MASTERS", "mymaster")
		})
	}
}

func TestDoctorSeesConfigSetMaxmemoryAtANodeWithTheDefault(t *testing.T) {
	t.Parallel()
	withRack(t, 3, func(cfg *Config) { cfg.Limits.Memory.Bytes, cfg.Limits.Memory.Default = 1<<30, true }, func(r *rack) {
		r.leader().dial().send("CONFIG SET maxmemory 12345678").gets("+OK")
		r.awaitSettings()
		if got := r.findings(); strings.Count(got, "overrides --max-memory until the node stops") != 1 {
			r.t.Errorf("doctor says %s", got)
		}
	})
}
