package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/raftcask/raftcask/internal/server/ownhost"
	"github.com/raftcask/raftcask/internal/sys/native"
	"github.com/raftcask/raftcask/internal/sys/network"
	"github.com/raftcask/raftcask/internal/sys/vitals"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// advertise determines the addresses at which clients and other nodes reach this node.
func (s *Server) advertise(ctx context.Context) error {
	ownHost := func() (string, error) { return s.ownHost(ctx) }
	for _, port := range []struct {
		to   *string
		addr Address
		on   net.Addr
	}{
		{&s.advertised.peer, s.cfg.Peer, s.peer.Addr()},
		{&s.advertised.resp, s.cfg.Resp, s.resp.Addr()},
		{&s.advertised.http, s.cfg.HTTP, s.http.Addr()},
	} {
		addr, err := port.addr.advertised(port.on, ownHost)
		if err != nil {
			return err
		}
		*port.to = addr
	}
	if err := s.advertiseGossip(ctx); err != nil {
		return err
	}
	s.warnOfPassingAddresses()
	return s.advertiseSentinel()
}

// warnOfPassingAddresses logs the advertised addresses that may stop working while the node runs,
// and keeps them for doctor.
func (s *Server) warnOfPassingAddresses() {
	const remedy = "Give --peer-advertise, --resp-advertise and --http-advertise an address that only this machine has, and that lasts."
	warn := func(harmful bool, text string) {
		s.log.Warn(text + ". " + remedy)
		s.cfg.Sources.Ignored = append(slices.Clone(s.cfg.Sources.Ignored), vitals.Ignored{Logged: true, Harmful: harmful, Text: text, Remedy: remedy})
	}
	hosts := []string{hostOf(s.advertised.peer), hostOf(s.advertised.resp), hostOf(s.advertised.http), hostOf(s.cfg.Gossip.Advertise)}
	if i := slices.IndexFunc(hosts, ownhost.IsTemporary); i >= 0 {
		warn(true, "this node advertises "+hosts[i]+", a temporary IPv6 address, and drops out when that expires")
	}
	if choice := s.reach.choice; choice.MayBeShared {
		warn(false, fmt.Sprintf("this node advertises %s of its loopback interface, and drops out if other machines get that address too, as behind a balancer", choice.Host))
	}
}

// advertiseGossip replaces a name that is loopback on this machine. Others resolve the names of the
// remaining ports themselves, but gossip tells them an IP address.
func (s *Server) advertiseGossip(ctx context.Context) error {
	gossip := &s.cfg.Gossip
	name := hostOf(cmp.Or(gossip.Advertise, s.advertised.peer))
	bound := s.cfg.resolve(ctx, hostOf(gossip.Bind))
	everywhere := hostOf(gossip.Bind) == "" || bound.IsUnspecified()
	usesName := everywhere || gossip.Advertise != ""
	if !usesName || bound.IsLoopback() || !isDisguisedLoopback(name, s.cfg.resolve(ctx, name)) {
		return nil
	}
	_, port, err := net.SplitHostPort(cmp.Or(gossip.Advertise, gossip.Bind))
	host := hostOf(gossip.Bind)
	if everywhere {
		host, err = s.ownHost(ctx)
	}
	gossip.Advertise = net.JoinHostPort(host, port)
	return err
}

// ownHost returns the host for ports that listen on all addresses. It may wait for the network.
func (s *Server) ownHost(ctx context.Context) (_ string, err error) {
	if !s.reach.choice.Host.IsValid() {
		s.reach.choice, err = ownhost.Await(ctx, s.log, func() (ownhost.Facts, error) { return s.cfg.networkFacts(ctx) })
	}
	return s.reach.choice.Host.String(), err
}

func (c *Config) networkFacts(ctx context.Context) (ownhost.Facts, error) {
	return ownhost.Gather(ctx, c.Host.Disk(), c.DataDir, c.Join)
}

// hostOf returns "" unless addr is host:port.
func hostOf(addr string) string {
	host, _, _ := net.SplitHostPort(addr)
	return host
}

