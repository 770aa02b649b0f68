package saferaft

import (
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// raft decides how many votes it needs when it becomes a candidate. It asks for the votes later,
// after the pre-vote. If voters are added in between, that number is too low: two votes are a
// majority of three voters, but not of five. A leader that was elected by two of five may lack
// committed entries, and then makes the others drop them.
//
// Normally a candidate follows the leader from which it hears, and so never learns of new voters.
// But raft v1.8.0 stays a candidate if it was told to take over during the pre-vote (TimeoutNow),
// and while it installs a snapshot. So the transport counts the votes too, and passes none on to
// raft before they are a majority of the present voters.
//
// The candidate's own vote does not pass through the transport. If there was only one voter before,
// raft needs no other vote. So CheckElections stops raft before it acts as the leader.

var errNotElected = errors.New("raft has counted on one voter, and takes itself for elected although there are more")

// CheckElections calls restart if raft becomes the leader without the votes that it needs. The
// function restart must block raft's main thread, which calls it, until raft is told to shut down.
func (t *Transport) CheckElections(r *raft.Raft, restart func(reason error)) {
	r.RegisterObserver(raft.NewObserver(nil, false, func(o *raft.Observation) bool {
		if o.Data == raft.Leader && t.logs.VotesNeeded() > 0 && !t.tally.hasWon(r.CurrentTerm()) {
			restart(errNotElected)
		}
		return false
	}))
}

// tally counts the votes that other nodes give this one in the latest election.
type tally struct {
	mu     sync.Mutex
	term   uint64
	needed int           // the highest number that any request of this term has needed
	votes  int           // how many were given
	won    chan struct{} // closed when there are enough
}

// ask notes that a request for a vote is sent, and how many votes this node needs now. The highest
// number counts: a request may be late, and another leader of this term may have removed voters.
func (c *tally) ask(term uint64, needed int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if term > c.term || c.won == nil {
		c.term, c.needed, c.votes, c.won = term, 0, 0, make(chan struct{})
	}
	if term == c.term && (c.votes == 0 || c.votes < c.needed) { // an election that is won stays won
		c.needed = max(c.needed, needed)
	}
}

// add counts a vote. The returned channel is closed when there are enough votes in that term. It is
// nil if there has been a later election.
func (c *tally) add(term uint64) <-chan struct{} {
	c.mu.Lock()
	defer c.mu.Unlock()
	if term != c.term {
		return nil
	}
	if c.votes++; c.votes == c.needed {
		close(c.won)
	}
	return c.won
}

// hasWon reports whether there are enough votes in a term.
func (c *tally) hasWon(term uint64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return term == c.term && c.votes > 0 && c.votes >= c.needed
}

// elected is called for each vote of another node. It waits until there are enough votes in that
// term, and returns false if that takes too long.
func (t *Transport) elected(term uint64) bool {
	late := time.NewTimer(2 * patienceLimit * t.patience.usual) // raft waits no longer for votes
	defer late.Stop()
	select {
	case <-t.tally.add(term):
		return true
	case <-late.C:
	case <-t.closing:
	}
	return false
}
