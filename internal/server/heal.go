package server

import (
	"context"
	"errors"
	"fmt"
	"net"
	"runtime"
	"slices"
	"sync/atomic"
	"time"

	"github.com/raftcask/raftcask/cluster"
	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/internal/api/http"
	"github.com/raftcask/raftcask/internal/server/metrics"
	"github.com/raftcask/raftcask/internal/sys/cpulimit"
	"github.com/raftcask/raftcask/internal/sys/wait"
	"github.com/raftcask/raftcask/transport"
)

// A node that heals gets another id and another store (cluster/heal.go), and nearly every part of
// it depends on one of the two. So it stops all its parts, and starts them anew in the same
// process, as another Server value. The value that Start has returned stands for all of them.

const (
	// guardPause is the time between two checks whether the data directory was replaced.
	guardPause = time.Second
	// handOverTime limits the transfer of the leadership before a node starts anew.
	handOverTime = 5 * time.Second
)

// supervisor starts a node's parts anew when that is needed. It has one goroutine.
type supervisor struct {
	cfg     Config                 // as the caller of Start gave it
	current atomic.Pointer[Server] // the parts that run, or that ran last
	stopped bool                   // current is stopped; valid when done is closed
	cancel  context.CancelFunc
	done    chan struct{} // closed when the goroutine has ended
	end     chan error    // gets what Wait returns; capacity 1
}

// restart says why a node starts anew. Both fields are empty at the first start, and when the data
// directory was replaced.
type restart struct {
	healing *datadir.Healing // the leader has allowed this
	damage  error            // the node must ask for that first
}

func supervise(first *Server, cfg Config) *supervisor {
	ctx, cancel := context.WithCancel(context.Background())
	v := &supervisor{cfg: cfg, cancel: cancel, done: make(chan struct{}), end: make(chan error, 1)}
	v.current.Store(first)
	go func() {
		defer close(v.done)
		err := v.run(ctx)
		if err != nil {
			v.cutOff()
		}
		if ctx.Err() == nil {
			v.end <- err
		}
	}()
	return v
}

// halt ends the goroutine, and reports whether the node's parts are stopped.
func (v *supervisor) halt() (stopped bool) {
	v.cancel()
	<-v.done
	return v.stopped
}

// run returns when the node must end, has left its cluster, or ctx ends.
func (v *supervisor) run(ctx context.Context) error {
	for {
		s := v.current.Load()
		why := s.await(ctx)
		if why == nil {
			return nil
		}
		served, err := v.stopForRestart(ctx, s, why)
		if err != nil {
			return err
		}
		if s, err = open(ctx, v.cfg, s, *why); err != nil {
			return err
		}
		v.current.Store(s)
		v.stopped = false
		if now := s.clusterID(); v.cfg.embedded && served != "" && now != "" && now != served { // its client refuses that cluster
			return fmt.Errorf("the data directory %s was replaced by one of cluster %s, as by a late mount; "+
				"what this node has acknowledged so far is in cluster %s, whose directory is below the mount", v.cfg.DataDir, now, served)
		}
	}
}

// stopForRestart stops the parts, and returns the id of the cluster that they served. It returns an
// error instead if no restart can cure why.damage. It clears damage that needs no healing.
func (v *supervisor) stopForRestart(ctx context.Context, s *Server, why *restart) (served string, err error) {
	done := v.closeSocketsIfStuck(s.log)
	defer done()
	switch fault := datadir.FaultOf(why.damage); {
	case why.healing != nil:
	case errors.Is(why.damage, cluster.ErrOldMember):
		return "", why.damage
	case s.guard.Replaced() && !s.cfg.ManualRepair && len(s.cfg.Join) > 0:
		s.log.Warn("the data directory was replaced while the node ran; the node restarts with the new directory", "dir", s.cfg.DataDir)
		why.damage = nil
	case fault == "" || s.node.Load().CanHeal(fault) != nil:
		return "", errors.New(fatalText(s.cfg.DataDir, why.damage))
	}
	v.cfg.Timing.Replace = s.policy.Values().ReplaceAfter // an empty directory lacks the stored setting
	served = s.clusterID()
	if served != "" {
		v.cfg.foundNothing() // whatever the directory has now
	}
	limit, cancel := context.WithTimeout(ctx, handOverTime)
	defer cancel()
	if err := s.stop(limit); err != nil {
		s.log.Info("the node did not shut down cleanly before its internal restart; it restarts anyway", "error", err)
	}
	v.stopped = true
	return served, nil
}

// foundNothing keeps a node that has been in a cluster from founding a second one.
func (c *Config) foundNothing() { c.BootstrapExpect = 0 }

// await returns why the parts must stop. It returns nil when ctx ends, or the node is no member any
// more.
func (s *Server) await(ctx context.Context) *restart {
	select {
	case <-ctx.Done():
	case <-s.left:
		s.log.Info("the node has left its cluster")
		wait.For(ctx, leftLinger)
	case <-s.removed:
	case healing := <-s.heal:
		return &restart{healing: &healing}
	case err := <-s.fatal:
		return &restart{damage: err}
	}
	return nil
}

