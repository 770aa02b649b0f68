package cluster

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/fsm"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// monitor follows raft's leadership until the instance stops. A new leader may serve only after its
// state machine has applied everything from earlier terms (I9). This is certain once the leader's
// own first entry is applied. The leader is ready only in the term of that entry, because it can
// lose the leadership and regain it in a later term.
func (s *raftInstance) monitor(notify <-chan bool) {
	cancel := func() {}
	var work sync.WaitGroup
	defer work.Wait()
	for {
		select {
		case <-s.ctx.Done():
			return
		case leads := <-notify:
			cancel()
			work.Wait()
			led := s.readyTerm.Load()
			s.lose()
			ctx, stop := context.WithCancel(s.ctx)
			cancel = stop
			if leads {
				work.Go(func() { s.establish(ctx) }) // raft blocks when nobody reads its notifications
			} else {
				work.Go(func() { s.failover.resign(ctx, led) })
			}
		}
	}
}

// lose makes this node stop evaluating writes and answering reads as the leader. It is also called
// when leadership is gained, to clear what an earlier leadership left.
func (s *raftInstance) lose() {
	if s.readyTerm.Swap(0) != 0 {
		s.group.log.Info("leadership ended: this node no longer leads, and passes commands on to the next leader")
	}
	s.proposer.SetTerm(0)
}

// establish makes this leader ready to serve.
func (s *raftInstance) establish(ctx context.Context) {
	term := s.raft.CurrentTerm()
	start := time.Now()
	err := s.first(ctx, term)
	if err == nil {
		err = s.learnTime(ctx)
	}
	if err == nil {
		err = s.meetOthers(ctx)
	}
	if err == nil {
		err = s.group.quarantine.takesPart() // an only voter needs nobody's vote
	}
	if err == nil {
		err = s.skipIfDue(ctx, term)
	}
	if err != nil {
		if ctx.Err() == nil {
			s.group.log.Info("leadership was not established: this node was elected, but could not begin to serve", "term", term, "error", err)
		}
		return
	}
	if s.raft.State() != raft.Leader || s.raft.CurrentTerm() != term {
		return // another notification is coming
	}
	logged := s.group.store.LoggedTime()
	s.proposer.SetTerm(term)
	s.beginAtFloor(ctx)
	s.readyTerm.Store(term)
	s.group.counters.Elected.Add(1)
	s.group.wake.Notify()
	s.group.log.Info("leading", "detail", "this node is the leader, and serves", "term", term, "took", time.Since(start).Round(time.Millisecond))
	s.worker.Go(func() { s.stampTerm(ctx, logged) })
}

// first(ctx, term) proposes the first entry of a new leader, and waits until the entry is applied.
// The entry names the cluster, so every replica can check that it replicates the right log
// (Group.checkCluster). When the entry is applied, everything before it is, too.
func (s *raftInstance) first(ctx context.Context, term uint64) error {
	return errorOf(ctx, s.raft.ApplyLog(fsm.ClusterEntry(term, s.group.clusterID()), 0))
}

// stuckLooks is how many times in a row watchProposer must find the proposer at the same place. It
// counts looks instead of time, so a pause of the whole process counts as one look.
const stuckLooks = 50

// watchProposer makes this node give up its leadership while the proposer is stuck in an operation.
// The node is not ready then, sends no heartbeats and asks for no votes, so the others elect a
// leader that can write. A transfer is not possible, because it waits for the stuck entry. If that
// entry is proposed after all, it has no effect in a later term. The only voter of a cluster keeps
// its term, and serves again as soon as the operation ends.
func (s *raftInstance) watchProposer() {
	g := s.group
	limit := g.cfg.Timing.StallLimit / 2
	defer g.monitor.setStuck(nil)
	var last uint64
	looks := 0
	for wait.Tick(s.ctx, max(limit/stuckLooks, time.Millisecond)) {
		steps, evaluating := s.proposer.Progress()
		if !evaluating || steps != last {
			if looks >= stuckLooks {
				g.monitor.setStuck(nil)
				g.log.Info("the evaluation of writes continues")
			}
			last, looks = steps, 0
			continue
		}
		looks++
		if looks == stuckLooks {
			g.monitor.setStuck(fmt.Errorf("the evaluation of a write has been stuck for more than %s", limit))
			g.log.Error("the evaluation of a write is stuck; this node does not lead until it ends; restart the node if this lasts", "for", limit)
		}
	}
}

