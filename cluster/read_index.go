package cluster

import (
	"context"
	"errors"
	"time"

	"github.com/raftcask/raftcask/cluster/internal/confirm"
	"github.com/raftcask/raftcask/cluster/propose"
)

// A follower or a read replica can answer a linearizable read itself. It asks the leader for a read
// index, once for all reads that wait, and reads its own store when it has applied that entry.
//
// Why this is safe. A store shows only committed entries, in order. So a read shows the state after
// some entry, and that entry was committed before the read ended. It remains to show that the read
// misses nothing that anybody had seen before it began.
//
//   - The request leaves after the read has begun (confirm.Coalescer). Requests may overlap, but
//     a read gets only the answer to its own.
//   - A follower that has applied more than the leader. Another node may have shown an entry that
//     the leader has committed and not applied yet. So the leader applies all that it has committed
//     before it names the index, as it does before its own reads (ConfirmLeader).
//   - A deposed leader. Its index counts only if each node of a majority was still in its term at
//     some moment after the read began. The follower finds that out (confirm.Quorum), or else
//     the leader does. So no later leader had been elected when the read began. If the leader is
//     deposed afterwards, the index is still that of a committed entry.
//   - Overdue writes. A client that was told UNKNOWN relies on its next read being final. So the
//     leader waits for the overdue writes in flight first (ConfirmLeader again).
//   - Expiry. The answer has the leader's time, and the read counts no earlier time. So it shows no
//     key that had expired when it began. But it must not report an expired key as missing either:
//     a later leader with a slower clock could show the key again. Such a read goes to the leader,
//     which deletes the key first (ReadTx.SawExpired). So a clock that is ahead costs only time.
//   - A snapshot under a read. The engine adopts only a later state, and switches to it at one
//     moment, as if it applied one large entry. The applied index follows the contents.
//   - Users that have changed. The read may show what was written after its user lost the right.
//     But then this node has applied that change too, and the dispatcher checks the read again.
//   - A leader of a release without feature levels. Its own reads do not wait for the commit index,
//     so they could miss what a follower has just shown. The caller must not use ReadHere below
//     level 1. From that level on, no such node can be a member.

const (
	// indexTimeout is the time for one request. A read may wait for two.
	indexTimeout = 300 * time.Millisecond
	// A node lags, and leaves a read to the leader, if it lacks more than lagEntries, or needs more
	// than lagTime and a round trip to apply them. Asking the leader is quicker then.
	lagEntries = 256
	lagTime    = 5 * time.Millisecond
	// When the leader has answered, the other voters get as much time again, and quorumTime. If
	// that is not enough, this node leaves the majority to the leader for quorumRest.
	quorumTime = 20 * time.Millisecond
	quorumRest = time.Second
	// promptTime is how long after a read has lacked an entry this node wants commits at once.
	promptTime = time.Second
	// maxAheadMillis is how far this node's time may be past the leader's answer. A clock that is
	// ahead makes TTL too short by that much.
	maxAheadMillis = 250
)

// readIndex is an answer of the leader.
type readIndex struct {
	index  uint64
	now    int64 // the cluster's time, in ms
	prompt bool  // the leader tells this node of commits at once
}

var errLags = errors.New("cluster: this node cannot answer reads itself now")

// ReadHere returns a transaction on this node's data whose reads are linearizable, unless its
// SawExpired returns true. The data must have reached the floor. After an error, the leader may
// still be able to answer.
func (n *Node) ReadHere(ctx context.Context) (*ReadTx, error) { return n.group.reads.here(ctx) }

func (r *reads) here(ctx context.Context) (*ReadTx, error) {
	g := r.group
	if g.damage.found() != nil || g.divergence.found() != nil || g.store.Adopting() {
		return nil, errLags
	}
	if !r.answers.Load() { // no read waits for a leader that has not answered the last request
		r.forReads.Ask()
		return nil, errLags
	}
	point, err := r.forReads.Wait(ctx)
	if err != nil {
		return nil, err
	}
	if applied := g.AppliedIndex(); applied < point.index {
		r.lagged.Store(int64(g.steady.Now()))
		ctx, cancel := context.WithTimeout(ctx, lagTime+r.tripToLeader())
		defer cancel()
		if !point.prompt || point.index-applied > lagEntries || g.awaitApplied(ctx, point.index) != nil {
			return nil, errLags
		}
	}
	tx := propose.NewReadTxFrom(g.watched, point.now)
	if tx.Now()-point.now > maxAheadMillis {
		return nil, errLags
	}
	return tx, nil
}

func (r *reads) tripToLeader() time.Duration {
	leader, _, _, _ := r.group.Leader()
	p, _ := r.group.peers.get(leader)
	return p.roundTrip
}

// askForReads asks the leader for everybody who waits in ReadHere.
func (r *reads) askForReads() (readIndex, error) {
	ctx, cancel := context.WithTimeout(r.group.ctx, indexTimeout+2*r.group.pace.farthest())
	defer cancel()
	// To hear of each commit at once costs the leader a message, so only a node whose reads would
	// wait for commits asks for that.
	prompt := r.group.steady.Now()-time.Duration(r.lagged.Load()) < promptTime
	a, err := r.askAndCheckQuorum(ctx, readIndexRequest{Waiting: prompt})
	r.answers.Store(err == nil)
	return readIndex{a.LastIndex, a.Now, prompt}, err
}

// askAndCheckQuorum asks for a read index, and saves the leader its round if it can. A leader with
// a lease runs none anyway.
func (r *reads) askAndCheckQuorum(ctx context.Context, req readIndexRequest) (readIndexAnswer, error) {
	g := r.group
	leader, _, _, _ := g.Leader()
	s, began := g.instance(), time.Now()
	if s == nil || leader == "" || leader == g.nodeID || g.cfg.ReadLease || g.steady.Now() < time.Duration(r.restUntil.Load()) {
		return r.ask(ctx, leader, req)
	}
	voters, _ := votersOf(s.servers(), "")
	claim := confirm.Claim{Term: g.stable.Term(), Voters: voters}
	search, stop := context.WithCancel(ctx)
	defer stop()
	found := make(chan error, 1)
	go func() { found <- r.quorum.Check(search, claim, g.nodeID, leader) }() // is awaited below
	req.Claim = &claim
	a, err := r.ask(ctx, leader, req)
	if err != nil || !a.Unconfirmed {
		stop()
	} else if len(found) == 0 {
		late := time.AfterFunc(time.Since(began)+quorumTime, stop)
		defer late.Stop()
	}
	if missed := <-found; err != nil || !a.Unconfirmed || missed == nil {
		return a, err
	}
	r.restUntil.Store(int64(g.steady.Now() + quorumRest))
	req.Claim = nil
	return r.ask(ctx, leader, req)
}
