package cluster

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/bitcask"
	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/cluster/internal/clock"
	"github.com/raftcask/raftcask/cluster/internal/clustertest"
	"github.com/raftcask/raftcask/cluster/internal/gossip"
	"github.com/raftcask/raftcask/cluster/votes"
	"github.com/raftcask/raftcask/fsm"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// machine is a computer with a disk and a clock. At most one process runs on it.
type machine struct {
	sim       *simulation
	name, dir string
	voters    int

	turn     chan struct{}           // full while a process starts or ends
	process  atomic.Pointer[process] // nil while none runs
	disk     *simdisk.Mem            // guarded by turn
	founders int                     // guarded by turn
	lost     atomic.Int64            // number of lost disks; each new disk gets a new node
	ahead    atomic.Int64            // how far the wall clock is ahead, ns

	noSpace   atomic.Int64  // how many of a thousand operations that need space fail
	failSync  atomic.Bool   // the next sync fails
	dieVoting atomic.Bool   // power is cut after the next write to raft.db
	loseAfter atomic.Uint64 // after this many received snapshots, the node's messages are lost for a moment
	lostUntil atomic.Int64  // when this moment ends, ns
	sick      atomic.Int64  // number of disk faults; while there are any, a process may refuse to start, or stop by itself
}

func newMachine(s *simulation, name, dir string, voters int) *machine {
	m := &machine{sim: s, name: name, dir: filepath.Join(dir, name), voters: voters, turn: make(chan struct{}, 1), disk: simdisk.NewMem()}
	m.ahead.Store(int64(s.dice.upTo(600 * time.Millisecond)))
	return m
}

// id returns the id of the node on the current disk.
func (m *machine) id() string { return m.idOn(m.lost.Load()) }

func (m *machine) idOn(disk int64) string { return fmt.Sprintf("%s~%d", m.name, disk) }

// process is one run of a node, from its start to its end.
type process struct {
	*machine
	node   *Node
	dead   atomic.Bool // the process was killed: what it still does has no effect
	failed atomic.Bool // a sync has failed, so the node has to stop at its next write at the latest
	conns  chan net.Conn
	looked uint64 // last entry that checkLog has seen; owned by keepMembership
}

// start starts a process if none runs. On a sick disk it may take several attempts.
func (m *machine) start() {
	m.turn <- struct{}{}
	defer func() { <-m.turn }()
	for m.process.Load() == nil {
		p := &process{machine: m, conns: make(chan net.Conn)}
		err := p.open()
		if err == nil {
			m.process.Store(p)
			if p.dead.Load() {
				go m.end(false)
			}
			return
		}
		if m.sick.Load() == 0 && !p.failed.Load() && !errors.Is(err, syscall.ENOSPC) {
			m.sim.violated("%s does not start: %v", m.name, err)
			return
		}
		time.Sleep(time.Second)
	}
}

func (p *process) open() (err error) {
	s := p.sim
	cfg := Config{
		NodeID: p.id(), Dir: p.dir, BootstrapExpect: p.founders, Voters: p.voters, Version: "test",
		PeerAddr: "sim:1", GossipBind: "sim:1", RespAddr: "sim:2", Peers: p, StreamLayer: p.listen, Logger: s.log, OnFatal: p.stop,
	}
	cfg.Engine = bitcask.Options{
		FS: simdisk.NewFaulty(p.disk, p.diskFault), SegmentBytes: 64 << 10, Scrub: bitcask.ScrubPolicy{Disabled: true}, Logger: clustertest.Quiet(),
		Now: func() time.Time { return time.Now().Add(time.Duration(p.ahead.Load())) },
	}
	cfg.Engine.Merge.BytesPerSecond = 1 << 45 // a slower merge would pause while it holds locks, which stops the simulation's clock
	cfg.ReadLease = s.leases
	cfg.MaxLevel = keyspace.KnownLevel
	cfg.Limits.EntryBytes = 2000
	cfg.Limits.SnapshotBytes = int64(16<<10 + s.dice.n(100<<10))
	cfg.Limits.TrailingBytes = cfg.Limits.SnapshotBytes / int64(2+s.dice.n(20))
	cfg.Timing.Stable, cfg.Timing.Replace = 500*time.Millisecond, 5*time.Second
	if p.node, err = openNode(cfg); err != nil {
		return err
	}
	p.node.group.stable.Wrap(func(db votes.KeyValues) votes.KeyValues { return ballots{db, p} })
	pause := 5 * time.Millisecond << s.dice.n(8)
	// Syncs of the log are slowed down, so that the followers are often faster than the leader, and
	// power is often cut before a sync.
	p.node.group.logs.SlowDown(func() { time.Sleep(s.dice.upTo(pause)) })
	p.node.workers.Go(p.keepMembership)
	return nil
}

