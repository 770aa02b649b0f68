package world

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/netip"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/dispatch/redeliver"
	"github.com/raftcask/raftcask/internal/server"
	"github.com/raftcask/raftcask/internal/server/policy"
	"github.com/raftcask/raftcask/internal/sys/host"
	"github.com/raftcask/raftcask/internal/sys/network/simnet"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
	"github.com/raftcask/raftcask/internal/sys/vitals"
	"github.com/raftcask/raftcask/tests/internal/workload"
	"github.com/raftcask/raftcask/tests/sim/goruntime"
	"github.com/raftcask/raftcask/tests/sim/model"
)

const (
	respPort, httpPort, peerPort, gossipPort, etcdPort = 7379, 8379, 9379, 10379, 11379

	sentinelPort = 26379 // only in the checklist's cluster

	dataDir = "/data"

	shippedLeaderWait = 15 * time.Second
)

// machine is a computer with a disk and a clock. It starts its node again whenever that has ended,
// as systemd does.
type machine struct {
	w     *world
	index int
	name  string
	addr  netip.Addr

	process  atomic.Pointer[process] // nil while none runs
	holds    atomic.Int32            // no process starts while there are any
	freezes  atomic.Int32
	frozenAt atomic.Pointer[time.Time] // nil unless it is frozen
	ahead    atomic.Int64              // how far the wall clock is ahead, ns
	leaving  atomic.Bool               // the node is no member, or will soon be none
	ballot   atomic.Pointer[ballot]    // the last one that was synced
	// lastWords is told what the node sends, until it returns true.
	lastWords   atomic.Pointer[func(data []byte) bool]
	drive       drive
	faultCounts faultCounts
	canary      canary

	scrubbing scrubbing

	mu       sync.Mutex // guards the fields below; nobody waits while holding it
	disk     *simdisk.Mem
	settings settings
	id       string   // of the node on the disk, if it is known
	spoiled  string   // the id of the last node whose directory the run has spoiled
	voters   []string // as the node saw them last
	boots    int
	bootedAt time.Time
	endedAt  time.Time
}

// settings are the flags that the operator changes.
type settings struct {
	founders, maxLevel int
	join               []string
	secret             string
	redeliver          bool
	shipped            bool // the sizes of the log and --leader-wait are not those of the plan
}

func newMachine(w *world, index int) *machine {
	m := &machine{
		w: w, index: index, name: fmt.Sprintf("n%d", index+1), addr: netip.AddrFrom4([4]byte{127, 0, 0, byte(index + 1)}),
		disk: simdisk.NewMem(), bootedAt: time.Now(), settings: settings{maxLevel: keyspace.KnownLevel},
	}
	if w.plan.upgrade {
		m.settings.maxLevel--
	}
	m.settings.redeliver = w.plan.queues == workload.NamedLists && !w.plan.trials.rollout
	w.net.Name(m.hostName(), m.addr)
	m.holds.Store(1) // until the operator starts it
	m.ahead.Store(int64(upTo(200 * time.Millisecond)))
	return m
}

func (m *machine) at(port uint16) string { return netip.AddrPortFrom(m.addr, port).String() }

// sentinelAddr returns where clients of Redis Sentinel ask the node.
func (m *machine) sentinelAddr() string {
	if m.w.plan.checklist {
		return m.at(sentinelPort)
	}
	return m.at(respPort)
}

func (m *machine) isReplica() bool { return m.index >= m.w.plan.voters+m.w.plan.standbys }

// locked calls do with m.mu held.
func (m *machine) locked(do func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	do()
}

func (m *machine) nodeID() (id string) {
	m.locked(func() { id = m.id })
	return id
}

// sends is called before the machine sends anything, so it must not wait.
func (m *machine) sends(data []byte) {
	m.noteProgress()
	if trap := m.lastWords.Load(); trap != nil && (*trap)(data) {
		m.lastWords.CompareAndSwap(trap, nil)
	}
}

// isSound reports whether the run has left the node's directory alone. Damage may go unnoticed for
// long, so a spoiled directory is sound again only under a new id.
func (m *machine) isSound() (sound bool) {
	m.locked(func() { sound = m.spoiled == "" || m.spoiled != m.id })
	return sound && !m.drive.spoiled.Load()
}

