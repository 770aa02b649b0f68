package server

// This file finds out why other nodes cannot reach this one: before the start from the settings,
// and afterwards from the absence of their requests. The log, --check, /readyz, init and doctor
// show the result.

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/raftcask/raftcask/internal/server/ownhost"
	"github.com/raftcask/raftcask/internal/sys/machine"
	"github.com/raftcask/raftcask/internal/sys/network"
	"github.com/raftcask/raftcask/internal/sys/vitals"
)

// reachability is what a node knows about the way from other nodes to it.
type reachability struct {
	choice   ownhost.Choice                 // zero if the settings name all hosts; after the start, settingsWatch owns it
	asked    atomic.Bool                    // a request of another node has arrived since the last look
	obstacle atomic.Pointer[vitals.Ignored] // why none arrives, if that is known
}

// describeObstacle returns "" if none is known.
func (r *reachability) describeObstacle() string {
	if f := r.obstacle.Load(); f != nil {
		return f.Text + ". " + strings.TrimSuffix(f.Remedy, ".")
	}
	return ""
}

// withNetworkCause adds to the reason why the node is not ready what keeps it from the other nodes.
func (s *Server) withNetworkCause(notReady error) error {
	if obstacle := s.reach.describeObstacle(); obstacle != "" {
		return fmt.Errorf("%w; %s", notReady, obstacle)
	}
	if s.hasMet() {
		return notReady
	}
	for _, other := range s.view.Latest().Nodes {
		if other.RaftID != s.nodeID {
			return fmt.Errorf("%w; it reaches no other node, for example %s %s", notReady, other.ID, other.Problem)
		}
	}
	return notReady
}

// loopbackFindings returns the settings that keep a port on loopback, probably by mistake. hopeless
// reports that a name is the cause, and that the node certainly cannot join its cluster.
func (c *Config) loopbackFindings(ctx context.Context) (found []vitals.Ignored, hopeless bool) {
	for _, name := range c.ownNames() {
		ip := c.resolve(ctx, name.host)
		if name.bound && isDisguisedLoopback(name.host, ip) {
			found = append(found, vitals.Ignored{
				Logged: true, Text: fmt.Sprintf("%s: %s resolves to %s on this machine, where no other machine reaches the port", name.flag, name.host, ip),
				Remedy: "Give the setting this machine's IP address, or correct the name in /etc/hosts.",
			})
		}
	}
	peer, peerByName := c.confinement(ctx, "--peer", c.Peer)
	gossip, gossipByName := c.confinement(ctx, "--gossip", c.Gossip)
	if peer == "" && gossip == "" {
		return found, false
	}
	seed, certain := c.remoteSeed(ctx)
	if seed == "" {
		return found, false
	}
	settings := strings.Trim(peer+", "+gossip, ", ")
	return append(found, vitals.Ignored{
		Logged: true, Harmful: true, Text: fmt.Sprintf("--join names %s, but no other machine can reach this node on loopback: %s", seed, settings),
		Remedy: "Give each of these settings this machine's IP address on your network.",
	}), certain && (peerByName || gossipByName)
}

// confinement returns the setting that keeps other machines from a port, with its value, or "".
func (c *Config) confinement(ctx context.Context, flagPrefix string, port Address) (setting string, byName bool) {
	if Loopback(port.Advertise) {
		return flagPrefix + "-advertise " + hostOf(port.Advertise), false
	}
	host := hostOf(port.Bind)
	ip := c.resolve(ctx, host)
	if !ip.IsLoopback() {
		return "", false
	}
	behindProxy := port.Advertise != "" && !c.resolve(ctx, hostOf(port.Advertise)).IsLoopback()
	switch {
	case behindProxy:
		return "", false
	case isDisguisedLoopback(host, ip):
		return fmt.Sprintf("%s-addr %s (%s here; see /etc/hosts)", flagPrefix, host, ip), true
	}
	return flagPrefix + "-addr " + host, false
}

