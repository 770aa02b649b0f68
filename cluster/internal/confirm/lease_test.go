package confirm

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/raftcask/raftcask/cluster/internal/clock"
	"github.com/raftcask/raftcask/internal/rig/vtime"
)

// TestNoLeaseBeginsWhileOneEnds: a transfer ends the lease for the rest of the term. A round that
// ends at the same moment must not begin a new lease.
func TestNoLeaseBeginsWhileOneEnds(t *testing.T) {
	l := lease{length: time.Hour, now: func() time.Duration { return 0 }}
	for term := uint64(1); term < 5_000; term++ {
		over := make(chan struct{})
		go func() {
			defer close(over)
			l.endFor(term)
		}()
		for running := true; running; {
			select {
			case <-over:
				running = false
			default:
				l.extend(term, l.begin())
			}
		}
		if l.left(term) > 0 {
			t.Fatalf("there is a lease in term %d after its end", term)
		}
	}
}

// TestLeaseNeedsAPromiseOfEachThatCounts: two of four others confirm the leader. The first to
// answer gives no promise, but the second does.
func TestLeaseNeedsAPromiseOfEachThatCounts(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		r := newRounds(five(), func(_ context.Context, node string, b []byte) ([]byte, error) {
			req, err := decodeConfirm(b)
			switch {
			case err != nil || node > "c":
				return nil, errors.New("unreachable")
			case node == "b" && req.withLease:
				return nil, errors.New("this node gives no promises")
			case node == "c":
				time.Sleep(time.Millisecond)
			}
			return encodeConfirmAnswer(confirmAnswer{round: req.id, term: req.term}), nil
		}, time.Second)
		r.lease.length = time.Minute
		defer r.Stop()
		if err := r.Confirm(t.Context()); err != nil {
			t.Error(err)
		}
		if r.Leased() {
			t.Error("two of five have promised to elect nobody else, and the leader reads by that")
		}
	})
}

func TestLeaseNeedsPromisesThatStillHold(t *testing.T) {
	now := time.Hour
	l := lease{length: time.Second, now: func() time.Duration { return now }}
	ask := l.begin()
	now += 100 * time.Millisecond
	l.extend(7, ask)
	if left := l.left(7); left != 800*time.Millisecond || l.left(8) > 0 {
		t.Errorf("%v are left of a promise of 1 s that was asked for 0.1 s ago", left)
	}
	ask = l.begin()
	l.end() // the voters change
	l.extend(7, ask)
	if l.left(7) > 0 {
		t.Error("promises of the voters before count")
	}
	l.extend(7, l.begin())
	if l.left(7) <= 0 {
		t.Error("the new voters' promises don't count")
	}
	l.endFor(7)
	l.extend(7, l.begin())
	if l.left(7) > 0 {
		t.Error("there is a lease after the leadership was to be handed over")
	}
}

// TestHangingDiskAsksForNoPromise: the others must be free to elect a leader that can write.
func TestHangingDiskAsksForNoPromise(t *testing.T) {
	var hangs error
	l := lease{length: time.Second, stalled: func() error { return hangs }}
	if !l.possible(7) {
		t.Error("a leader with a healthy disk asks for no promise")
	}
	if hangs = errors.New("the disk hangs"); l.possible(7) {
		t.Error("a leader that cannot write asks the others to elect nobody else")
	}
}

// TestVoterKeepsThePromiseOfItsLastProcess: the promise holds until a leader releases the voter.
func TestVoterKeepsThePromiseOfItsLastProcess(t *testing.T) {
	v := NewVoter(0, true, time.Hour, clock.NewSteady(nil))
	stored := func() uint64 { return 7 }
	if _, err := v.Answer(encodeConfirm(0, 1, 7), 7, stored); err != nil || !v.Promised() {
		t.Errorf("it would break a promise of its last process: %v", err)
	}
	if _, err := v.Answer(encodeLease(0, 1, 7, 0), 7, stored); err != nil || v.Promised() {
		t.Errorf("the leader cannot release it: %v", err)
	}
}
