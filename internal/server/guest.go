package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"strings"
	"time"

	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// Guest is a node in the process of another program. It registers nothing for the whole process,
// and it can end without the process.
type Guest struct{ first *Server }

// StartGuest is Start for a Guest. If inits is true, the node does what "raftcask cluster init"
// does, because a program has no operator at its first start.
func StartGuest(ctx context.Context, cfg Config, inits bool) (*Guest, error) {
	cfg.guest, cfg.inits, cfg.newName = true, inits, nameOfAddr(cfg.Gossip)
	s, err := Start(ctx, cfg)
	if err != nil {
		return nil, err
	}
	return &Guest{s}, nil
}

// nameOfAddr returns a name by which a node that has lost its directory takes its old place. It is
// empty if the address may be another one at the next start.
func nameOfAddr(gossip Address) string {
	host, port, _ := net.SplitHostPort(cmp.Or(gossip.Advertise, gossip.Bind)) // the settings have checked both
	if port == "0" {
		_, port, _ = net.SplitHostPort(gossip.Bind)
	}
	if host == "" || net.ParseIP(host).IsUnspecified() {
		host, _ = os.Hostname()
	}
	name := strings.ReplaceAll(host, ":", ".") + "-" + port
	if host == "" || port == "0" || datadir.CheckName(name) != nil {
		return ""
	}
	return name
}

func (g *Guest) current() *Server { return g.first.supervisor.current.Load() }

// Wait is Server.Wait. After an error, call Abort instead of Stop.
func (g *Guest) Wait(ctx context.Context) error { return g.first.Wait(ctx) }

// Stop is Server.Stop.
func (g *Guest) Stop(ctx context.Context) error { return g.first.Stop(ctx) }

// CutOff closes all sockets of a node whose Stop takes too long.
func (g *Guest) CutOff() { g.first.supervisor.cutOff() }

// Abort ends a node after an error of Wait. Its sockets are closed already, so the node neither
// votes, acknowledges nor confirms anything more, and the others see it as crashed. The rest takes
// as long as a disk hangs. A store whose write has failed is closed without another write.
func (g *Guest) Abort() error {
	stopped := g.first.supervisor.halt()
	if stopped {
		return nil
	}
	s := g.current()
	cutOff := make(chan error, 1)
	go func() { cutOff <- s.peer.Close() }() // it waits for handlers, which may wait for the node's end
	over, cancel := context.WithCancel(context.Background())
	cancel() // no time for a handover
	released := s.release(over)
	return errors.Join(<-cutOff, released)
}

// Serves returns nil if the node is a member, and has applied what its leader has committed.
func (g *Guest) Serves(ctx context.Context) error {
	s := g.current()
	if err := s.closedBecause(); err != nil {
		return err
	}
	node := s.node.Load()
	if why := s.lacks.Load(); why != nil && node.ClusterID() == "" {
		return errors.New("the node is in no cluster yet: " + *why)
	}
	if err := node.Ready(); err != nil && node.ClusterID() == "" && !s.cfg.inits && s.cfg.BootstrapExpect == 0 {
		return fmt.Errorf("%w; it only joins one that exists, because Join does not list several nodes, or JoinOnly is set", err)
	}
	if err := node.Ready(); err != nil {
		return err
	}
	// The SDK's writes have receipts only from level 1 on. An old member may hold the level back.
	limit, cancel := context.WithTimeout(ctx, firstLevelTime)
	defer cancel()
	_ = node.NeedLevel(limit, 1)
	return node.Freshen(ctx)
}

// closedBecause returns nil unless the parts are stopped, or about to stop.
func (s *Server) closedBecause() error {
	if p := s.damagedNode.Load(); p != nil {
		return errors.New(p.State().String())
	}
	if s.stopping.Load() {
		return errors.New("the node is stopping, or starting anew")
	}
	return nil
}

// firstLevelTime is far more than a new cluster needs to reach its feature level.
const firstLevelTime = 2 * time.Second

// Addr returns the address that the node tells others for the port of a setting, such as resp-addr.
// It is empty if the node has no such port.
func (g *Guest) Addr(setting string) string {
	switch s := g.current(); setting {
	case "resp-addr":
		return s.advertised.resp
	case "http-addr":
		return s.advertised.http
	case "sentinel-addr":
		return s.advertised.sentinel
	case "peer-addr":
		return s.advertised.peer
	case "gossip-addr":
		return s.node.Load().GossipAddr()
	case "etcd-addr":
		_, addr, _ := strings.Cut(s.etcd.url, "://")
		return addr
	}
	return ""
}

// Dial connects to the RESP port. It refuses while that is closed: another program may have it.
func (g *Guest) Dial(ctx context.Context) (net.Conn, error) {
	s := g.current()
	if err := s.closedBecause(); err != nil {
		return nil, err
	}
	return new(net.Dialer).DialContext(ctx, "tcp", s.resp.Addr().String())
}

// initPause is the mean time between two tries to found a cluster. The pauses are random, because
// two nodes that try at the same moment stop each other.
const initPause = 400 * time.Millisecond

// Join may list only a minority of a living cluster, so a new node first waits whether that cluster
// contacts it. Members look for a lost one about once a second. Off loopback, silent machines
// delay that by 2 s, and members of release 0.8 pause for up to 7.5 s.
const (
	listenOnLoopback = 3 * time.Second
	listenOnNetwork  = 10 * time.Second
)

// initCluster founds a cluster when all nodes of Join have met, unless one of them knows a cluster.
func (s *Server) initCluster(ctx context.Context) {
	node := s.node.Load()
	if node.ClusterID() != "" {
		return
	}
	listen := listenOnNetwork
	if Loopback(s.cfg.Gossip.Bind) {
		listen = listenOnLoopback
	}
	s.lacks.Store(new(fmt.Sprintf("it waits %v for an existing cluster to contact it", listen)))
	wait.For(ctx, listen)
	for wait.For(ctx, initPause/2+rand.N(initPause)) {
		result, err := node.Init(ctx, 0)
		if strings.HasPrefix(result.Message, "created") { // it may be a mistake, if volumes are not mounted
			s.log.Warn("all nodes of Join had empty data directories, so they have " + result.Message)
		}
		if err != nil || result.Done { // it refuses only a read replica
			s.lacks.Store(nil)
			return
		}
		s.lacks.Store(new(cmp.Or(s.reach.describeObstacle(), result.Message)))
	}
}

// warnOfSecondCluster logs, once, that the cluster has members which Join does not list. A founding
// waits only for the listed ones, so it could leave the data of the others behind.
func (s *Server) warnOfSecondCluster(ctx context.Context) {
	for wait.Tick(ctx, time.Second) {
		if len(s.node.Load().Places()) > len(s.cfg.Join) {
			s.log.Warn("the cluster has more members than Join lists: set JoinOnly from now on; " +
				"otherwise, if the nodes of Join lose their data, they may create a second cluster")
			return
		}
	}
}