// remoteSeed returns an address of --join that is on another machine, or else one whose name is
// unknown, which is not certain.
func (c *Config) remoteSeed(ctx context.Context) (seed string, certain bool) {
	ctx, cancel := context.WithTimeout(ctx, ownhost.LookupTimeout)
	defer cancel()
	for _, addr := range c.Join {
		ip := c.resolve(ctx, hostOf(addr))
		if !ip.IsValid() {
			seed = cmp.Or(seed, addr)
		} else if !isOwn(ip) {
			return addr, true
		}
	}
	return seed, false
}

func isOwn(ip netip.Addr) bool {
	if ip.IsLoopback() || ip.IsUnspecified() {
		return true
	}
	own, _ := machine.Addresses() // after an error, every address counts as remote
	return slices.ContainsFunc(own, func(a machine.Address) bool { return a.Addr() == ip })
}

// isDisguisedLoopback reports whether host stands for loopback without saying so. Debian and Ubuntu
// map a machine's own name to 127.0.1.1.
func isDisguisedLoopback(host string, ip netip.Addr) bool {
	return ip.IsLoopback() && net.ParseIP(host) == nil && !strings.Contains(strings.ToLower(host), "localhost")
}

// resolve returns the address that a listener would use for a host. It is invalid if there is none.
func (c *Config) resolve(ctx context.Context, host string) netip.Addr {
	if ip, err := netip.ParseAddr(host); err == nil || host == "" {
		return ip
	}
	ctx, cancel := context.WithTimeout(ctx, ownhost.LookupTimeout)
	defer cancel()
	ips, err := network.LookupOf(c.Host.Network)(ctx, host)
	if err != nil || len(ips) == 0 {
		return netip.Addr{}
	}
	firstIPv4 := slices.IndexFunc(ips, func(ip netip.Addr) bool { return ip.Unmap().Is4() })
	return ips[max(firstIPv4, 0)].Unmap()
}

// warnOfLoopback logs the findings about the settings, and keeps them for doctor and init.
func (s *Server) warnOfLoopback(ctx context.Context) {
	found, _ := s.cfg.loopbackFindings(ctx)
	for _, f := range found {
		s.log.Warn(f.Text + ". " + f.Remedy)
		if f.Harmful {
			s.reach.obstacle.Store(&f)
		} else {
			s.cfg.Sources.Ignored = append(slices.Clone(s.cfg.Sources.Ignored), f)
		}
	}
}

// unreachedLooks is how often other nodes must answer without asking back, before that is reported.
// Each node asks all others for their status once a second, but after a crash and a move, gossip
// takes some seconds to accept the new address.
const unreachedLooks = 5

// lookAtReachability reports a node that reaches others, and is not reached. If its address has
// worked since the start, the settings are not to blame.
func (w *settingsWatch) lookAtReachability() {
	asked := w.reach.asked.Swap(false)
	if asked {
		w.reached++
		w.unreached = 0
	}
	// The first requests to a member may have come by its previous address.
	isNew := w.savedClusterID == ""
	confirmed := w.reached > unreachedLooks || (isNew && w.reached > 0)
	if err := w.reach.choice.Save(w.cfg.Host.Disk(), w.cfg.DataDir, confirmed); err != nil {
		w.log.Debug("cannot save the advertised address; trying again", "error", err)
	}
	if !asked && w.hasMet() {
		w.unreached++
	} else if confirmed {
		w.unreached = 0 // in a partition, nobody answers and nobody asks
	}
	switch unreached := w.unreached >= unreachedLooks; {
	case unreached && confirmed:
		w.reach.obstacle.Store(&vitals.Ignored{
			Harmful: true, Text: "this node reaches others, but they no longer reach it at its advertised address " + w.advertised.peer,
			Remedy: "If the machine has lost that address, restart the node. Otherwise check the firewall.",
		})
	case unreached:
		w.reach.choice.NoteUnreached()
		w.reach.obstacle.CompareAndSwap(nil, &vitals.Ignored{
			Harmful: true, Text: "this node reaches others, but none has reached it at its advertised address " + w.advertised.peer,
			Remedy: "Set --peer-addr and --gossip-addr, or behind NAT --peer-advertise, to an address that they reach, and check the firewall.",
		})
	case asked || confirmed:
		w.reach.obstacle.Store(nil)
	}
	if obstacle := w.reach.obstacle.Load(); obstacle != nil {
		w.found = append(w.found, *obstacle)
	}
}
