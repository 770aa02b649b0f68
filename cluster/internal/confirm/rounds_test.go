package confirm

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftcask/raftcask/cluster/internal/clock"
	"github.com/raftcask/raftcask/cluster/internal/clustertest"
	"github.com/raftcask/raftcask/cluster/propose"
	"github.com/raftcask/raftcask/internal/rig/vtime"
)

// fakeQuorum is a leader with voters that a test controls.
type fakeQuorum struct {
	mu     sync.Mutex
	term   uint64
	leads  bool
	others []string
	self   bool
}

func (q *fakeQuorum) leading() (uint64, bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.term, q.leads
}

func (q *fakeQuorum) voters() ([]string, bool) { return q.others, q.self }

func (q *fakeQuorum) set(term uint64, leads bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.term, q.leads = term, leads
}

type reply func(ctx context.Context, round, term uint64) (confirmAnswer, error)

func at(term uint64) reply {
	return func(_ context.Context, round, _ uint64) (confirmAnswer, error) {
		return confirmAnswer{round: round, term: term}, nil
	}
}

func silent(ctx context.Context, _, _ uint64) (confirmAnswer, error) {
	<-ctx.Done()
	return confirmAnswer{}, ctx.Err()
}

func refused(context.Context, uint64, uint64) (confirmAnswer, error) {
	return confirmAnswer{}, errors.New("connection refused")
}

// newRounds returns Rounds that give up after twice the heartbeat.
func newRounds(q *fakeQuorum, call func(context.Context, string, []byte) ([]byte, error), heartbeat time.Duration) *Rounds {
	return New(Options{
		Leading: q.leading, Voters: q.voters, Call: call, Heartbeat: heartbeat, Clock: clock.NewSteady(nil), Stats: &Stats{},
		Stalled: func() error { return nil },
	})
}

func testRounds(t *testing.T, q *fakeQuorum, voters map[string]reply) *Rounds {
	t.Helper()
	r := newRounds(q, func(ctx context.Context, addr string, b []byte) ([]byte, error) {
		req, err := decodeConfirm(b)
		if err != nil {
			return nil, err
		}
		a, err := voters[addr](ctx, req.id, req.term)
		return encodeConfirmAnswer(a), err
	}, 25*time.Millisecond)
	t.Cleanup(r.Stop)
	return r
}

func five() *fakeQuorum {
	return &fakeQuorum{term: 7, leads: true, self: true, others: []string{"b", "c", "d", "e"}}
}

func TestRoundNeedsAMajorityOfVotersAtItsTerm(t *testing.T) {
	const term = 7
	yes := at(term)
	stale := func(context.Context, uint64, uint64) (confirmAnswer, error) {
		return confirmAnswer{round: 0, term: term}, nil // of an earlier round
	}
	alone := &fakeQuorum{term: term, leads: true, self: true}
	voteless := &fakeQuorum{term: term, leads: true, others: []string{"b", "c"}}
	for name, c := range map[string]struct {
		leader *fakeQuorum
		voters map[string]reply
		want   error
	}{
		"all agree":                        {five(), map[string]reply{"b": yes, "c": yes, "d": yes, "e": yes}, nil},
		"two of four agree":                {five(), map[string]reply{"b": yes, "c": yes, "d": silent, "e": refused}, nil},
		"one of four agrees":               {five(), map[string]reply{"b": yes, "c": refused, "d": silent, "e": refused}, ErrNotConfirmed},
		"nobody answers":                   {five(), map[string]reply{"b": silent, "c": silent, "d": silent, "e": silent}, ErrNotConfirmed},
		"a voter is at a higher term":      {five(), map[string]reply{"b": at(term + 1), "c": silent, "d": silent, "e": silent}, propose.ErrNotLeader},
		"voters are at a lower term":       {five(), map[string]reply{"b": yes, "c": at(term - 1), "d": at(term - 1), "e": refused}, ErrNotConfirmed},
		"answer of an earlier round":       {five(), map[string]reply{"b": yes, "c": stale, "d": refused, "e": refused}, ErrNotConfirmed},
		"a single voter":                   {alone, nil, nil},
		"a leader without a vote, and one": {voteless, map[string]reply{"b": yes, "c": refused}, ErrNotConfirmed},
	} {
		clustertest.Run(t, name, func(t *testing.T) {
			r := testRounds(t, c.leader, c.voters)
			if err := r.Confirm(t.Context()); !errors.Is(err, c.want) {
				t.Errorf("got %v, want %v", err, c.want)
			}
		})
	}
}

func TestRoundFailsWhenTheTermChangesMeanwhile(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		q := &fakeQuorum{term: 7, leads: true, self: true, others: []string{"b", "c"}}
		answer := func(_ context.Context, round, term uint64) (confirmAnswer, error) {
			q.set(8, true) // the leadership was lost and regained
			return confirmAnswer{round: round, term: term}, nil
		}
		r := testRounds(t, q, map[string]reply{"b": answer, "c": refused})
		if err := r.Confirm(context.Background()); !errors.Is(err, propose.ErrNotLeader) {
			t.Errorf("got %v, want ErrNotLeader", err)
		}
		q.set(9, false)
		if err := r.Confirm(context.Background()); !errors.Is(err, propose.ErrNotLeader) {
			t.Errorf("not leading: got %v, want ErrNotLeader", err)
		}
	})
}

