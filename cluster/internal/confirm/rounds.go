// Package confirm lets a leader make sure that it still leads before it answers a linearizable
// read.
//
//	rounds := confirm.New(confirm.Options{…})
//	err := rounds.Confirm(ctx) // nil: this node led at some moment after the call
//
// The leader asks the voters for their term (rounds.go). With leases, they also promise to elect
// nobody else for a while, and the leader need not ask before each read (lease.go). Voter is the
// side that answers. For reads on a follower, that follower asks the voters (quorum.go).
package confirm

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raftcask/raftcask/cluster/internal/clock"
	"github.com/raftcask/raftcask/cluster/propose"
)

// Errors of reads. The caller can try such a read again.
var (
	ErrNotConfirmed = errors.New("cluster: leadership was not confirmed by a majority") // too few voters confirmed it in time
	ErrClosed       = errors.New("cluster: closed")                                     // the node or the group is closed
)

// Options of Rounds. All but Gap are needed.
type Options struct {
	Group uint32
	// Leading returns the term in which this node leads and is ready to serve; ok is false if it is
	// not ready, or does not lead.
	Leading func() (term uint64, ok bool)
	// Voters returns the ids of the other voters in the latest configuration. self reports whether
	// this node is a voter.
	Voters func() (others []string, self bool)
	// Call sends a message to a voter, and returns the result of its Voter.Answer.
	Call      func(ctx context.Context, node string, req []byte) ([]byte, error)
	Heartbeat time.Duration // a round fails if it takes more than twice this time
	Leases    bool
	Clock     *clock.Steady
	Stalled   func() error // returns an error while this node's disk hangs: then the voters must be free to elect another leader
	Stats     *Stats
	// Gap returns the time after which a round may follow one that has not ended, or 0 if none may.
	Gap func() time.Duration
}

// Stats counts reads, and the rounds that confirm them. Several Rounds may share one Stats.
type Stats struct{ Reads, Rounds, RoundsFailed atomic.Uint64 }

// Rounds confirms leadership for linearizable reads (Ongaro 2014, §6.4, with our own messages). A
// read is linearizable if this node still led at some moment after the read arrived, because a
// leader that serves has applied every acknowledged write.
//
// A round asks the other voters for their term. A voter stores a new term on disk before it votes
// in that term. So if a majority is still in our term, there was no newer leader when the round
// began. raft.VerifyLeader cannot be used: it counts answers to messages that were sent before the
// read, and answers from non-voters.
//
// A round serves the reads that arrived before its start. Between nodes that are far apart, rounds
// overlap. The argument is about one round, so it holds in whichever order they end. So does that
// for a lease, which counts from the start of the round that has got the promises.
type Rounds struct {
	opts  Options
	lease lease
	poll  poll

	reads  Coalescer[struct{}]
	ctx    context.Context
	cancel context.CancelFunc
	worker sync.WaitGroup
}

// New starts a goroutine. Stop ends it.
func New(opts Options) *Rounds {
	r := &Rounds{opts: opts, reads: NewCoalescer[struct{}](), lease: lease{now: opts.Clock.Now, stalled: opts.Stalled}}
	r.poll.group, r.poll.call = opts.Group, opts.Call
	if opts.Leases {
		r.lease.length = time.Duration(leaseShare * float64(opts.Heartbeat))
	}
	r.ctx, r.cancel = context.WithCancel(context.Background())
	r.worker.Go(func() { r.reads.Run(r.ctx, opts.Gap, func() (struct{}, error) { return struct{}{}, r.ask() }) })
	return r
}

// Stop fails the waiting reads, and waits for the goroutines.
func (r *Rounds) Stop() {
	r.cancel()
	r.worker.Wait()
	r.poll.asks.Wait()
}

// Confirm waits for a round that begins after this call has begun. It returns nil if that round
// confirms that this node leads.
func (r *Rounds) Confirm(ctx context.Context) error {
	r.opts.Stats.Reads.Add(1)
	if ctx.Err() == nil && r.reads.alone(func() bool { return r.askAlone(ctx) }) {
		return nil
	}
	_, err := r.reads.Wait(ctx)
	return err
}

