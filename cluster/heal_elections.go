package cluster

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/raftcask/raftcask/cluster/datadir"
)

// A node whose directory was replaced by an old copy lacks entries that it had acknowledged.
// Together with a node that never had them, it could outvote the only node that still has them. So
// a node that has just started asks the others before it helps to elect a leader. If another voter
// has a later log than the candidate, this node does not vote for the candidate. The node stops
// asking once it has everything that a leader has reported as committed. It does not wait long for
// the answers, because some nodes may be down. A voter that answers, but never calls, counts as
// down too: it cannot ask for votes, so the others would wait for it for ever.
//
// An old copy may know none of today's voters, or only their old addresses, and a candidate may call
// before gossip has told of them. Nobody would be asked then. So the node votes only for a candidate
// that has answered it, and named the other voters. That wait is limited too.
//
// Each round of questions takes an eighth of a second at most. A voter that does not call for 5 s
// still counts if its watermark shows that the candidate lacks a committed entry.

// callAwaited is how long a voter with a later log has to call this node. A server asks for the
// ClusterStatus once a second, which calls all nodes, and notices those that do not answer. Gossip
// gets as long to find a candidate: it tries once a second, for up to two seconds.
const callAwaited = 5 * time.Second

// othersMayHaveMore reports whether another voter could lead and has a later log than the candidate,
// or whether it is too early to know. It asks only if this node has just started. The candidate is
// "" if it is this node.
func (s *raftInstance) othersMayHaveMore(candidate string, last datadir.Watermark) bool {
	g := s.group
	if g.counters.Elected.Load() > 0 || s.caughtUp() {
		return false
	}
	candidate = cmp.Or(candidate, g.nodeID)
	later, answered := s.laterLogs(candidate, exceedsRequest{Index: last.Index, Term: last.Term})
	more := false
	for _, id := range later {
		if s.waitsFor(id, last) {
			more = true
		}
	}
	switch {
	case more:
		g.log.Info("no vote for a candidate: another node has a later log", "last_entry", last.Index, "term", last.Term)
		return true
	case s.ctx.Err() != nil:
		return true // the instance has ended, so some answers may be missing
	case !answered[candidate]:
		return s.putOff(candidate)
	}
	return false
}

// putOff notes that a candidate has not answered, and reports whether it must ask again.
func (s *raftInstance) putOff(candidate string) bool {
	g := s.group
	hadLeader := s.transport.Committed.Load() > 0 // a follower that merely lags must delay no failover
	if hadLeader || g.clusterID() == "" {
		return false
	}
	waited := s.unanswered.add(candidate, g.cfg.Timing.Heartbeat) // the least time between two elections
	if waited >= callAwaited {
		return false
	}
	g.log.Info("no vote for a candidate yet: this node has just started, and cannot reach it", "candidate", datadir.NameOf(candidate))
	return true
}

// candidateWaits measures how long each candidate has been asking. The zero value is ready for use.
type candidateWaits struct {
	mu sync.Mutex
	of map[string]candidateWait
}

type candidateWait struct {
	total   time.Duration
	askedAt time.Time
}

// add notes a request, and returns the time since the first one. A pause between two requests
// counts only up to a limit, so an outage does not use up the wait. The vote that follows a
// pre-vote adds next to nothing.
func (c *candidateWaits) add(id string, longestPause time.Duration) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.of == nil {
		c.of = map[string]candidateWait{}
	}
	w, known := c.of[id]
	if known {
		w.total += min(time.Since(w.askedAt), longestPause)
	}
	w.askedAt = time.Now()
	c.of[id] = w
	return w.total
}

// laterLogs returns the voters that say yes to req, and all nodes that have answered, including this
// one. An old copy does not know who votes now, so it also asks the candidate, and all nodes that
// gossip knows. Gossip may be late. So if the answers name further voters, or other addresses of
// silent ones, it asks those in a second round.
func (s *raftInstance) laterLogs(candidate string, req exceedsRequest) (later []string, answered map[string]bool) {
	g := s.group
	known, _ := s.voters()
	known = append(known, candidate)
	for _, m := range g.addrs.Alive() {
		known = append(known, m.ID)
	}
	var next []string // as id@address
	tried, answered := map[string]bool{}, map[string]bool{g.nodeID: true}
	add := func(id, addr string) {
		if to := id + "@" + addr; addr != "" && !tried[to] {
			next, tried[to] = append(next, to), true
		}
	}
	for _, id := range known {
		add(id, g.addrs.Get(id).PeerAddr)
	}
	for _, second := range []bool{false, true} {
		round := slices.DeleteFunc(next, func(to string) bool {
			id, _, _ := strings.Cut(to, "@")
			return answered[id]
		})
		next = nil
		ctx, cancel := context.WithTimeout(s.ctx, g.cfg.Timing.Heartbeat/4+g.pace.farthest())
		for r := range askAll(ctx, g.sendToAddr, round, req) {
			if r.err != nil || r.answer.ClusterID != g.clusterID() {
				continue
			}
			id, addr, _ := strings.Cut(r.id, "@")
			answered[id] = true
			if r.answer.OK {
				later = append(later, id)
			}
			if r.answer.OK && second { // at its old address it would seem down, and callAwaited would never pass
				g.addrs.Reached(id, addr)
			}
			for id, addr := range r.answer.Voters {
				add(id, addr)
			}
		}
		cancel()
		slices.Sort(next) // so that a simulation can be repeated
	}
	return later, answered
}

// waitsFor reports whether a voter with a later log still counts against a candidate. It always
// does if it has applied an entry that the candidate lacks: only a rollback lets that candidate
// win.
func (s *raftInstance) waitsFor(voter string, candidate datadir.Watermark) bool {
	return s.callers.await(voter) < callAwaited || s.group.watermarks.of(voter).Compare(candidate) > 0
}

// caughtUp reports whether raft has committed everything that a leader has reported as committed.
func (s *raftInstance) caughtUp() bool {
	told := s.transport.Committed.Load()
	return told > 0 && s.raft.CommitIndex() >= told
}

// exceeds reports whether this node could lead, and has a later log than one that ends with the
// given entry. A node that could not lead must not keep others from leading.
func (g *Group) exceeds(index, term uint64) bool {
	s := g.instance()
	if s == nil || g.impaired() != "" || g.watch.Stalled() != nil {
		return false
	}
	_, votes := s.voters()
	ownIndex, ownTerm := g.logEnd()
	own := datadir.Watermark{Term: ownTerm, Index: ownIndex}
	return votes && own.Compare(datadir.Watermark{Term: term, Index: index}) > 0
}