// TestReadIsServedByARoundThatBeganAfterIt: a read that arrives during a round waits for the next
// round. All waiting reads share that round.
func TestReadIsServedByARoundThatBeganAfterIt(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		clustertest.NoLeaks(t)
		var began atomic.Int64
		gate := make(chan struct{})
		answer := func(_ context.Context, round, term uint64) (confirmAnswer, error) {
			began.Add(1)
			<-gate
			return confirmAnswer{round: round, term: term}, nil
		}
		r := testRounds(t, &fakeQuorum{term: 7, leads: true, self: true, others: []string{"b"}}, map[string]reply{"b": answer})
		results := make(chan error, 20)
		read := func(times int) {
			for range times {
				go func() { results <- r.Confirm(t.Context()) }()
			}
		}
		read(1)
		clustertest.While(t, "the first round has not begun", func() bool { return began.Load() != 1 })
		read(19)
		clustertest.While(t, "the reads have not arrived", func() bool { return r.opts.Stats.Reads.Load() != 20 })
		gate <- struct{}{} // the first round ends
		if err := <-results; err != nil {
			t.Fatal(err)
		}
		select {
		case err := <-results:
			t.Fatalf("a second read was served by a round that had begun before it (%v)", err)
		case <-time.After(20 * time.Millisecond):
		}
		close(gate)
		for range 19 {
			if err := <-results; err != nil {
				t.Error(err)
			}
		}
		if n := began.Load(); n > 3 {
			t.Errorf("%d rounds for 20 reads", n)
		}
	})
}

func TestConfirmEndsWithItsContextAndWithTheRounds(t *testing.T) {
	q := &fakeQuorum{term: 7, leads: true, self: true, others: []string{"b"}}
	r := newRounds(q, func(ctx context.Context, _ string, _ []byte) ([]byte, error) {
		<-ctx.Done()
		return nil, ctx.Err()
	}, time.Minute)
	ctx, cancel := context.WithCancel(context.Background())
	results := make(chan error, 3)
	go func() { results <- r.Confirm(ctx) }()
	cancel()
	if err := <-results; !errors.Is(err, ErrNotConfirmed) {
		t.Errorf("canceled: %v", err)
	}
	for range 2 {
		go func() { results <- r.Confirm(context.Background()) }()
	}
	clustertest.While(t, "the reads have not arrived", func() bool { return r.opts.Stats.Reads.Load() != 3 })
	r.Stop()
	for range 2 {
		if err := <-results; err == nil {
			t.Error("confirmed by rounds that were stopped")
		}
	}
}

func TestConfirmMessages(t *testing.T) {
	if r, err := decodeConfirm(encodeConfirm(3, 4, 5)); err != nil || r != (confirmRequest{group: 3, id: 4, term: 5}) {
		t.Errorf("request: %+v %v", r, err)
	}
	if r, err := decodeConfirm(encodeLease(3, 4, 5, time.Second)); err != nil || r != (confirmRequest{3, 4, 5, true, time.Second}) {
		t.Errorf("request for a lease: %+v %v", r, err)
	}
	want := confirmAnswer{round: 1 << 60, term: 9}
	if a, err := decodeConfirmAnswer(encodeConfirmAnswer(want)); err != nil || a != want {
		t.Errorf("answer: %+v %v", a, err)
	}
	for _, b := range [][]byte{nil, {1}, encodeConfirm(1, 2, 3)[1:], make([]byte, 40)} {
		_, err1 := decodeConfirm(b)
		_, err2 := decodeConfirmAnswer(b)
		if err1 == nil || err2 == nil {
			t.Errorf("% x was understood: as a request %v, as an answer %v", b, err1, err2)
		}
	}
}

// loneReader returns Rounds of three voters whose next read runs its round itself. After the
// function that it also returns, the voters answer as told.
func loneReader(t *testing.T, q *fakeQuorum) (*Rounds, func(reply)) {
	t.Helper()
	var answer atomic.Pointer[reply]
	voter := func(ctx context.Context, round, term uint64) (confirmAnswer, error) {
		return (*answer.Load())(ctx, round, term)
	}
	answer.Store(new(at(q.term)))
	r := testRounds(t, q, map[string]reply{"b": voter, "c": voter})
	if err := r.Confirm(t.Context()); err != nil {
		t.Fatal(err)
	}
	synctest.Wait()
	if !r.reads.alone(func() bool { return r.askAlone(t.Context()) }) {
		t.Fatal("a lone read does not run its own round")
	}
	return r, func(next reply) { answer.Store(&next) }
}

func TestLoneReadNeedsTheSameMajorityAndKeepsItsDeadline(t *testing.T) {
	const term, timeout = 7, askRestAfter / 2
	q := &fakeQuorum{self: true, others: []string{"b", "c"}}
	deposed := func(ctx context.Context, round, term uint64) (confirmAnswer, error) {
		q.set(term+1, false)
		return at(term)(ctx, round, term)
	}
	for name, voters := range map[string]reply{"silent": silent, "newer": at(term + 1), "older": at(term - 1), "deposed meanwhile": deposed} {
		vtime.Test(t, func(t *testing.T) {
			q.set(term, true)
			r, answerWith := loneReader(t, q)
			answerWith(voters)
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			began := time.Now()
			if err := r.Confirm(ctx); err == nil || time.Since(began) > timeout {
				t.Errorf("%s: the read got %v after %v", name, err, time.Since(began))
			}
		})
	}
}

func TestLoneReadWaitsBrieflyForAVoterThatFallsSilent(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		r, answerWith := loneReader(t, &fakeQuorum{term: 7, leads: true, self: true, others: []string{"b", "c"}})
		var asked atomic.Int32
		answerWith(func(ctx context.Context, round, term uint64) (confirmAnswer, error) {
			if asked.Add(1) <= 2 { // the lone read, and one voter of the next round
				return silent(ctx, round, term)
			}
			return at(term)(ctx, round, term)
		})
		began := time.Now()
		if err := r.Confirm(t.Context()); err != nil || time.Since(began) != askRestAfter {
			t.Errorf("the read got %v after %v", err, time.Since(began))
		}
	})
}