// askAlone runs a round on the goroutine of a lone read, which saves four hand-offs. It gives up at
// the first delay or doubt, and leaves the read to an ordinary round. Only those get leases.
func (r *Rounds) askAlone(ctx context.Context) (confirmed bool) {
	term, ok := r.opts.Leading()
	if !ok || r.lease.possible(term) {
		return false
	}
	others, needed := r.majorityOf()
	if !r.poll.runAlone(ctx, others, needed, term) {
		return false
	}
	r.opts.Stats.Rounds.Add(1)
	now, ok := r.opts.Leading()
	return ok && now == term
}

// majorityOf returns the other voters, and how many of them must agree.
func (r *Rounds) majorityOf() (others []string, needed int) {
	others, self := r.opts.Voters()
	if self {
		return others, (len(others) + 1) / 2
	}
	return others, len(others)/2 + 1
}

// ask runs one round.
func (r *Rounds) ask() error {
	r.opts.Stats.Rounds.Add(1)
	term, ok := r.opts.Leading()
	if !ok {
		r.opts.Stats.RoundsFailed.Add(1)
		return propose.ErrNotLeader
	}
	err := r.majority(term)
	if err == nil {
		// A majority agreed, but this node may have seen a newer term meanwhile.
		if now, ok := r.opts.Leading(); !ok || now != term {
			err = fmt.Errorf("%w: the term changed during the confirmation", propose.ErrNotLeader)
		}
	}
	if err != nil {
		r.opts.Stats.RoundsFailed.Add(1)
	}
	return err
}

// majority returns when enough of the other voters have agreed. If each of these has also given its
// promise, the leader gets a lease.
func (r *Rounds) majority(term uint64) error {
	lease := r.lease.begin()
	others, needed := r.majorityOf()
	var promise time.Duration
	if r.lease.possible(term) {
		promise = r.lease.length
	}
	ctx, cancel := context.WithTimeout(r.ctx, 2*r.opts.Heartbeat)
	defer cancel()
	promised, err := r.poll.run(ctx, others, needed, term, promise)
	if promised {
		r.lease.extend(term, lease)
	}
	return err
}

// The messages of a round. Request: format, group, round, term, and in the second format the length
// of a promise in nanoseconds, where 0 releases the voter (lease.go). Answer: format, round, term.
const (
	confirmFormat      = 1
	leaseFormat        = 2
	confirmBytes       = 1 + 4 + 8 + 8
	leaseBytes         = confirmBytes + 8
	confirmAnswerBytes = 1 + 8 + 8
)

type confirmAnswer struct{ round, term uint64 }

func encodeConfirm(group uint32, id, term uint64) []byte {
	b := append(make([]byte, 0, confirmBytes), confirmFormat)
	b = binary.BigEndian.AppendUint32(b, group)
	b = binary.BigEndian.AppendUint64(b, id)
	return binary.BigEndian.AppendUint64(b, term)
}

func encodeLease(group uint32, id, term uint64, length time.Duration) []byte {
	b := binary.BigEndian.AppendUint64(encodeConfirm(group, id, term), uint64(length))
	b[0] = leaseFormat
	return b
}

type confirmRequest struct {
	group     uint32
	id, term  uint64
	withLease bool
	lease     time.Duration
}

func decodeConfirm(b []byte) (confirmRequest, error) {
	withLease := len(b) == leaseBytes && b[0] == leaseFormat
	if !withLease && (len(b) != confirmBytes || b[0] != confirmFormat) {
		return confirmRequest{}, fmt.Errorf("confirm request of %d bytes is not understood", len(b))
	}
	r := confirmRequest{
		group: binary.BigEndian.Uint32(b[1:]), id: binary.BigEndian.Uint64(b[5:]), term: binary.BigEndian.Uint64(b[13:]), withLease: withLease,
	}
	if withLease {
		r.lease = time.Duration(binary.BigEndian.Uint64(b[confirmBytes:]))
	}
	return r, nil
}

func encodeConfirmAnswer(a confirmAnswer) []byte {
	b := append(make([]byte, 0, confirmAnswerBytes), confirmFormat)
	b = binary.BigEndian.AppendUint64(b, a.round)
	return binary.BigEndian.AppendUint64(b, a.term)
}

func decodeConfirmAnswer(b []byte) (confirmAnswer, error) {
	if len(b) != confirmAnswerBytes || b[0] != confirmFormat {
		return confirmAnswer{}, fmt.Errorf("confirm answer of %d bytes is not understood", len(b))
	}
	return confirmAnswer{round: binary.BigEndian.Uint64(b[1:]), term: binary.BigEndian.Uint64(b[9:])}, nil
}
