package workload

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/tests/integration/harness"
)

// A stale read tells the age of its data. If the age is 2 s, the data contains every write that was
// acknowledged more than 2 s ago. So the read must fit into the history of its keys like any other
// read, if its beginning is moved back by that age. Nothing more is promised, in particular no
// order among stale reads.

const staleKind = "stale read"

// staleAnswer is the answer to a stale read: the reply, and the age of the data, if it is known.
type staleAnswer struct {
	reply any
	age   time.Duration
	known bool
}

// staleCaller reads the data that one node has. bound is the greatest age that the data may have, 0
// for any age.
type staleCaller interface {
	read(ctx context.Context, bound time.Duration, args []string) (staleAnswer, error)
	close()
}

var errNoAnswer = errors.New("no answer")

func (f *Traffic) startStaleReads(ctx context.Context, lastID int, rng *rand.Rand) {
	callers := []staleCaller{staleSDK{f.newSDK()}}
	for _, addr := range f.addrs {
		callers = append(callers, staleCommand{f.raw(addr)})
	}
	for i, c := range callers {
		clientRng := rand.New(rand.NewPCG(rng.Uint64(), uint64(i)))
		f.wg.Go(func() {
			defer c.close()
			for ctx.Err() == nil {
				f.gate.enter()
				f.readStale(lastID+1+i, c, clientRng)
				f.gate.leave()
				harness.Sleep(ctx, harness.RandomDuration(clientRng, 4*f.pace))
			}
		})
	}
}

// readStale makes one stale read and adds it to the history.
func (f *Traffic) readStale(id int, c staleCaller, rng *rand.Rand) {
	var bound time.Duration // any age
	if rng.IntN(2) == 0 {
		bound = time.Duration(1+rng.IntN(2000)) * time.Millisecond
	}
	group := f.group(kinds[0].name, rng)
	args := []string{"GET", group + "-0"}
	if rng.IntN(2) == 0 {
		group = f.group("several keys", rng)
		args = []string{"MGET", group + "-0", group + "-1", group + "-2"}
	}
	ctx, cancel := context.WithTimeout(context.Background(), harness.OpTimeout)
	defer cancel()
	n := f.counts[staleKind]
	call := f.now()
	a, err := c.read(ctx, bound, args)
	ret := f.now()
	if err != nil {
		n.refused.Add(1)
		return
	}
	n.done.Add(1)
	if err := tooOld(bound, a, time.Duration(ret-call)); err != nil {
		f.history.refute(fmt.Errorf("%q: %w", args, err))
	}
	// An answer of unknown age promises nothing. A node that is cut off gives many answers from old
	// data. All these reads overlap, and the search for an order would have to try every subset of
	// them. So only a few of them are checked.
	if !a.known || (a.age > oldAge && rng.IntN(oldShare) != 0) {
		return
	}
	f.history.add(group, id, staleInput(args, a, call, ret), a.reply)
}

const (
	oldAge   = 300 * time.Millisecond
	oldShare = 16 // of the reads of old data, one in oldShare goes into the history
)

// staleInput returns a stale read in the form that the history needs.
func staleInput(args []string, a staleAnswer, call, ret int64) opInput {
	in := opInput{args: args, ret: ret} // if the age is not known, the data may be as old as the run
	if a.known {
		in.call = max(call-int64(a.age), 0)
	}
	return in
}

// tooOld checks the age that a bounded read told. It returns an error if the data was older than
// the bound during the whole call.
func tooOld(bound time.Duration, a staleAnswer, took time.Duration) error {
	if bound == 0 {
		return nil
	}
	if !a.known || a.age-took > bound {
		return fmt.Errorf("the data of a read bounded by %v was %v old (known: %t) in a call of %v", bound, a.age, a.known, took)
	}
	return nil
}

// staleSDK makes stale reads through the SDK.
type staleSDK struct{ *client.Client }

func (s staleSDK) read(ctx context.Context, bound time.Duration, args []string) (a staleAnswer, err error) {
	c := s.With(client.Stale(bound).Tell(func(age time.Duration, known bool) { a.age, a.known = age, known }))
	a.reply, err = c.Do(ctx, anys(args)...)
	return a, err
}

func (s staleSDK) close() { _ = s.Close() } // no read is under way

// staleCommand makes stale reads with the command RAFTCASK READ.
type staleCommand struct{ caller }

func (s staleCommand) read(ctx context.Context, bound time.Duration, args []string) (staleAnswer, error) {
	text := "ANY"
	if bound > 0 {
		text = strconv.FormatInt(bound.Milliseconds(), 10)
	}
	got := s.call(ctx, append([]string{"RAFTCASK", "READ", text}, args...))[0]
	pair, ok := got.reply.([]any)
	if got.outcome != harness.Acknowledged || !ok || len(pair) != 2 {
		return staleAnswer{}, fmt.Errorf("%w: %v", errNoAnswer, got)
	}
	ms := as[int64](pair[0])
	return staleAnswer{reply: pair[1], age: time.Duration(max(ms, 0)) * time.Millisecond, known: ms >= 0}, nil
}