// keepMembership does what Node.membershipLoop does, without gossip.
func (p *process) keepMembership() {
	joined := false
	every(p.node.ctx, 200*time.Millisecond, func() {
		for _, m := range p.sim.machines {
			if other := m.process.Load(); other != nil {
				p.node.addrs.See(other.node.describeSelf(), true)
			} else {
				p.node.addrs.See(gossip.Member{ID: m.id()}, false)
			}
			for disk := range m.lost.Load() {
				p.node.addrs.See(gossip.Member{ID: m.idOn(disk)}, false)
			}
		}
		if joined = joined || p.node.found(); joined {
			p.node.noteJoined()
			p.node.members.reconcile(p.node.ctx)
			p.node.levels.raise(p.node.ctx)
			p.removeLost()
			p.exchangeVoters()
			p.node.settleDivergence(p.node.ctx)
			p.node.stopIfDamaged(p.node.ctx)
		}
		p.checkLog()
	})
}

// checkLog looks for a gap in the log, or between the snapshot and the log. The clients might not
// notice a missing entry, because later writes may replace all that it changed. checkLog also looks
// for entries of a term that the node has not reached: the node could lead in that term, beside
// another one.
func (p *process) checkLog() {
	store, instance := p.node.group.store, p.node.group.instance()
	first, last := store.FirstIndex(), store.LastIndex()
	if index, term := store.Applied(); term > p.node.group.stable.Term() {
		p.sim.violated("%s has entry %d of term %d, and is in an earlier term", p.name, index, term)
	}
	if first == 0 || instance == nil {
		return
	}
	saved, err := instance.snapshots.List()
	if err != nil {
		return // the store is closed
	}
	end := uint64(0)
	if len(saved) > 0 {
		end = saved[0].Index
	}
	if first > end+1 {
		p.sim.violated("the log of %s begins at entry %d, and its snapshot ends at %d", p.name, first, end)
	}
	for i := max(first, min(p.looked, last)); i <= last; i++ {
		_, err := store.Entry(i)
		if err != nil && i >= store.FirstIndex() && i <= store.LastIndex() && !p.dead.Load() {
			p.sim.violated("the log of %s from %d to %d: entry %d: %v", p.name, first, last, i, err)
		}
	}
	p.looked = last
}

// unheard reports whether the node's messages are lost at the moment.
func (p *process) unheard() bool {
	after := p.loseAfter.Load()
	if after > 0 && p.process.Load() == p && p.node.group.counters.Adopted.Load() >= after && p.loseAfter.CompareAndSwap(after, 0) {
		p.sim.tally.count("answers lost after a snapshot", 1)
		p.lostUntil.Store(time.Now().Add(p.sim.network.dice.upTo(time.Second)).UnixNano())
	}
	return time.Now().UnixNano() < p.lostUntil.Load()
}