// process is one run of a node, from its start to its end.
type process struct {
	*machine
	owner  goruntime.Owner
	net    *simnet.Process
	files  *simdisk.Mem // machine.disk, as long as the process lives
	ctx    context.Context
	stop   context.CancelFunc // as SIGTERM
	server atomic.Pointer[server.Server]
	dead   atomic.Bool
	failed atomic.Bool   // a sync has failed
	hung   atomic.Int64  // when a sync last had taken too long, ns since 1970
	leads  atomic.Uint64 // the term in which it leads, or 0
	inLong atomic.Bool   // a long command runs
	acked  chan struct{} // asks for a look at the disks

	unsynced unsynced
	stopped  atomic.Bool                  // it has stopped in order
	stopping atomic.Pointer[engine.Store] // of a node that stops in order, and may still commit
}

// hurt reports whether the process may stop because of its disk.
func (p *process) hurt() bool {
	return p.failed.Load() || time.Since(time.Unix(0, p.hung.Load())) < aftermath
}

// supervise starts a process if none runs.
func (m *machine) supervise() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.process.Load() != nil || m.holds.Load() > 0 || m.freezes.Load() > 0 || time.Since(m.endedAt) < m.drive.restartPause() {
		return
	}
	p := &process{machine: m, owner: goruntime.Owner(m.w.owners.Add(1)), net: m.w.net.Start(m.addr), files: m.disk, acked: make(chan struct{}, 1)}
	p.ctx, p.stop = context.WithCancel(context.Background())
	m.process.Store(p)
	cfg := p.configLocked()
	p.owner.Go(func() { p.main(cfg) })
}

func (p *process) configLocked() server.Config {
	plan, boot, bootedAt := &p.w.plan, fmt.Sprint(p.name, p.boots), p.bootedAt
	address := func(port uint16) server.Address { return server.Address{Bind: p.at(port)} }
	cfg := server.Config{
		ID: p.name, DataDir: dataDir, MaxClients: 1000, ClientMemory: 64 << 20, Policy: policy.Defaults(4 << 30), // with little, Go's real heap would decide when a script's memory is counted
		Resp: address(respPort), HTTP: address(httpPort), Peer: address(peerPort), Gossip: address(gossipPort),
		Etcd: server.Etcd{Address: address(etcdPort)}, Access: server.Access{Secret: p.settings.secret},
	}
	cfg.Join, cfg.BootstrapExpect, cfg.MaxLevel = p.settings.join, p.settings.founders, p.settings.maxLevel
	cfg.Alone = cfg.BootstrapExpect == 1 // as in package settings
	cfg.Policy.Voters, cfg.NonVoter, cfg.ReadLease, cfg.Version = plan.voters, p.isReplica(), plan.readLease, "simulated"
	cfg.Logger = slog.New(slog.NewTextHandler(p, &slog.HandlerOptions{Level: slog.LevelDebug}))
	cfg.Zone, cfg.Policy.ReplaceAfter = p.zone(), plan.replaceAfter
	cfg.Policy.LeaderWait, cfg.Policy.EtcdHistory, cfg.Policy.RedisMode = plan.leaderWait, 0, policy.Cluster
	cfg.Sources.Given = []string{policy.RedisMode, "at-most-once"} // the checks of dialogs and jobs fail if the cluster loses them
	cfg.Limits.SnapshotBytes, cfg.Limits.TrailingBytes = plan.snapshotBytes, plan.snapshotBytes/int64(2+rand.IntN(10))
	cfg.Engine = engine.Options{
		MaxValueBytes: model.MaxValueBytes, SegmentBytes: 128 << 10, Scrub: engine.ScrubPolicy{Disabled: plan.care.scrub == 0, Interval: plan.care.scrub},
		Now: func() time.Time { return time.Now().Add(time.Duration(p.ahead.Load())) },
	}
	if p.settings.shipped {
		cfg.Limits.SnapshotBytes, cfg.Limits.TrailingBytes, cfg.Engine.SegmentBytes, cfg.Policy.LeaderWait = 0, 0, 8<<20, shippedLeaderWait
	}
	if plan.checklist {
		p.w.security.configure(&cfg, address(sentinelPort))
		cfg.Optional.TLS = plan.seed%3 == 0 // each connection then begins as one without TLS
	}
	if p.settings.redeliver {
		cfg.Policy.Redeliver = must(redeliver.ParsePatterns(workload.NamedQueues))
	}
	cfg.Policy.AtMostOnce = must(redeliver.ParsePatterns(exemptKeys))
	if plan.hostNames {
		cfg.Peer.Advertise = fmt.Sprint(p.hostName(), ":", peerPort)
	}
	disk := simdisk.NewFaulty(p.files, p.onDisk)
	cfg.Host = host.Host{
		FS: disk, Network: p.net,
		OpenVotes: func(path string) (host.Votes, error) { return openVotes(p, disk, path) },
		SinceBoot: func() (string, time.Duration) { return boot, time.Minute + time.Since(bootedAt) },
		Usage: func() (disk, memory, files vitals.Use) {
			return vitals.Use{Used: p.files.Used(), Limit: 1 << 30}, memory, files
		},
		// This is slower than a processor by far, so that a command is long after little real work.
		Compute: func() { time.Sleep(2*time.Millisecond + upTo(2*time.Millisecond)) },
	}
	return cfg
}

