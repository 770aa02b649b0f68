package cluster

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// Raft needs only the leader's connections to its followers. But these call the leader to forward
// writes and to get a read index. A firewall that works one way, or a wrong --peer-advertise, would
// leave a leader in office that serves nobody else. So a leader that no majority has called for a
// while asks the voters whom they reach, and hands over to one that reaches a majority.
//
// The old leader does not come back: it hears nothing, so its log falls behind.

const (
	// uncalledTime is the silence after which the leader asks. Each node calls it once a second.
	uncalledTime = 1500 * time.Millisecond
	// reachLook is the time between two looks, and also the time that a voter has for its calls.
	reachLook = 500 * time.Millisecond
)

// callers knows when other nodes last sent this one a control message.
type callers struct {
	mu      sync.Mutex
	last    map[string]time.Time // has the voters of the last look
	awaited map[string]time.Time // see await
}

func (c *callers) note(id string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, votes := c.last[id]; votes {
		c.last[id] = time.Now()
	}
	delete(c.awaited, id)
}

// await begins to wait for a call from a node, unless it waits already. It returns how long it has
// waited.
func (c *callers) await(id string) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.awaited == nil {
		c.awaited = map[string]time.Time{}
	}
	if _, waits := c.awaited[id]; !waits {
		c.awaited[id] = time.Now()
	}
	return time.Since(c.awaited[id])
}

// endWait lets the next await begin anew. An outage must not use up a node's time to call.
func (c *callers) endWait(id string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.awaited, id)
}

// count returns how many of the voters have called lately. A new voter counts as if it had.
func (c *callers) count(voters []string) (n int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	last := make(map[string]time.Time, len(voters))
	for _, id := range voters {
		at, known := c.last[id]
		if !known {
			at = time.Now()
		}
		if last[id] = at; time.Since(at) < uncalledTime {
			n++
		}
	}
	c.last = last
	return n
}

// watchCallers hands the leadership over while no majority can call this node.
func (s *raftInstance) watchCallers() {
	g := s.group
	for wait.Tick(s.ctx, reachLook) {
		var others []string
		if _, leads := s.leading(); leads {
			others, _ = s.voters()
		}
		quorum := quorumOf(len(others) + 1)
		if 1+s.callers.count(others) >= quorum {
			continue
		}
		successor := ""
		for r := range askAll(s.ctx, g.send, others, reachRequest{}) {
			if r.err == nil && r.answer.Impaired == "" && 1+len(r.answer.Reached) >= quorum && !slices.Contains(r.answer.Reached, g.nodeID) {
				successor = r.id
			}
		}
		if successor != "" && 1+s.callers.count(others) < quorum { // the question has made them call
			g.log.Warn("most voters cannot connect to this leader, so it hands over; check --peer-advertise and the firewalls", "to", datadir.NameOf(successor))
			if err := g.Transfer(s.ctx, successor); err != nil {
				g.log.Debug("nobody else leads yet", "error", err)
			}
		}
	}
}

// reachedVoters calls the other voters, and returns those that answer.
func (s *raftInstance) reachedVoters(ctx context.Context) (reached []string) {
	ctx, cancel := context.WithTimeout(ctx, reachLook)
	defer cancel()
	others, _ := s.voters()
	for r := range askAll(ctx, s.group.send, others, stateRequest{}) {
		if r.err == nil {
			reached = append(reached, r.id)
		}
	}
	return reached
}