// watchDirectory ends the node's parts when the data directory is replaced.
func (s *Server) watchDirectory(ctx context.Context) {
	for wait.Tick(ctx, guardPause) {
		if err := s.guard.Check(); err != nil {
			s.onFatal(err)
			return
		}
	}
}

// open starts the parts of a node. If its directory is damaged, open waits until the node may heal.
// The parameter last has the stopped parts, if why has damage.
func open(ctx context.Context, cfg Config, last *Server, why restart) (*Server, error) {
	for {
		if why.damage != nil {
			healing, err := last.awaitHealing(ctx, why.damage)
			if ctx.Err() != nil {
				return nil, fmt.Errorf("%w: the node was waiting to heal: %s", context.Cause(ctx), why.damage.Error())
			}
			switch {
			case errors.Is(err, datadir.ErrReplaced):
				last.log.Warn("the files in the data directory may have changed; the node opens them again", "dir", cfg.DataDir)
				why = restart{}
				cfg.foundNothing()
			case err != nil:
				last.log.Error("this node cannot use its data directory and does not heal by itself, so it stops", "reason", err)
				return nil, explain(cfg, why.damage)
			default:
				why = restart{healing: &healing}
			}
		}
		s := &Server{
			cfg: cfg, log: cfg.Logger, started: time.Now(), cpu: cpulimit.New(runtime.GOMAXPROCS(0)),
			fatal: make(chan error, 1), heal: make(chan datadir.Healing, 1), removed: make(chan struct{}),
		}
		if last != nil { // the files may have changed in a way that the running node has refused
			s.secrets, s.clientTLS = last.secrets, last.clientTLS
		}
		err := s.start(ctx, why.healing)
		if err == nil {
			s.log.Info("node is up", "version", cfg.Version, "data", cfg.DataDir, "resp", s.advertised.resp, "http", s.advertised.http,
				"peer", s.advertised.peer, "gossip", s.node.Load().GossipAddr(), "cluster_id", s.node.Load().ClusterID())
			cfg.reach(Listening)
			return s, nil
		}
		released := s.release(ctx)
		if cfg.ManualRepair || datadir.FaultOf(err) == "" || s.advertised.http == "" {
			return nil, explain(cfg, errors.Join(err, released))
		}
		last, why = s, restart{damage: err}
	}
}

// awaitHealing runs a cluster.DamagedNode with the settings of s, whose parts are stopped. Only the
// peer port, gossip and the probes are open meanwhile, so clients go to other nodes.
func (s *Server) awaitHealing(ctx context.Context, damage error) (_ datadir.Healing, err error) {
	var closers []func() error
	defer func() {
		for _, closer := range slices.Backward(closers) {
			_ = closer() // nothing was written, and the next start reports a port that is still taken
		}
		s.serving.Wait()
	}()
	fs := s.guard.FS
	lock, err := datadir.Lock(fs, s.cfg.DataDir)
	if err != nil {
		return datadir.Healing{}, err
	}
	closers = append(closers, lock.Close)

	peer, err := transport.ListenPeer(s.peerConfig(func() string { return s.damagedNode.Load().ClusterID() }, nil))
	if err != nil {
		return datadir.Healing{}, fmt.Errorf("open the peer port: %w", err)
	}
	closers = append(closers, peer.Close)
	cfg := s.clusterConfig(peer)
	cfg.Host.FS = fs
	cfg.PeerAddr, _ = s.cfg.Peer.advertised(peer.Addr(), func() (string, error) { // the system may have chosen another port
		host, _, err := net.SplitHostPort(s.advertised.peer)
		return host, err
	})
	p, err := cluster.OpenDamagedNode(cfg, damage)
	if err != nil {
		return datadir.Healing{}, err
	}
	s.damagedNode.Store(p)
	closers = append(closers, p.Close)
	peer.Handle(transport.KindControl, func(ctx context.Context, from transport.Hello, req []byte) ([]byte, error) {
		return p.HandleControl(ctx, from.NodeID, req)
	})
	s.serve("peer", peer.Serve)

	probes, err := http.New(http.Config{
		Network: s.httpNetwork(), Addr: s.cfg.HTTP.Bind,
		Trusted:  localOrCertified, // the users cannot be read
		Live:     func(context.Context) error { return nil },
		Ready:    func(context.Context) error { return errors.New(p.State().String()) },
		Gatherer: metrics.OfDamagedNode(s.cfg.ID, p), Unavailable: true, Logger: s.log,
	})
	if err != nil {
		return datadir.Healing{}, fmt.Errorf("open the HTTP port: %w", err)
	}
	closers = append(closers, probes.Close)
	s.serve("HTTP", probes.Serve)
	s.cfg.reach(AwaitingHealing)
	return p.Wait(ctx)
}
