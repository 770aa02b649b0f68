package confirm

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raftcask/raftcask/cluster/propose"
)

const (
	// askRestAfter is the longest delay that a voter which has fallen silent adds to a read.
	askRestAfter = 2 * time.Millisecond
	// askAllEvery: after this time a poll asks all voters, because another one may be quicker now.
	// With leases, rounds are rarer than that, so each of them asks all voters for a promise.
	askAllEvery = 100 * time.Millisecond
)

// poll asks voters for their term. Each request beyond a majority would only cost two nodes some
// processor time. So it asks the voters that agreed first last time, and the rest when one of these
// fails or is late. Runs may overlap: each counts only the answers to its own requests.
type poll struct {
	group uint32
	call  func(ctx context.Context, node string, req []byte) ([]byte, error)

	id   atomic.Uint64  // of the last run
	asks sync.WaitGroup // calls that may go on until the context of their run ends

	mu       sync.Mutex
	quickest []string
	askedAll time.Time
	prompt   bool // the last run has succeeded well within askRestAfter
}

// answer is what a voter has said.
type answer struct {
	voter    string
	promised bool
	err      error
}

// run returns nil when enough of the voters are in this term. If promise is not 0, it asks them for
// a promise of that length, and reports whether all who count have given it.
func (p *poll) run(ctx context.Context, voters []string, needed int, term uint64, promise time.Duration) (promised bool, err error) {
	if needed <= 0 {
		return true, nil
	}
	id, answers := p.id.Add(1), make(chan answer, len(voters))
	ask := func(some []string) {
		for _, v := range some {
			p.asks.Go(func() { answers <- p.askAndPromise(ctx, v, id, term, promise) })
		}
	}
	began := time.Now()
	first, rest := p.split(voters, needed)
	ask(first)
	late := time.NewTimer(askRestAfter)
	defer late.Stop()
	var agreed []string
	promised = true
	for left := len(voters); left > 0; {
		select {
		case <-late.C:
		case a := <-answers:
			if left--; a.err == nil {
				promised = promised && a.promised
				if agreed = append(agreed, a.voter); len(agreed) < needed {
					continue
				}
				p.mu.Lock()
				p.quickest, p.prompt = agreed, time.Since(began) < askRestAfter/2
				p.mu.Unlock()
				return promised, nil
			}
			if err = a.err; errors.Is(err, propose.ErrNotLeader) {
				return false, err
			}
		}
		ask(rest)
		rest = nil
	}
	return false, fmt.Errorf("%w: %d of %d other voters agreed, %d are needed: %w", ErrNotConfirmed, len(agreed), len(voters), needed, err)
}

// runAlone is run without a goroutine, for a majority that needs one more voter at most. It asks
// only the voter that has just answered promptly, and gives up after askRestAfter.
func (p *poll) runAlone(ctx context.Context, voters []string, needed int, term uint64) (agreed bool) {
	if needed != 1 {
		return needed <= 0
	}
	p.mu.Lock()
	quickest, usable := p.quickest, p.prompt && time.Since(p.askedAll) < askAllEvery
	p.mu.Unlock()
	if !usable || !slices.Contains(voters, quickest[0]) {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, askRestAfter)
	defer cancel()
	id := p.id.Add(1)
	if p.askVoter(ctx, quickest[0], encodeConfirm(p.group, id, term), id, term) == nil {
		return true
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.quickest, p.prompt = nil, false // the next run asks all at once
	return false
}

// split divides the voters into those who are asked at once, and the rest.
func (p *poll) split(voters []string, needed int) (first, rest []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, v := range voters {
		if slices.Contains(p.quickest, v) {
			first = append(first, v)
		} else {
			rest = append(rest, v)
		}
	}
	if now := time.Now(); len(first) < needed || now.Sub(p.askedAll) >= askAllEvery {
		p.askedAll = now
		return voters, nil
	}
	return first, rest
}

// askAndPromise asks a voter only for its term if no promise is wanted, or if the voter gives none.
func (p *poll) askAndPromise(ctx context.Context, voter string, id, term uint64, promise time.Duration) answer {
	if promise > 0 && p.askVoter(ctx, voter, encodeLease(p.group, id, term, promise), id, term) == nil {
		return answer{voter: voter, promised: true}
	}
	return answer{voter: voter, err: p.askVoter(ctx, voter, encodeConfirm(p.group, id, term), id, term)}
}

// askVoter returns nil if the voter is in our term, and ErrNotLeader if it is in a higher one.
func (p *poll) askVoter(ctx context.Context, node string, req []byte, id, term uint64) error {
	data, err := p.call(ctx, node, req)
	if err != nil {
		return fmt.Errorf("ask %s: %w", node, err)
	}
	a, err := decodeConfirmAnswer(data)
	switch {
	case err != nil:
		return fmt.Errorf("ask %s: %w", node, err)
	case a.term > term:
		return fmt.Errorf("%w: %s is at term %d, this node at %d", propose.ErrNotLeader, node, a.term, term)
	case a.round != id:
		return fmt.Errorf("ask %s: it answered round %d, not %d", node, a.round, id)
	case a.term < term:
		return fmt.Errorf("ask %s: it is at term %d only", node, a.term)
	}
	return nil
}
