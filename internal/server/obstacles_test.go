package server

// Nodes that cannot join or catch up. /readyz, doctor and the log must all name the cause.

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/raftcask/raftcask/cluster"
	"github.com/raftcask/raftcask/internal/server/admin/doctor"
	"github.com/raftcask/raftcask/internal/sys/certs/certtest"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
	"github.com/raftcask/raftcask/transport"
)

// says returns the answer of a machine's /readyz, and what doctor finds when it asks that machine.
func (m *rackMachine) says() (readyz, findings string) {
	if m.node() == nil {
		return "", ""
	}
	ctx := m.rack.t.Context()
	report := doctor.Check(doctor.Answer{Members: m.node().Members(ctx), Asked: time.Now(), Answered: time.Now()})
	return fmt.Sprint(m.server.Load().supervisor.current.Load().ready(ctx)), fmt.Sprint(report.Findings)
}

// mustName waits until a machine names a cause, and checks that it goes on doing so.
func (m *rackMachine) mustName(cause string) {
	r := m.rack
	r.t.Helper()
	r.await("the log says "+cause, func() bool {
		return slices.ContainsFunc(strings.Split(r.log.String(), "\n"), func(line string) bool {
			return strings.Contains(line, " node="+m.name) && strings.Contains(line, cause)
		})
	})
	for range 3 {
		time.Sleep(4 * time.Second)
		if readyz, findings := m.says(); !strings.Contains(readyz, cause) || !strings.Contains(findings, cause) {
			r.t.Fatalf("%q is not named.\n/readyz: %s\ndoctor: %s", cause, readyz, findings)
		}
	}
}

func shortLog(cfg *Config) { cfg.Limits.SnapshotBytes, cfg.Limits.TrailingBytes = 64<<10, 16<<10 }

// outrun stops a node, and writes so much that it needs a snapshot, of about 2 MiB.
func (r *rack) outrun() *rackMachine {
	roles := r.roles()
	r.kill(roles[2])
	for i := range 64 {
		r.set(fmt.Sprint("k", i), strings.Repeat("v", 32<<10))
	}
	time.Sleep(time.Second)
	r.kill(roles[:2]...) // their caches still have the entries
	r.start(roles[:2]...)
	return roles[2]
}

func TestNodeWithoutRoomForASnapshotSaysSo(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ quota, emptied bool }{"small disk": {}, "quota": {quota: true}, "small new disk": {emptied: true}} {
		t.Run(name, func(t *testing.T) {
			withRack(t, 3, shortLog, func(r *rack) {
				m := r.outrun()
				if c.emptied {
					m.disk = simdisk.NewMem()
				}
				if !c.quota {
					m.free.Store(1 << 20)
				}
				var full atomic.Bool
				full.Store(true)
				m.hook = failSnapshots(&full, syscall.ENOSPC)
				r.start(m)
				m.mustName("no room for the snapshot")
				if sent := strings.Count(r.log.String(), "sending a snapshot"); sent != 1 && !c.quota {
					r.t.Errorf("the leader has sent %d snapshots", sent)
				}
				if _, findings := r.leader().says(); !strings.Contains(findings, "Enlarge the disk") {
					r.t.Errorf("doctor at the leader: %s", findings)
				}
				full.Store(false)
				m.free.Store(1 << 40)
				r.awaitWhole()
			})
		})
	}
}

func TestNodeThatCannotStoreASnapshotSaysWhy(t *testing.T) {
	t.Parallel()
	withRack(t, 3, shortLog, func(r *rack) {
		m := r.outrun()
		var broken atomic.Bool
		broken.Store(true)
		m.hook = failSnapshots(&broken, syscall.EACCES)
		r.start(m)
		m.mustName(syscall.EACCES.Error())
		broken.Store(false)
		r.awaitWhole()
	})
}

// A file system that compresses holds more than it reports.
func TestSnapshotThatSeemsTooLargeGetsItsTry(t *testing.T) {
	t.Parallel()
	withRack(t, 3, shortLog, func(r *rack) {
		m := r.outrun()
		m.free.Store(1 << 20)
		r.start(m)
		r.awaitWhole()
	})
}

func failSnapshots(failing *atomic.Bool, err error) func(simdisk.Op) *simdisk.Fault {
	return func(op simdisk.Op) *simdisk.Fault {
		if failing.Load() && op.Kind == simdisk.OpWrite && strings.Contains(op.Name, "incoming-") {
			return &simdisk.Fault{Err: err}
		}
		return nil
	}
}

