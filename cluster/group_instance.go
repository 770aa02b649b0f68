package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"golang.org/x/sync/semaphore"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/cluster/internal/confirm"
	"github.com/raftcask/raftcask/cluster/internal/saferaft"
	"github.com/raftcask/raftcask/cluster/internal/votes"
	"github.com/raftcask/raftcask/cluster/propose"
	"github.com/raftcask/raftcask/fsm"
)

// maxQueueBytes limits the writes that wait for the proposer.
const maxQueueBytes = 64 * mib

// raftInstance is one run of a raft.Raft on the group's store. When raft is restarted while the
// process keeps running, the group gets a new instance. Everything that depends on raft's memory
// belongs to the instance.
type raftInstance struct {
	group     *Group
	raft      *raft.Raft
	snapshots *fsm.SnapshotStore
	transport *saferaft.Transport
	proposer  *propose.Proposer
	rounds    *confirm.Rounds
	failover  failover
	callers   callers
	tally     tally
	day       timeOfDay

	unanswered candidateWaits // of the candidates that did not answer this node

	readyTerm atomic.Uint64 // the term in which this node leads and has applied everything older; 0 if there is none
	serving   atomic.Bool   // the field raft is set
	halted    atomic.Bool   // nothing more is applied, because a skip entry is committed (heal_skip.go)
	stuck     atomic.Pointer[error]
	fullness  atomic.Int32 // an engine.Fullness: the disks of a majority are at most this full (room_disks.go)
	disks     disks

	changing     *semaphore.Weighted // held until raft has answered a change of the configuration
	transferring *semaphore.Weighted // held during a transfer of the leadership

	shutDown chan struct{} // closed when raft has been told to shut down

	ctx    context.Context // ends when the instance is stopped
	cancel context.CancelFunc
	worker sync.WaitGroup // the leadership monitor, the watches, the failover, and the removal of expired keys
}

// Settings of raft that are not in Timing.
const (
	// commitTimeout is the shortest time after which raft sends an idle follower its commit index.
	// It chooses a random time up to twice as long. The transport tells of new commits sooner.
	commitTimeout = 100 * time.Millisecond
	// notifyBuffer is large because raft's main thread blocks when the channel is full.
	notifyBuffer = 16
	// shutdownGrace is how long to wait for raft's answers at shutdown.
	shutdownGrace = 500 * time.Millisecond
)

