package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/cluster/internal/saferaft"
	"github.com/raftcask/raftcask/internal/sys/leaderchange"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// supervisor starts and stops the instances of raft. At most one runs at a time.
type supervisor struct {
	start    func() (*raftInstance, error) // starts an instance on the group's stores
	fatal    func(error)                   // the group cannot work without raft
	log      *slog.Logger
	restarts *atomic.Uint64 // Counters.Restarts
	changes  *leaderchange.Signal

	current     atomic.Pointer[raftInstance]  // nil while raft does not run
	lastServers atomic.Pointer[[]raft.Server] // the configuration when raft was paused

	mu      wait.Mutex // is held while an instance starts or stops, and guards the fields below
	closed  bool
	retired bool // the node is no member any more
}

// open starts the first instance. No other method may run meanwhile.
func (u *supervisor) open() error {
	s, err := u.start()
	if err != nil {
		return err
	}
	u.swap(s)
	return nil
}

// swap makes s the current instance, and returns the previous one. Either may be nil. Each instance
// has its own view of who leads, so swap announces a change.
func (u *supervisor) swap(s *raftInstance) *raftInstance {
	old := u.current.Swap(s)
	u.changes.Announce()
	return old
}

// instance returns the current instance, or nil if raft is not running.
func (u *supervisor) instance() *raftInstance { return u.current.Load() }

// servers returns the latest configuration, also while raft is paused.
func (u *supervisor) servers() []raft.Server {
	if s := u.instance(); s != nil {
		return s.servers()
	}
	if last := u.lastServers.Load(); last != nil {
		return *last
	}
	return nil
}

// shut makes all later starts fail with ErrClosed. An instance that runs goes on until stop.
func (u *supervisor) shut() error {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.closed {
		return ErrClosed
	}
	u.closed = true
	return nil
}

// stop ends the last instance. Call it after shut, when no other method changes the instance.
func (u *supervisor) stop() {
	s := u.swap(nil)
	if s != nil {
		s.stop()
	}
}

// retire stops raft for good. Otherwise a node that is no longer a member would ask for votes for
// ever.
func (u *supervisor) retire() {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.retired = true
	if u.closed {
		return // stop is called next
	}
	s := u.swap(nil)
	if s != nil {
		u.log.Info("stopping raft: this node is no member any more")
		s.stop()
	}
}

// restart stops raft and starts a new one on the same stores. This helps when raft is in a state
// that it cannot leave by itself.
func (u *supervisor) restart(reason error) error {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.closed {
		return ErrClosed
	}
	if u.retired {
		return nil
	}
	u.log.Warn("restarting raft in the process: no data is lost, and clients see a short delay", "reason", reason)
	u.restarts.Add(1)
	old := u.swap(nil)
	if old != nil {
		old.makeWay()
	}
	s, err := u.start()
	if err != nil {
		err = fmt.Errorf("restart raft: %w", err)
		u.fatal(err)
		return err
	}
	u.swap(s)
	return nil
}

// pause stops raft until resume.
func (u *supervisor) pause() {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.pauseLocked()
}

func (u *supervisor) pauseLocked() {
	if s := u.current.Load(); s != nil && !u.closed {
		u.lastServers.Store(new(s.servers()))
		u.swap(nil)
		s.stop()
	}
}

// whilePaused pauses raft, and lets no instance start until fn returns.
func (u *supervisor) whilePaused(fn func() error) error {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.closed || u.retired {
		return ErrClosed
	}
	u.pauseLocked()
	return fn()
}

// resume starts raft again. First it calls prepare, while raft does not run.
func (u *supervisor) resume(prepare func() error) error {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.closed || u.retired {
		return ErrClosed
	}
	u.pauseLocked()
	if err := prepare(); err != nil {
		return err
	}
	s, err := u.start()
	if err != nil {
		u.fatal(fmt.Errorf("restart raft: %w", err))
		return err
	}
	u.swap(s)
	return nil
}

// whileRunning calls fn if s is the current instance, and lets no other one start until fn returns.
// It does nothing while raft is being restarted.
func (u *supervisor) whileRunning(s *raftInstance, fn func()) {
	locked := u.mu.TryLock()
	if !locked {
		return
	}
	defer u.mu.Unlock()
	if u.instance() == s {
		fn()
	}
}

// watchdog restarts raft, but not the process, when raft is stuck (awaitRestart). It stops the node
// if a sync in the background has failed, because the node would count as healthy until the next
// write.
func (g *Group) watchdog() {
	every(g.ctx, g.cfg.Timing.Heartbeat/5, func() {
		if err := g.store.Poisoned(); err != nil {
			g.logFailed(err)
			return
		}
		s := g.instance()
		if s == nil {
			return
		}
		stuck := s.stuck.Load()
		if stuck == nil {
			return
		}
		if err := g.supervisor.restart(*stuck); err != nil && g.ctx.Err() == nil {
			g.log.Error("raft could not be restarted", "error", err)
		}
	})
}

// bootstrap gives raft its first configuration. If raft has one already, nothing changes.
func (g *Group) bootstrap(ctx context.Context, members []datadir.BootstrapMember) error {
	s := g.instance()
	if s == nil {
		return ErrClosed
	}
	var conf raft.Configuration
	for _, m := range members {
		server := saferaft.Voter(m.ID)
		if set := g.identity.Get().Prepared; set != nil && slices.Contains(set.Standbys, m.ID) {
			server.Suffrage = raft.Nonvoter
		}
		conf.Servers = append(conf.Servers, server)
	}
	if _, votes := votersOf(conf.Servers, g.nodeID); !votes {
		return nil // raft lets only voters bootstrap; the leader sends this node the configuration
	}
	err := errorOf(ctx, s.raft.BootstrapCluster(conf))
	if errors.Is(err, raft.ErrCantBootstrap) {
		return nil
	}
	return err
}
