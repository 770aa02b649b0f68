package server

// Whole nodes in virtual time, and members that only seem to be absent.

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftcask/raftcask/cluster"
	"github.com/raftcask/raftcask/internal/sys/network"
)

// gossipWall is the network of a machine, without the gossip to and from the address in blocked.
type gossipWall struct {
	network.Network
	ip      string
	blocked *atomic.Value
}

func (w gossipWall) drops(to string) bool {
	blocked, _ := w.blocked.Load().(string)
	ip, isGossip := strings.CutSuffix(to, ":10379")
	return isGossip && (w.ip == blocked || ip == blocked)
}

func (w gossipWall) Dial(ctx context.Context, addr string) (net.Conn, error) {
	if w.drops(addr) {
		return nil, errors.New("a firewall refuses it")
	}
	return w.Network.Dial(ctx, addr)
}

func (w gossipWall) ListenPacket(ctx context.Context, addr string) (net.PacketConn, error) {
	c, err := w.Network.ListenPacket(ctx, addr)
	return walledPackets{c, w}, err
}

type walledPackets struct {
	net.PacketConn
	wall gossipWall
}

func (p walledPackets) WriteTo(b []byte, to net.Addr) (int, error) {
	if p.wall.drops(to.String()) {
		return len(b), nil
	}
	return p.PacketConn.WriteTo(b, to)
}

// votes reports whether the leader counts a machine among the voters.
func (r *rack) votes(m *rackMachine) bool {
	return slices.ContainsFunc(r.leader().node().Members(r.t.Context()).Members, func(s cluster.Status) bool {
		return s.RaftID == m.node().ID() && s.Vote == cluster.Voter
	})
}

func TestVoterThatOnlyGossipMissesGetsTheWholeWait(t *testing.T) {
	t.Parallel()
	var blocked atomic.Value
	wall := func(cfg *Config) {
		ip, _, _ := strings.Cut(cfg.Resp.Bind, ":")
		cfg.Host.Network = gossipWall{cfg.Host.Network, ip, &blocked}
	}
	withRack(t, 3, wall, func(r *rack) {
		leader, standby := r.leader(), r.add()
		r.await("the standby is ready", standby.ready)
		r.kill(standby)
		standby.change = func(cfg *Config) { cfg.BootstrapExpect, cfg.Policy.Voters = 0, 3; wall(cfg) }
		r.start(standby)
		r.await("the standby is ready", standby.ready)
		blocked.Store(leader.ip.String())
		time.Sleep(45 * time.Second)
		r.kill(leader)
		began := time.Now()
		r.await("the standby votes", func() bool { return r.votes(standby) })
		if took := time.Since(began); took < 20*time.Second {
			r.t.Errorf("the voter got only %s to come back", took)
		}
	})
}
