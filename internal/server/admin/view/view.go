// Package view keeps the latest reports of the nodes of a cluster. From these reports it decides
// whether the other nodes may rely on this node (fitness.go), and what to log (news.go).
package view

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raftcask/raftcask/cluster"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

const (
	// The pause between two requests for the state of the cluster.
	every = time.Second
	// The same pause while this node is not ready.
	soon = 100 * time.Millisecond
	// timeout limits one request, because a node that is down never answers.
	timeout = 2 * time.Second
)

// View has the latest reports of all nodes. INFO and ROLE use these reports, so they never wait for
// a node that is down.
type View struct {
	latest   atomic.Pointer[cluster.ClusterStatus]
	quorum   atomic.Int64 // of the last status that a leader has answered
	began    time.Time
	fitness  fitness
	observer atomic.Pointer[func(time.Time, *cluster.ClusterStatus)]

	mu       sync.Mutex
	answered map[string]time.Time // when each other node last answered, by its name; guarded by mu
	missed   map[string]uint64    // how often each has not answered; guarded by mu
	cancel   context.CancelFunc
	worker   sync.WaitGroup
}

// Watch observes the cluster until Close. The parameter name is this node's name.
func Watch(node *cluster.Node, log *slog.Logger, name string) *View {
	news := newNews(log, name)
	v := &View{began: time.Now(), fitness: fitness{self: node.ID()}, answered: make(map[string]time.Time)}
	v.latest.Store(&cluster.ClusterStatus{})
	ctx, cancel := context.WithCancel(context.Background())
	v.cancel = cancel
	v.worker.Go(func() {
		for {
			look, done := context.WithTimeout(ctx, timeout)
			status := node.ClusterStatus(look)
			done()
			v.latest.Store(&status)
			if status.Health.Quorum > 0 {
				v.quorum.Store(int64(status.Health.Quorum))
			}
			if ctx.Err() != nil {
				return
			}
			now := time.Now()
			v.note(now, &status)
			news.look(now, &status)
			if observe := v.observer.Load(); observe != nil {
				(*observe)(now, &status)
			}
			v.fitness.slack = node.Group().Slack()
			v.fitness.look(now, &status, node.Group().Store().Stats().Pending)
			pause := every
			if v.fitness.check(now) != nil {
				pause = soon
			}
			if !wait.For(ctx, pause) {
				return
			}
		}
	})
	return v
}

// Observe passes each further status to fn, which must be quick and must not modify it.
func (v *View) Observe(fn func(now time.Time, status *cluster.ClusterStatus)) { v.observer.Store(&fn) }

// note remembers when the other nodes answered.
func (v *View) note(now time.Time, status *cluster.ClusterStatus) {
	v.mu.Lock()
	defer v.mu.Unlock()
	before, missed := v.answered, v.missed
	v.missed = make(map[string]uint64, len(status.Nodes))
	v.answered = make(map[string]time.Time, len(status.Nodes))
	for i := range status.Nodes {
		st := &status.Nodes[i]
		if st.RaftID == v.fitness.self {
			continue
		}
		v.answered[st.ID], v.missed[st.ID] = now, missed[st.ID]
		if last, seen := before[st.ID]; seen && st.Role == cluster.RoleUnreachable {
			v.answered[st.ID] = last
			v.missed[st.ID]++
		}
	}
}

// Peer is another node, for the metrics.
type Peer struct {
	Answered time.Time // when the node last answered; if it never did, when this node first asked it
	Behind   uint64
	Known    bool   // whether Behind is known
	Missed   uint64 // how often the node has not answered
}

// Peers returns the other nodes by name.
func (v *View) Peers() map[string]Peer {
	v.mu.Lock()
	defer v.mu.Unlock()
	peers := make(map[string]Peer, len(v.answered))
	for _, st := range v.Latest().Nodes {
		if at, ok := v.answered[st.ID]; ok {
			peers[st.ID] = Peer{at, st.Behind, st.Role != cluster.RoleUnreachable && len(v.Latest().Health.Nodes) > 0, v.missed[st.ID]}
		}
	}
	return peers
}

// Latest returns the latest status. The caller must not modify it.
func (v *View) Latest() *cluster.ClusterStatus { return v.latest.Load() }

// Quorum returns how many voters a write needs, as a leader has last said. It is 0 before that.
func (v *View) Quorum() int { return int(v.quorum.Load()) }

// Fit returns nil if the other nodes may rely on this one, otherwise an error with the reason.
func (v *View) Fit(now time.Time) error { return v.fitness.check(now) }

// OutOfTouch reports whether no leader has answered this node for some seconds.
func (v *View) OutOfTouch(now time.Time) bool {
	latest := v.fitness.latest.Load()
	return latest == nil || now.Sub(latest.at) > heardLimit
}

// LeaderSeen returns when a leader has last answered this node, or else when the view has begun.
func LeaderSeen(v *View) time.Time {
	if latest := v.fitness.latest.Load(); latest != nil {
		return latest.at
	}
	return v.began
}

// Close stops the view, and waits until it has stopped.
func (v *View) Close() {
	v.cancel()
	v.worker.Wait()
}

// RespAddrs returns the client addresses of the known nodes.
func (v *View) RespAddrs() []string {
	var addrs []string
	for _, n := range v.Latest().Nodes {
		if n.RespAddr != "" {
			addrs = append(addrs, n.RespAddr)
		}
	}
	return addrs
}