// newInstance starts raft, and all that depends on it. Only the supervisor calls it.
func (g *Group) newInstance() (*raftInstance, error) {
	if err := resumeBootstrap(g.store, g.stable, g.log); err != nil {
		return nil, fmt.Errorf("start raft: %w", err)
	}
	if err := g.finishSkip(); err != nil {
		return nil, err
	}
	s := &raftInstance{
		group: g, disks: disks{asking: map[string]bool{}, last: map[string]reply[stateAnswer]{}},
		changing: semaphore.NewWeighted(1), transferring: semaphore.NewWeighted(1), shutDown: make(chan struct{}),
		day: timeOfDay{storing: semaphore.NewWeighted(1)},
	}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	log := saferaft.NewLogger(g.log, "raft")
	machine := fsm.New(g.store, g.log)
	machine.OnFatal, machine.OnClusterID = g.fatal, g.checkCluster
	machine.OnCommit = func(logs []*raft.Log) {
		if now := g.instance(); now != nil {
			now.proposer.NoteCommitted(logs)
			now.transport.NoteCommitted(logs[len(logs)-1].Index)
		}
	}
	machine.OnApplied = g.feed.Notify
	machine.OnAdopt = func() { g.counters.Adopted.Add(1) }
	g.logs.OnCut = s.awaitRestart
	s.snapshots = fsm.NewSnapshotStore(g.logs.LogStore)
	if err := s.snapshots.SpareReplay(saferaft.MaxAppendEntries); err != nil {
		g.log.Info("no snapshot before the start: taking one has failed, so the start reads more of the log", "error", err)
	}
	notify := make(chan bool, notifyBuffer)
	s.transport = saferaft.NewTransport(saferaft.NewStream(g.cfg.StreamLayer(), g.nodeID, g.addrs), g.addrs, g.watch, g.timeouts, log, &g.counters.Sent, replicas{g}, g.logs)
	s.transport.CountVote, s.transport.GiveVote, s.transport.DamagedSnapshot = s.countVote, g.watermarks.mayVoteFor, g.damage.suspectSnapshot
	s.transport.SendSnapshot, s.transport.LeaderChanges = s.sendSnapshot, &g.LeaderChanges
	s.transport.TrafficBytes = g.cfg.TrafficBytes
	var r *raft.Raft
	err := saferaft.WithoutPanic(func() (err error) { // raft panics if it cannot read a log entry
		r, err = raft.NewRaft(raftConfig(g.nodeID, g.cfg.Timing.Heartbeat, notify, saferaft.NewLeaseLogger(log, g.timeouts)), &haltingFSM{FSM: machine, instance: s}, raftLog{g.logs, s}, raftVotes{g.stable, s}, raftSnapshots{s.snapshots, s}, s.transport)
		return err
	})
	if err != nil {
		s.cancel()
		_ = s.transport.Close() // the error of NewRaft is the one to report
		return nil, fmt.Errorf("start raft: %w", err)
	}
	s.raft = r
	s.serving.Store(true)
	s.transport.Serve(r, raft.ServerID(g.nodeID), s.awaitRestart)
	s.proposer = propose.New(r, awakeStore{g.watched, s}, g.proposerOptions())
	s.rounds = confirm.New(confirm.Options{
		Group: g.id, Leading: s.leading, Voters: s.voters, Call: g.callConfirm, Heartbeat: g.cfg.Timing.Heartbeat,
		Leases: g.cfg.ReadLease, Clock: g.steady, Stalled: g.watch.Stalled, Stats: &g.counters.Stats, Gap: g.pace.readGap,
	})
	stored := s.proposer.NoteStored
	g.logs.OnStored.Store(&stored)
	s.proposer.Start()
	s.worker.Go(func() { s.monitor(notify) })
	s.worker.Go(func() { s.proposer.SweepExpired(s.ctx, g.cfg.Timing.Sweep) })
	s.worker.Go(func() { s.proposer.CollectTrash(s.ctx, g.cfg.Timing.Sweep) })
	s.failover.instance = s
	s.worker.Go(func() { s.transport.WatchSilence(s.ctx, r, g.log, s.failover.possible) })
	s.worker.Go(func() { s.transport.WatchCrash(s.ctx, r, s.failover.possible) })
	s.worker.Go(s.failover.run)
	s.worker.Go(s.watchDisks)
	s.worker.Go(s.watchProgress)
	s.worker.Go(s.watchProposer)
	return s, nil
}

// resumeBootstrap lets raft bootstrap again if a crash or a full disk interrupted the bootstrap:
// raft had stored its first term, but no entry. raft refuses to bootstrap when it has a term, so
// resumeBootstrap sets the term back to 0. This is safe, because nobody votes in term 1.
func resumeBootstrap(store *engine.Store, stable *votes.Store, log *slog.Logger) error {
	if applied, _ := store.Applied(); applied > 0 || store.LastIndex() > 0 || stable.Term() != 1 {
		return nil
	}
	log.Info("resuming a bootstrap that was interrupted")
	return stable.SetTerm(0)
}

func (g *Group) proposerOptions() propose.Options {
	return propose.Options{
		Timeout: g.cfg.Timing.Write, EntryBytes: g.cfg.Limits.EntryBytes, InFlight: 2, Gap: g.Gap, QueueBytes: maxQueueBytes,
		MaxValueBytes: g.cfg.Engine.MaxValueBytes, Doubt: g.clock.Doubt, Fate: g.fate, Counters: &g.counters.Counters, Logger: g.cfg.Logger,
		Compute: g.cfg.Host.Compute, Slack: g.Slack, UsualCommit: g.usualCommit, SlowCommit: g.slowCommit, Memory: g.memory,
		Entry: feedLog{g}.Entry, BelowFloor: g.belowFloor,
	}
}

