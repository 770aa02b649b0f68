package server

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/raftcask/raftcask/cluster"
	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/dispatch/redeliver"
	"github.com/raftcask/raftcask/internal/sys/logging"
)

// AtMostOnceOf returns the patterns of --at-most-once.
func AtMostOnceOf(c *Config) *redeliver.Patterns { return &c.atMostOnce }

// redelivery has the parts that bring popped jobs back.
type redelivery struct {
	tracker  *redeliver.Tracker
	sweeper  *redeliver.Sweeper
	cancel   context.CancelFunc // nil until they run
	failures failureWatch       // owned by observe
	running  sync.WaitGroup
}

func (s *Server) openRedelivery(peek func(command.Call) command.Reply, try redeliver.Runner) {
	log := logging.Limit(s.log)
	s.redelivery.tracker = redeliver.New(redeliver.Config{
		Patterns: s.cfg.Redeliver, AtMostOnce: s.cfg.atMostOnce, Try: try, Peek: peek, Log: log,
		Level: func() int { return s.node.Load().Group().Level() },
	})
	reached := false
	s.redelivery.sweeper = &redeliver.Sweeper{
		Try: try, Log: log, Store: func() redeliver.Store { return s.node.Load().Group().ReadTx() },
		Tracker: s.redelivery.tracker,
		Term: func() uint64 {
			group := s.node.Load().Group()
			term := group.LeaderTerm()
			reached = reached || term != 0 && group.Level() >= keyspace.LevelDeliveries
			if !reached {
				return 0
			}
			return term
		},
	}
}

func (r *redelivery) start() {
	ctx, cancel := context.WithCancelCause(context.Background())
	r.cancel = func() { cancel(command.ErrGone) } // nobody needs the outcome of a last write
	r.running.Go(func() { r.sweeper.Run(ctx) })
	r.running.Go(func() { r.tracker.Run(ctx) })
}

// observe is an observer of the view.
func (r *redelivery) observe(now time.Time, status *cluster.ClusterStatus, quorum int) {
	r.tracker.NoteContact(quorum > 0 && answeringVoters(status.Nodes) >= quorum)
	r.tracker.SetLeadersKeepPolls(!slices.ContainsFunc(status.Nodes, dropsPolls))
	r.tracker.SetLeadersKnowRQ(!slices.ContainsFunc(status.Nodes, ignoresRQ))
	failed := r.failures.observe(now, status.Nodes)
	if failed {
		r.tracker.NoteFailure()
	}
}

func answeringVoters(nodes []cluster.Status) (count int) {
	for i := range nodes {
		if role := nodes[i].Role; role != cluster.RoleUnreachable && role != cluster.RoleNonVoter {
			count++
		}
	}
	return count
}

// dropsPolls reports whether a node answers, and is of a release that keeps no polled jobs.
func dropsPolls(n cluster.Status) bool {
	return n.Role != cluster.RoleUnreachable && (n.Vitals == nil || !n.Vitals.KeepsPolls)
}

// ignoresRQ reports whether a node answers, and is of release 0.11 or earlier.
func ignoresRQ(n cluster.Status) bool {
	return n.Role != cluster.RoleUnreachable && (n.Vitals == nil || !n.Vitals.KnowsRQ)
}

// stop must be called before the node is closed.
func (r *redelivery) stop() {
	if r.cancel != nil {
		r.cancel()
	}
	r.running.Wait()
}

// finishDeliveries closes the ports for clients once the workers have begun their jobs, and confirms
// the last of these. So a graceful stop returns no job that a worker has.
func (s *Server) finishDeliveries(ctx context.Context) error {
	tracker, group := s.redelivery.tracker, s.node.Load().Group()
	tracker.Drain(ctx, group.Slack())
	err := s.closeClients()
	tracker.Drain(ctx, group.Slack())
	return err
}

// pauseDeliveries confirms the open deliveries before the node is removed from its cluster.
func (s *Server) pauseDeliveries(ctx context.Context) {
	s.redelivery.tracker.Pause(ctx, s.node.Load().Group().Slack())
}