// stop is the node's Config.OnFatal.
func (p *process) stop(err error) {
	if p.dead.Swap(true) {
		return
	}
	if p.sick.Load() == 0 && !p.failed.Load() {
		p.sim.violated("%s stops: %v", p.name, err)
	}
	p.sim.tally.count("nodes that stopped by themselves", 1)
	go func() {
		p.end(false)
		time.Sleep(time.Second)
		p.start()
	}()
}

// end kills the process, or cuts the machine's power, and returns when another process may start.
func (m *machine) end(power bool) bool {
	m.turn <- struct{}{}
	defer func() { <-m.turn }()
	return m.endNow(power)
}

// endNow does the same as end. The caller must hold m.turn.
func (m *machine) endNow(power bool) bool {
	p := m.process.Swap(nil)
	if p == nil {
		return false
	}
	p.dead.Store(true)
	// The dying process may still write its identity, which is in a real file. So the file is put
	// back when the process has ended.
	file := filepath.Join(p.dir, datadir.IdentityFile)
	identity, err := os.ReadFile(file)
	if err != nil {
		m.sim.violated("read the identity of %s: %v", m.name, err)
	}
	defer func() {
		if err := os.WriteFile(file, identity, 0o644); err != nil {
			m.sim.violated("put the identity of %s back: %v", m.name, err)
		}
	}()
	if power {
		m.disk = m.disk.CrashClone(rand.New(rand.NewPCG(uint64(m.sim.dice.n(1<<30)), 0)))
		_ = os.Remove(filepath.Join(datadir.Group(p.dir), clock.File)) // as after a reboot
	} else {
		m.disk = m.disk.KillClone()
	}
	n := p.node
	n.cancel()
	n.workers.Wait()
	m.sim.tally.count("snapshots received", int64(n.group.counters.Adopted.Load()))
	// The watchdog must end first: it may hold the lock that close needs, and waiting for a mutex
	// stops the simulation's clock.
	n.group.cancel()
	n.group.workers.Wait()
	_ = n.group.close(context.Background(), false) // it writes to a disk that nobody will see
	return true
}

// loseDisk leaves the machine with an empty disk, and returns the id of the node that it had.
func (m *machine) loseDisk() (gone string) {
	m.turn <- struct{}{}
	defer func() { <-m.turn }()
	m.endNow(true)
	if err := os.RemoveAll(m.dir); err != nil {
		m.sim.violated("empty the directory of %s: %v", m.name, err)
	}
	m.disk, m.founders = simdisk.NewMem(), 0
	return m.idOn(m.lost.Add(1) - 1)
}

// removeLost removes the node of a lost disk, as operators do, if p leads. Only keepMembership may
// call it. Another goroutine would wait for a mutex, which stops the simulation's clock.
func (p *process) removeLost() {
	gone := p.sim.gone.Load()
	if gone == nil {
		return
	}
	_, err := p.node.members.administer(p.node.ctx, AdminRequest{Op: AdminRemove, Node: *gone, Exact: true})
	if err == nil || errors.Is(err, errNotMember) {
		p.sim.gone.Store(nil)
	}
}

// exchangeVoters gives a standby a vote, and takes one from a voter, if p leads and the simulation
// wants it. As for removeLost, only keepMembership may call it. While a disk is lost, the cluster
// may need every other voter.
func (p *process) exchangeVoters() {
	n, s := p.node, p.node.group.instance()
	if s == nil {
		return
	}
	if _, leads := s.leading(); !leads || !p.sim.exchange.CompareAndSwap(true, false) || !try(p.sim.mayLose) {
		return
	}
	defer func() { <-p.sim.mayLose }()
	servers := s.servers()
	first := p.sim.dice.n(len(servers))
	servers = slices.Concat(servers[first:], servers[:first])
	get := slices.IndexFunc(servers, func(m raft.Server) bool { return m.Suffrage != raft.Voter })
	lose := slices.IndexFunc(servers, func(m raft.Server) bool { return m.Suffrage == raft.Voter && string(m.ID) != p.id() })
	if get >= 0 && n.members.promote(n.ctx, s, string(servers[get].ID)) != nil || lose < 0 {
		return
	}
	if s.change(n.ctx, func() raft.IndexFuture { return s.raft.DemoteVoter(servers[lose].ID, 0, changeTimeout) }) == nil {
		p.sim.tally.count("voters exchanged", 1)
	}
}

