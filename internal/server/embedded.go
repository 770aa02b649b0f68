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
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// Embedded is a node in the process of another program. It registers nothing for the whole process,
// and it can end without the process.
type Embedded struct{ first *Server }

// StartEmbedded is Start for an Embedded node.
func StartEmbedded(ctx context.Context, cfg Config) (*Embedded, error) {
	cfg.embedded, cfg.newName = true, nameOfAddr(cfg.Gossip)
	s, err := Start(ctx, cfg)
	if err != nil {
		return nil, err
	}
	return &Embedded{s}, nil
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

func (g *Embedded) current() *Server { return g.first.supervisor.current.Load() }

// Wait is Server.Wait. After an error, call Abort instead of Stop.
func (g *Embedded) Wait(ctx context.Context) error { return g.first.Wait(ctx) }

// Stop is Server.Stop.
func (g *Embedded) Stop(ctx context.Context) error { return g.first.Stop(ctx) }

// CutOff closes all sockets of the node for good, as a crash would.
func (g *Embedded) CutOff() { g.first.supervisor.cutOff() }

// Abort ends a node after CutOff, or after an error of Wait. Its sockets are closed already, so the
// node neither votes, acknowledges nor confirms anything more, and the others see it as crashed.
// The rest takes as long as a disk hangs. A store whose write has failed is closed without another
// write.
func (g *Embedded) Abort() error {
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
func (g *Embedded) Serves(ctx context.Context) error {
	s := g.current()
	if err := s.closedBecause(); err != nil {
		return err
	}
	node := s.node.Load()
	if err := node.Ready(); err != nil {
		return err
	}
	// Writes wait for the floor. A member that is down may hold it back, and reads work meanwhile.
	limit, cancel := context.WithTimeout(ctx, firstLevelTime)
	defer cancel()
	_ = node.NeedLevel(limit, keyspace.FloorLevel)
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
func (g *Embedded) Addr(setting string) string {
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
func (g *Embedded) Dial(ctx context.Context) (net.Conn, error) {
	s := g.current()
	if err := s.closedBecause(); err != nil {
		return nil, err
	}
	return new(net.Dialer).DialContext(ctx, "tcp", s.resp.Addr().String())
}

// initPause is the mean time between two tries to found a cluster. The pauses are random, because
// two nodes that try at the same moment stop each other.
const initPause = 400 * time.Millisecond

// Init does what "raftcask cluster init" does. If ctx ends first, the error says what is missing.
func (g *Embedded) Init(ctx context.Context) error {
	missing := "the other nodes have not answered"
	for more := ctx.Err() == nil; more; more = wait.For(ctx, initPause/2+rand.N(initPause)) {
		s := g.current()
		if err := s.closedBecause(); err != nil {
			missing = err.Error()
			continue
		}
		result, err := s.node.Load().Init(ctx, 0)
		if err != nil || result.Done {
			return err
		}
		if ctx.Err() == nil { // otherwise the message may be only about ctx
			missing = cmp.Or(s.reach.describeObstacle(), result.Message)
		}
	}
	return fmt.Errorf("no cluster yet: %s (%w)", missing, context.Cause(ctx))
}