func raftConfig(id string, heartbeat time.Duration, notify chan<- bool, log hclog.Logger) *raft.Config {
	c := raft.DefaultConfig()
	c.LocalID = raft.ServerID(id)
	c.HeartbeatTimeout, c.ElectionTimeout = heartbeat, heartbeat
	c.LeaderLeaseTimeout = heartbeat
	c.CommitTimeout = max(min(commitTimeout, heartbeat/5), time.Millisecond) // see saferaft.Transport.OutOfTouch
	c.MaxAppendEntries = saferaft.MaxAppendEntries
	c.ShutdownOnRemove = false
	c.NotifyCh = notify
	c.Logger = log
	c.NoLegacyTelemetry = true
	// The engine keeps its data on disk, so there is nothing to restore.
	c.NoSnapshotRestoreOnStart = true
	// Snapshots are taken without raft (group_snapshots.go).
	c.SnapshotThreshold = math.MaxUint64
	c.SnapshotInterval = time.Hour
	return c
}

// stop ends the instance. Every waiting caller gets an answer.
func (s *raftInstance) stop() {
	s.stopRaft()
	s.proposer.Shutdown(shutdownGrace)
}

// makeWay is stop for an instance that gets a successor. Writes in flight go on waiting for their
// outcome.
func (s *raftInstance) makeWay() {
	s.stopRaft()
	s.group.workers.Go(func() {
		s.proposer.AwaitFates(s.group.ctx)
		s.proposer.Shutdown(shutdownGrace)
	})
}

func (s *raftInstance) stopRaft() {
	s.cancel()
	s.readyTerm.Store(0)
	s.group.logs.OnStored.Store(nil)
	s.proposer.Close()
	// Close the transport first. Once raft is told to shut down, it no longer waits for a snapshot
	// that is being adopted, but may still take requests. The snapshot would replace the entries
	// that raft acknowledges then. Closing also ends raft's own requests, for which raft waits.
	_ = s.transport.Close() // never fails
	done := s.raft.Shutdown()
	close(s.shutDown)
	_ = done.Error() // never fails: it only waits
	s.snapshots.Close()
	s.rounds.Stop()
	s.worker.Wait()
}

// leading returns the term in which this node leads and is ready to serve. ok is false if there is
// none. leading must read the term before the state; otherwise the state could belong to an older
// term.
func (s *raftInstance) leading() (term uint64, ok bool) {
	term = s.readyTerm.Load()
	if term == 0 || s.raft.CurrentTerm() != term || s.raft.State() != raft.Leader {
		return 0, false
	}
	return term, true
}

// voters returns the ids of the other voters, and whether this node is a voter.
func (s *raftInstance) voters() (others []string, self bool) {
	return votersOf(s.servers(), s.group.nodeID)
}

// votersOf returns the voters of a configuration except self, and whether self is a voter.
func votersOf(servers []raft.Server, self string) (others []string, isVoter bool) {
	for _, s := range servers {
		if s.Suffrage != raft.Voter {
			continue
		}
		if string(s.ID) == self {
			isVoter = true
			continue
		}
		others = append(others, string(s.ID))
	}
	return others, isVoter
}

// servers returns the latest configuration, committed or not.
func (s *raftInstance) servers() []raft.Server {
	return s.raft.GetConfiguration().Configuration().Servers // never fails
}

// setStuck records why raft must be restarted. The watchdog restarts it.
func (s *raftInstance) setStuck(err error) {
	s.stuck.CompareAndSwap(nil, &err)
}

// errorOf waits for a future and returns its error. It gives up when ctx ends, because raft leaves
// some futures without an answer when it shuts down.
func errorOf(ctx context.Context, f raft.Future) error {
	answer := make(chan error, 1)
	go func() { answer <- f.Error() }() // this goroutine stays if raft never answers
	select {
	case err := <-answer:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

var errRestart = errors.New("raft must be restarted")

// awaitRestart lets the watchdog restart raft. Until then it blocks raft's main goroutine, which
// has wrong assumptions about the log (fsm.LogStore.OnCut, hashicorp/raft#697) or must not be a
// candidate (saferaft.Transport.Serve).
func (s *raftInstance) awaitRestart(reason error) {
	s.setStuck(reason)
	<-s.shutDown
}