// checkDisks checks that a majority of the voters would still have what p has applied if all
// machines lost power at this moment.
func (s *simulation) checkDisks(p *process) {
	g := p.node.group
	current := g.instance()
	if current == nil || len(s.mayLose) > 0 {
		return
	}
	index, term := g.store.Applied()
	others, self := current.voters()
	var entry raft.Log
	for i := index; i <= g.store.LastIndex(); i++ {
		if g.logs.GetLog(i, &entry) == nil && entry.Type == raft.LogConfiguration {
			return // the voters are changing, so others may have committed the entry
		}
	}
	voters, have := len(others), 0
	if self {
		others, voters = append(others, p.id()), voters+1
	}
	for _, m := range s.machines {
		if !slices.Contains(others, m.id()) {
			continue
		}
		kept, known := m.wouldKeep(index, term)
		if !known {
			return
		}
		if kept {
			have++
		}
	}
	s.tally.count("looks at the disks", 1)
	if have <= voters/2 {
		s.violated("%s has acknowledged entry %d, which %d of %d voters would have after a power cut", p.name, index, have, voters)
	}
}

// wouldKeep tells whether an entry would survive if power were cut now. While a process starts or
// ends, known is false.
func (m *machine) wouldKeep(index, term uint64) (kept, known bool) {
	if !try(m.turn) {
		return false, false
	}
	defer func() { <-m.turn }()
	after := m.disk.CrashClone(rand.New(rand.NewPCG(uint64(m.sim.clients.dice.n(1<<30)), 0)))
	store, err := bitcask.Open(filepath.Join(datadir.Group(m.dir), "cask"), &bitcask.Options{
		FS: after, Replicated: true, Merge: bitcask.MergePolicy{Disabled: true}, Scrub: bitcask.ScrubPolicy{Disabled: true}, Logger: clustertest.Quiet(),
	})
	if err != nil {
		return false, false
	}
	kept = fsm.NewLogStore(store).Holds(index, term)
	return kept, store.Close() == nil
}

// diskFault is the hook of the engine's disk.
func (p *process) diskFault(op simdisk.Op) *simdisk.Fault {
	switch op.Kind {
	case simdisk.OpSync:
		if p.failSync.Swap(false) {
			p.failed.Store(true)
			p.sim.tally.count("failed sync", 1)
			return &simdisk.Fault{Err: syscall.EIO}
		}
	case simdisk.OpCreate, simdisk.OpPreallocate, simdisk.OpWrite:
		if p.sim.dice.n(1000) < int(p.noSpace.Load()) {
			p.sim.tally.count("no space", 1)
			fault := &simdisk.Fault{Err: syscall.ENOSPC}
			if op.Kind == simdisk.OpWrite {
				fault.PartialBytes = p.sim.dice.n(op.Len + 1)
			}
			return fault
		}
	}
	return nil
}

// ballots stores votes in raft.db until the process dies.
type ballots struct {
	votes.KeyValues
	p *process
}

func (b ballots) Set(key, value []byte) error {
	if b.p.dead.Load() {
		return nil // raft panics over an error
	}
	if err := b.KeyValues.Set(key, value); err != nil {
		return err
	}
	if term := binary.BigEndian.Uint64(value[12:]); term > 0 { // see the ballot's encoding
		b.p.sim.clients.decide(fmt.Sprintf("vote of %s in term %d", b.p.id(), term), string(value[20:]))
	}
	if b.p.dieVoting.Swap(false) {
		b.p.dead.Store(true)
		b.p.sim.tally.count("power cut while it votes", 1)
		go b.p.end(true)
	}
	return nil
}
