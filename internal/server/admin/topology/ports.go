package topology

// This file knows the ports of the members, and which of them a client can use. While TLS is added
// to a cluster, that depends on whether the client has TLS.

import (
	"context"
	"net/netip"
	"slices"

	"github.com/raftcask/raftcask/cluster"
	"github.com/raftcask/raftcask/internal/dispatch"
)

// Ports describes a node's ports for clients. The zero value, for a node that has not reported yet,
// suits every client.
type Ports struct {
	RefusesTLS, RefusesPlain bool
	// PlainAddr is where other machines reach --plain-addr, and SentinelAddr where they reach the
	// Sentinel port. Both may be empty.
	PlainAddr, SentinelAddr string
}

func (p Ports) refuses(withTLS bool) bool {
	if withTLS {
		return p.RefusesTLS
	}
	return p.RefusesPlain
}

// NotePorts learns the ports of the members from their reports. A node that does not answer keeps
// its last ones, as a Sentinel that is down stays in the list of the others.
func (s *Finder) NotePorts(status *cluster.ClusterStatus) {
	all := map[string]Ports{}
	for i := range status.Nodes {
		id, v := hexID(status.Nodes[i].RaftID), status.Nodes[i].Vitals
		if v == nil {
			all[id] = s.portsOf(id)
			continue
		}
		all[id] = Ports{RefusesTLS: !v.TLS, RefusesPlain: !v.ServesPlain(), PlainAddr: v.PlainAddr, SentinelAddr: v.SentinelAddr}
	}
	s.ports.Store(&all)
}

func (s *Finder) portsOf(id string) Ports {
	if id == hexID(s.Node.ID()) {
		return s.Own
	}
	if all := s.ports.Load(); all != nil {
		return (*all)[id]
	}
	return Ports{}
}

// usable gives each node an address for a client with or without TLS, and leaves out the nodes that
// have none. If the leader has none, this node stands in for it, because every node takes writes.
func (s *Finder) usable(nodes []Node, withTLS bool) (list []Node) {
	leaderLost := false
	for _, n := range nodes {
		switch ports := s.portsOf(n.ID); {
		case !ports.refuses(withTLS):
		case !withTLS && ports.PlainAddr != "":
			n.Host, n.Port = SplitAddr(ports.PlainAddr)
		default:
			leaderLost = leaderLost || n.Leads
			continue
		}
		list = append(list, n)
	}
	self := slices.IndexFunc(list, func(n Node) bool { return n.ID == hexID(s.Node.ID()) })
	if leaderLost && self >= 0 {
		list[0], list[self] = list[self], list[0]
		list[0].Leads, list[0].Alive = true, nodes[0].Alive
	}
	return list
}

// reachesOnlyThisNode reports whether a client of --plain-addr has come through a Unix socket, or
// through loopback as from a sidecar. The argument is that of dispatch.PlainAddr.
func (s *Finder) reachesOnlyThisNode(plainAddr string) bool {
	if plainAddr == "" || plainAddr == s.Own.PlainAddr {
		return false
	}
	at, err := netip.ParseAddrPort(plainAddr)
	return err != nil || at.Addr().IsLoopback() || s.Own.PlainAddr == ""
}

// alone returns this node as a cluster of its own, at the address to which the client has
// connected.
func (s *Finder) alone(ctx context.Context) (list []Node, ok bool) {
	ok = s.sharedLeader(ctx) != ""
	host, port := SplitAddr(dispatch.PlainAddr(ctx))
	_, peerPort := SplitAddr(s.PeerAddr)
	return []Node{{ID: hexID(s.Node.ID()), Host: host, Port: port, PeerPort: peerPort, Leads: true, Alive: ok}}, ok
}
