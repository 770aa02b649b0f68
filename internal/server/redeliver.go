package server

import (
	"context"
	"sync"
	"time"

	"github.com/raftcask/raftcask/cluster"
	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/dispatch/redeliver"
	"github.com/raftcask/raftcask/internal/sys/logging"
)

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
		Try: try, Peek: peek, Log: log,
		Level: func() int { return s.node.Load().Group().Level() },
	})
	s.redelivery.sweeper = &redeliver.Sweeper{
		Try: try, Log: log, Store: func() redeliver.Store { return s.node.Load().Group().ReadTx() },
		Tracker: s.redelivery.tracker,
		Term:    func() uint64 { return s.node.Load().Group().LeaderTerm() },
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
