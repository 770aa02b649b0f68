package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/cluster/internal/saferaft"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// supervisor starts and stops the instances of raft. At most one runs at a time.
type supervisor struct {
	group *Group

	current     atomic.Pointer[raftInstance]  // nil while raft does not run
	lastServers atomic.Pointer[[]raft.Server] // the configuration when raft was paused

	mu      wait.Mutex // is held while an instance starts or stops, and guards the fields below
	closed  bool
	retired bool // the node is no member any more
}

// shut makes all later starts fail with ErrClosed. It returns the instance that still runs, if any.
func (u *supervisor) shut() (*raftInstance, error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.closed {
		return nil, ErrClosed
	}
	u.closed = true
	return u.current.Load(), nil
}

// retire stops raft for good. Otherwise a node that is no longer a member would ask for votes for
// ever.
func (u *supervisor) retire() {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.retired = true
	if u.closed {
		return // close stops raft
	}
	if s := u.current.Swap(nil); s != nil {
		u.group.log.Info("stopping raft: this node is no member any more")
		s.stop()
	}
}

// restart stops raft and starts a new one on the same stores. This helps when raft is in a state
// that it cannot leave by itself.
func (u *supervisor) restart(reason error) error {
	g := u.group
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.closed {
		return ErrClosed
	}
	if u.retired {
		return nil
	}
	g.log.Warn("restarting raft in the process: no data is lost, and clients see a short delay", "reason", reason)
	g.counters.Restarts.Add(1)
	if old := u.current.Swap(nil); old != nil {
		old.makeWay()
	}
	s, err := u.newInstance()
	if err != nil {
		err = fmt.Errorf("restart raft: %w", err)
		g.fatal(err) // the group cannot work without raft
		return err
	}
	u.current.Store(s)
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
		u.current.Store(nil)
		s.stop()
	}
}

// resume saves a readmission, and starts raft in its term.
func (u *supervisor) resume(pardon *datadir.Pardon) error {
	g := u.group
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.closed || u.retired {
		return ErrClosed
	}
	u.pauseLocked()
	if err := g.quarantine.saveReadmission(pardon); err != nil {
		return err
	}
	s, err := u.newInstance()
	if err != nil {
		g.fatal(fmt.Errorf("restart raft: %w", err)) // the group cannot work without raft
		return err
	}
	u.current.Store(s)
	g.quarantine.lift()
	return nil
}

// compact drops entries that the snapshot covers. It keeps about the last keepBytes of the log, and
// what raft still has to apply after a restart. It does nothing while raft is being restarted.
func (u *supervisor) compact(s *raftInstance, keepBytes int64) {
	if !u.mu.TryLock() {
		return
	}
	defer u.mu.Unlock()
	if u.group.instance() == s {
		u.group.logs.Compact(s.raft.AppliedIndex(), keepBytes)
	}
}

// watchdog restarts raft, but not the process, when raft is stuck (awaitRestart). It stops the node
// if a sync in the background has failed, because the node would count as healthy until the next
// write.
func (u *supervisor) watchdog() {
	g := u.group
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
		if err := u.restart(*stuck); err != nil && g.ctx.Err() == nil {
			g.log.Error("raft could not be restarted", "error", err)
		}
	})
}

// bootstrap gives raft its first configuration. If raft has one already, nothing changes.
func (u *supervisor) bootstrap(ctx context.Context, members []datadir.Founder) error {
	g := u.group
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