// advertised returns the address that this node tells others for a port. The parameter actual is
// the address on which the port listens. If the configuration names no host, ownHost is asked.
func (a Address) advertised(actual net.Addr, ownHost func() (string, error)) (string, error) {
	_, port, err := net.SplitHostPort(actual.String())
	if err != nil {
		return "", fmt.Errorf("own address %s: %w", actual, err)
	}
	given := cmp.Or(a.Advertise, strings.Split(a.Bind, ",")[network.AddrsOf(actual).Main()])
	host, givenPort, err := net.SplitHostPort(given)
	if err != nil {
		return "", fmt.Errorf("address %q: %w", given, err)
	}
	if n, err := strconv.Atoi(givenPort); err == nil && n != 0 && a.Advertise != "" {
		port = givenPort // the network may translate ports, and only the operator knows the result
	}
	if ip, _ := netip.ParseAddr(host); host == "" || ip.IsUnspecified() { // all addresses of this machine
		if host, err = ownHost(); err != nil {
			return "", err
		}
	}
	return net.JoinHostPort(host, port), nil
}

// networkPause is the time between two lookups of an unknown name.
const networkPause = 500 * time.Millisecond

// ownName is a host name that a node must resolve before it can start.
type ownName struct {
	flag, host string
	bound      bool // the node listens there
}

// ownNames returns the names to listen on, and the one that gossip advertises: gossip takes only IP
// addresses. Others resolve the remaining advertised names when they connect.
func (c *Config) ownNames() (names []ownName) {
	add := func(flag, list string, bound bool) {
		for _, addr := range slices.DeleteFunc(network.Split(list), network.IsUnix) {
			host, _, _ := net.SplitHostPort(addr) // listening reports a wrong address
			if _, err := netip.ParseAddr(host); err != nil && host != "" {
				names = append(names, ownName{flag, host, bound})
			}
		}
	}
	add("--resp-addr", c.Resp.Bind, true)
	add("--plain-addr", c.ClientTLS.PlainAddr, true)
	add("--etcd-addr", c.Etcd.Bind, true)
	add("--sentinel-addr", c.Sentinel.Bind, true)
	add("--http-addr", c.HTTP.Bind, true)
	add("--peer-addr", c.Peer.Bind, true)
	add("--gossip-addr", c.Gossip.Bind, true)
	add("--gossip-advertise", c.Gossip.Advertise, false)
	if host, _, _ := net.SplitHostPort(c.Gossip.Bind); c.Gossip.Advertise == "" && (host == "" || net.ParseIP(host).IsUnspecified()) {
		add("--peer-advertise", c.Peer.Advertise, false) // gossip takes the host of the peer port
	}
	return names
}

// usable returns an error if the name is unknown. A name to listen on must also stand for an
// address of this machine: after a move, name servers have the old address for a while.
func (n ownName) usable(ctx context.Context) error {
	if _, err := net.DefaultResolver.LookupHost(ctx, n.host); err != nil || !n.bound {
		return err
	}
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", net.JoinHostPort(n.host, "0"))
	if errors.Is(err, native.ErrForeignAddr) {
		return err
	}
	if err == nil {
		_ = listener.Close() // nobody has connected
	}
	return nil // listening on the real port reports other errors
}

// awaitNames waits until the node's own names are usable. In Kubernetes and with DHCP, the name
// server learns a name only after the machine has started.
func awaitNames(ctx context.Context, log *slog.Logger, names []ownName) error {
	for _, name := range names {
		var said time.Time
		for err := name.usable(ctx); err != nil; err = name.usable(ctx) {
			if time.Since(said) > time.Minute && ctx.Err() == nil {
				log.Warn("waiting until the name in "+name.flag+" resolves to an address of this machine", "name", name.host, "error", err)
				said = time.Now()
			}
			if !wait.For(ctx, networkPause) {
				return context.Cause(ctx)
			}
		}
	}
	return nil
}