// Write takes a line of the node's log.
func (p *process) Write(line []byte) (int, error) {
	if p.dead.Load() {
		return len(line), nil
	}
	p.watchSnapshots(line)
	return p.w.Write(line)
}

// main does what "raftcask serve" does.
func (p *process) main(cfg server.Config) {
	s, err := server.Start(p.ctx, cfg)
	if err == nil {
		p.server.Store(s)
		p.w.checked(staysUp)
		go p.inspect()
		go p.recordHistory()
		go p.watchScrub()
		if err = s.Wait(p.ctx); err == nil {
			p.stopping.Store(p.store())
			p.server.Store(nil)
			ctx, cancel := context.WithTimeout(context.Background(), stopTimeout)
			defer cancel()
			err = s.Stop(ctx)
			p.stopped.Store(err == nil)
		}
	}
	switch {
	case err == nil || p.dead.Load() || p.leaving.Load() || errors.Is(err, context.Canceled):
	case errors.Is(err, engine.ErrCorrupt) && p.isSound():
		p.w.violate(staysUp, "", "%s finds damage on a sound disk: %v", p.name, err)
	case p.hurt() || p.drive.sick.Load() > 0 || p.drive.slow.Load() > int64(time.Second) || errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT):
		p.w.note("", "%s exits: %v", p.name, err)
		p.w.excused(staysUp)
		p.w.reach(stoppedByItself)
	default:
		p.w.violate(staysUp, "", "%s exits: %v", p.name, err)
	}
	p.end(false)
}

// end kills the process, and perhaps cuts the machine's power.
func (p *process) end(power bool) {
	p.noteProgress() // its disk may know of an entry that it has told nobody
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.dead.Swap(true) {
		return
	}
	if p.stopped.Load() {
		p.faultCounts.stopped.note()
	} else {
		p.faultCounts.dropped.note()
	}
	p.owner.Set(goruntime.Dead)
	p.stop() // without the changed runtime, the node stops by itself, where nobody sees it
	if p.inLong.Load() {
		p.w.reach(longAcrossTerms)
	}
	if power {
		p.net.PowerOff()
		p.rebootLocked()
	} else {
		p.net.Kill()
		p.replaceDiskLocked(p.disk.KillClone())
	}
	p.endedAt = time.Now()
	p.process.Store(nil)
}

func (m *machine) rebootLocked() {
	m.replaceDiskLocked(m.disk.CrashClone(rand.New(rand.NewPCG(rand.Uint64(), 0))))
	m.boots, m.bootedAt = m.boots+1, time.Now()
	m.canary.rebooted.Store(true)
}

func (m *machine) replaceDiskLocked(disk *simdisk.Mem) {
	m.disk = disk
	disk.SetLimit(m.drive.limit.Load())
}

// down ends the node, and perhaps cuts the power. The node starts again after the call of up.
func (m *machine) down(power bool) (up func()) {
	m.holds.Add(1)
	if p := m.process.Load(); p != nil {
		p.end(power)
	} else if power {
		m.locked(m.rebootLocked)
	}
	return sync.OnceFunc(func() { m.holds.Add(-1) })
}

// freeze stops the node as SIGSTOP does.
func (m *machine) freeze() (thaw func()) {
	set := func(s goruntime.State) {
		m.locked(func() {
			if p := m.process.Load(); p != nil {
				p.owner.Set(s)
			}
		})
	}
	m.freezes.Add(1)
	m.frozenAt.CompareAndSwap(nil, new(time.Now()))
	set(goruntime.Frozen)
	return func() {
		if m.freezes.Add(-1) == 0 {
			m.frozenAt.Store(nil)
			set(goruntime.Running)
		}
	}
}

// wipe leaves the machine with an empty disk, and with the cluster's present secret.
func (m *machine) wipe() {
	up := m.down(false)
	defer up()
	secret := m.w.presentSecret()
	m.locked(func() {
		m.replaceDiskLocked(simdisk.NewMem())
		m.id, m.voters, m.settings.secret = "", nil, secret
	})
}