func TestNodeThatCannotJoinSaysWhy(t *testing.T) {
	t.Parallel()
	otherSecret := func(cfg *Config) { cfg.Access = Access{Secret: transport.NewSecret().Text()} }
	wrongPort := func(cfg *Config) { cfg.Join, cfg.Gossip.Bind = []string{"10.0.0.1:1"}, "10.0.0.3:2" } // nor do the others find it
	for name, c := range map[string]struct {
		member bool // it keeps its directory
		change func(cfg *Config)
		cause  string
	}{
		"another secret":             {false, otherSecret, "has another secret"},
		"a member has an old secret": {true, otherSecret, "has another secret"},
		"no secret":                  {false, func(cfg *Config) { cfg.Access = Access{AlsoOpen: true} }, "demands a secret"},
		"a wrong port":               {false, wrongPort, "no node answers at 10.0.0.1:1"},
		"a wrong advertised address": {false, func(cfg *Config) { cfg.Peer.Advertise = "10.0.0.3:1" }, "none has reached it"},
	} {
		t.Run(name, func(t *testing.T) {
			withSecret(t, 3, func(r *rack) {
				m := r.machines[2]
				closed := m.change
				r.kill(m)
				if !c.member {
					m.disk = simdisk.NewMem()
				}
				m.change = func(cfg *Config) {
					closed(cfg)
					cfg.BootstrapExpect = 0
					cfg.Join = []string{"10.0.0.1", "10.0.0.2", "10.0.0.3"} // without ports, it asks itself, as with names
					c.change(cfg)
				}
				r.start(m)
				m.mustName(c.cause)
			})
		})
	}
}

func TestNewNodeWithACertificateOfAnotherAuthoritySaysSo(t *testing.T) {
	t.Parallel()
	withFiles(t, true, func(f *filed, _ string) {
		m, other := f.machines[2], certtest.Authority(f.t)
		f.kill(m)
		m.disk = simdisk.NewMem()
		f.issue(m, other, other)
		f.start(m)
		m.mustName("certificate of another authority")
	})
}

func TestNewNodesOfOneNameSaySo(t *testing.T) {
	t.Parallel()
	for _, expect := range []int{3, 0} {
		withRack(t, 3, nil, func(r *rack) {
			r.kill(r.machines...)
			r.machines[2].name = "n2"
			for _, m := range r.machines {
				m.disk, m.change = simdisk.NewMem(), func(cfg *Config) { cfg.BootstrapExpect = expect }
				m.start()
			}
			r.machines[0].mustName("two new nodes are called n2")
		})
	}
}

// The addresses are those of the Helm chart, with the longest names that Kubernetes allows.
func TestPodsOfAReleaseWithALongNameStart(t *testing.T) {
	t.Parallel()
	release := strings.Repeat("r", 45)
	domain := "." + release + "-nodes." + strings.Repeat("n", 63) + ".svc.cluster.of.a.company.example.com"
	withRack(t, 3, func(cfg *Config) {
		cfg.ID, cfg.Zone, cfg.Version = release+"-"+cfg.ID, strings.Repeat("z", 63), "v0.13.0-0.20270101000000-0123456789ab"
		cfg.Resp.Advertise, cfg.HTTP.Advertise = cfg.ID+domain+":7379", cfg.ID+domain+":8379"
	}, func(r *rack) {
		roles := r.roles()
		want := release + "-" + roles[0].name + domain
		if _, _, got, _ := roles[1].node().Group().Leader(); got != want+":7379" {
			r.t.Errorf("clients are sent to the leader at %q", got)
		}
		r.kill(roles[0], roles[1])
		r.start(roles[1])
		r.await("a restarted node knows the addresses of one that is down", func() bool {
			return roles[1].node() != nil && slices.ContainsFunc(roles[1].node().ClusterStatus(r.t.Context()).Nodes, func(st cluster.Status) bool {
				return st.RespAddr == want+":7379" && st.HTTPAddr == want+":8379"
			})
		})
	})
}

// A firewall has changed, or the machine has lost the address.
func TestMemberThatIsNoLongerReachedSaysSo(t *testing.T) {
	t.Parallel()
	withRack(t, 3, nil, func(r *rack) {
		roles := r.roles()
		m := roles[2]
		var heals []func()
		for _, other := range roles[:2] {
			heals = append(heals, r.net.Block(other.ip, netip.AddrPortFrom(m.ip, 9379)))
			r.net.Reset(other.ip, m.ip)
		}
		m.mustName("no longer reach it")
		for _, heal := range heals {
			heal()
		}
		r.awaitWhole()
		r.await("the finding ends", func() bool {
			_, findings := m.says()
			return !strings.Contains(findings, "no longer reach it")
		})
	})
}
