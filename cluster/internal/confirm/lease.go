package confirm

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/raftcask/raftcask/cluster/internal/clock"
)

// With read leases, the leader need not ask the voters before each linearizable read. Rounds.Leased
// checks the lease.
//
// When the leader asks the voters, it also asks each of them for a promise: for a limited time
// (leaseShare), the voter neither votes for another node nor becomes a candidate itself. If a
// majority has promised, nobody else can win an election until the first promise ends. Until then
// only this leader can acknowledge writes, so what it has applied is the latest state.
//
// The leader's lease begins when it asks, and is a tenth shorter than the promises. It must end
// before they do. So the clocks of two machines must run at the same rate within a tenth, and the
// leader's clock must not stand still. On Linux, that clock includes the time for which the machine
// was suspended. But all clocks of a virtual machine may stand still while it is suspended or
// moved. Then the leader may answer with old data, and nothing notices.
//
// The leader reads the value first, and then checks its lease. In the other order, the lease could
// end in between.
//
// These are the cases in which a majority could change, or a promise could be broken:
//
//   - The voters change. The leader ends its lease first, and gets the next one from a majority of
//     the old or of the new voters. raft changes one voter at a time, so each majority of the old
//     voters has a voter in common with each majority of the new ones.
//   - The leader transfers its leadership. First it ends its lease, and releases the voters from
//     their promises. It asks for no further promises in this term.
//   - A voter is asked for a promise and for a vote at the same moment. To vote, it first moves to
//     the new term, and then checks for promises (saferaft.Transport). To promise, it first records
//     the promise, and then reads its term for the answer. So either it withholds the vote, or the
//     leader learns of the new term.
//   - A voter restarts, and has forgotten its promises. So for as long as a promise can last, it
//     votes for nobody and does not become a candidate.
//   - A voter's machine was suspended. When the voter notices that, its clock jumps ahead, and a
//     promise that it gave shortly before would end too early. So the voter checks for a suspension
//     before it gives a promise.
//   - An only voter elects itself, without a message that the transport could check. But it is the
//     leader already, because a node without a vote never becomes a candidate (saferaft).
//   - A voter runs without read leases. It promises nothing, and its answer gives no lease.

// leaseShare is the length of a promise, as a share of the time after which a follower doubts its
// leader. It is less than 1, so that no election has to wait for a promise to a dead leader.
const leaseShare = 0.8

// lease is what the leader knows of the voters' promises.
type lease struct {
	length  time.Duration        // how long a promise lasts; 0: there are no leases
	now     func() time.Duration // steady clock
	stalled func() error         // returns an error while this node's disk hangs: then the voters must be free to elect another leader

	mu    sync.Mutex
	term  uint64
	until time.Duration
	ended uint64 // how often the lease was ended
	over  uint64 // the term in which there is no further lease
}

// leaseRequest is an attempt to get promises.
type leaseRequest struct {
	since time.Duration
	ended uint64
}

func (l *lease) begin() leaseRequest {
	l.mu.Lock()
	defer l.mu.Unlock()
	return leaseRequest{l.now(), l.ended}
}

// extend records that a majority has given its promise.
func (l *lease) extend(term uint64, r leaseRequest) {
	l.mu.Lock()
	defer l.mu.Unlock()
	until := r.since + l.length*9/10
	if l.length > 0 && r.ended == l.ended && l.over != term && until > l.until { // a later round may have ended first
		l.term, l.until = term, until
	}
}

// possible reports whether promises in this term can give a lease. If not, the leader must not ask
// for any, because they would only keep the voters from electing the next leader.
func (l *lease) possible(term uint64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.length > 0 && l.over != term && l.stalled() == nil
}

// left returns how long the lease in this term still lasts.
func (l *lease) left(term uint64) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.term != term {
		return 0
	}
	return l.until - l.now()
}

// end ends the lease. Promises that are on their way do not count any more.
func (l *lease) end() { l.endFor(0) }

// endFor ends the lease for the rest of the term.
func (l *lease) endFor(term uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ended++
	l.until = 0
	l.over = max(l.over, term)
}

// Voter answers the rounds of leaders, and keeps this node's promises to them.
type Voter struct {
	group  uint32
	leases bool
	clock  *clock.Steady

	mu       sync.Mutex
	term     uint64 // the term of the leader that got the promise
	until    time.Duration
	released uint64 // the term whose leader wants no further promise
}

// NewVoter returns a Voter. It keeps the promises that an earlier process may have given. Without
// leases it promises nothing.
func NewVoter(group uint32, leases bool, heartbeat time.Duration, steady *clock.Steady) *Voter {
	v := &Voter{group: group, leases: leases, clock: steady}
	if leases {
		v.until = steady.Now() + heartbeat
	}
	return v
}

// Answer handles a leader's message, and answers with this node's term. The argument current is
// raft's term when the message arrived. The function stored returns the term on disk.
func (v *Voter) Answer(req []byte, current uint64, stored func() uint64) ([]byte, error) {
	r, err := decodeConfirm(req)
	if err != nil {
		return nil, err
	}
	if r.group != v.group {
		return nil, fmt.Errorf("no group %d here", r.group)
	}
	switch {
	case r.withLease && !v.leases:
		return nil, errors.New("this node gives no promises")
	case !r.withLease || current > r.term:
	case r.lease <= 0:
		v.release(r.term)
	default: // also if this node's term is lower, because raft may learn the leader's term before this node answers
		v.clock.Look() // the machine may have been suspended
		v.give(r.term, v.clock.Now()+r.lease)
	}
	// Read the term last, so that the leader learns of a vote that this node has just given to
	// another one. Read it from disk, because raft may have been restarted meanwhile.
	return encodeConfirmAnswer(confirmAnswer{round: r.id, term: stored()}), nil
}

func (v *Voter) give(term uint64, until time.Duration) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if term == v.released { // the leader has released this node already, and gets no lease from this promise
		return
	}
	v.term, v.until = max(v.term, term), max(v.until, until)
}

// release ends the promise to the leader of a term, at that leader's request. It also ends older
// promises, including those of an earlier process: this leader was elected only after the leases of
// earlier leaders had ended.
func (v *Voter) release(term uint64) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.released = term
	if v.term <= term {
		v.until = 0
	}
}

// Promised reports whether a promise forbids this node to vote and to become a candidate.
func (v *Voter) Promised() bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.clock.Now() < v.until
}

// Leased reports whether this node leads and has a lease. If the lease ends soon, Leased also
// starts a round that renews it.
func (r *Rounds) Leased() bool {
	term, ok := r.opts.Leading()
	if !ok {
		return false
	}
	left := r.lease.left(term)
	if left < r.lease.length/2 {
		r.reads.Ask()
	}
	return left > 0
}

// ReleaseVoters ends the lease for a term, and the promises of the voters to the leader of that
// term. If another leader has replaced this node meanwhile, promises to that leader stay.
func (r *Rounds) ReleaseVoters(ctx context.Context, term uint64) {
	r.lease.endFor(term)
	if r.lease.length == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, r.lease.length) // after this time, the promises end by themselves
	defer cancel()
	others, _ := r.opts.Voters()
	var asks sync.WaitGroup
	for _, id := range others {
		asks.Go(func() {
			_, _ = r.opts.Call(ctx, id, encodeLease(r.opts.Group, 0, term, 0)) // without an answer the promise ends by itself
		})
	}
	asks.Wait()
}

// EndLease ends the lease because the voters change.
func (r *Rounds) EndLease() { r.lease.end() }