// barrier returns nil when everything that was proposed before the call is applied.
func (s *raftInstance) barrier(ctx context.Context) error { return errorOf(ctx, s.raft.Barrier(0)) }

// transfer makes the named node the leader, or any other one if id is empty. If that fails, this
// node continues to lead. After ErrUnknown, the other node may yet take over.
//
// It does not use raft's own transfer. During such a transfer raft refuses all entries, perhaps for
// ever if the other node does not answer (hashicorp/raft#696). Instead, this node waits until the
// other one has the whole log, and then asks it to begin an election.
//
// Transfers take turns. Otherwise two nodes would begin an election in the same term.
func (s *raftInstance) transfer(ctx context.Context, id string) error {
	if err := s.transferring.Acquire(ctx, 1); err != nil {
		return fmt.Errorf("wait for another transfer: %w", err)
	}
	defer s.transferring.Release(1)
	term, ok := s.leading()
	if !ok {
		return ErrNotLeader
	}
	candidates, _ := s.voters()
	if id != "" {
		if !slices.Contains(candidates, id) {
			return fmt.Errorf("%w: node %q is not one of the other voters", ErrNotApplied, id)
		}
		candidates = []string{id}
	}
	s.group.tellCommitsToAll() // so that no candidate rests
	defer s.proposer.Resume()
	if err := s.proposer.Pause(ctx); err != nil { // so that no write ends with an unknown outcome
		return err
	}
	g := s.group
	search, stop := context.WithTimeout(ctx, g.cfg.Timing.Heartbeat+max(g.Slack(), 2*g.pace.farthest())) // not longer, because writes wait meanwhile
	defer stop()
	replaced := func() bool {
		now, leads := s.leading()
		return !leads || now != term
	}
	to, err := s.successor(search, candidates)
	if err != nil {
		return err
	}
	if replaced() { // another election would only cost the new leader its place
		return nil
	}
	s.rounds.ReleaseVoters(ctx, term) // waits for the farthest voter, so it is no part of takeOverTime
	ctx, cancel := context.WithTimeout(ctx, g.pace.takeOverTime(g.speeds(), to))
	defer cancel()
	answer := make(chan error, 1)
	go func() { // ends with the request
		header := raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(s.group.nodeID), Addr: []byte(s.group.nodeID)}
		answer <- s.transport.TimeoutNow(raft.ServerID(to), raft.ServerAddress(to), &raft.TimeoutNowRequest{RPCHeader: header}, &raft.TimeoutNowResponse{})
	}()
	for {
		changed := g.LeaderChanges.Next()
		if replaced() {
			return nil
		}
		select {
		case err := <-answer:
			if err != nil {
				return fmt.Errorf("%w: %s may still take over: %w", ErrUnknown, datadir.NameOf(to), err)
			}
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("%w: %s was told to take over, and has not done so yet: %w", ErrUnknown, datadir.NameOf(to), ctx.Err())
		}
	}
}

// transferLook is the longest pause before the other voters are asked again.
const transferLook = 10 * time.Millisecond

// successor returns the first of the candidates that has the whole log. It takes one that is still
// sorting its keys only if no other catches up before ctx ends.
func (s *raftInstance) successor(ctx context.Context, candidates []string) (string, error) {
	sorting := ""
	for pause := time.Millisecond; ; pause = min(2*pause, transferLook) {
		index, term := s.group.logEnd()
		others := len(candidates)
		for r := range askAll(ctx, s.group.send, candidates, holdsRequest{Index: index, Term: term}) {
			if r.err != nil || !r.answer.OK {
				continue
			}
			if !r.answer.Sorting {
				return r.id, nil
			}
			sorting = r.id
			others--
		}
		if others == 0 || !wait.For(ctx, pause) {
			break
		}
	}
	if sorting == "" {
		return "", fmt.Errorf("%w: no other voter has the whole log", ErrNotApplied)
	}
	return sorting, nil
}
