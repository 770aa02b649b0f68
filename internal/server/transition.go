package server

import (
	"crypto/tls"
	"net"
	"net/netip"

	"github.com/raftcask/raftcask/internal/command/acl"
	"github.com/raftcask/raftcask/internal/server/admin/topology"
	"github.com/raftcask/raftcask/internal/sys/network"
	"github.com/raftcask/raftcask/internal/sys/vitals"
)

// needsCertificates reports whether the ports refuse clients without a certificate.
func (c *Config) needsCertificates() bool { return c.ClientTLS.CA != "" && !c.Optional.Certificate }

// portTLS returns the TLS of the ports for Redis, Sentinel and etcd, or nil.
func (s *Server) portTLS() *tls.Config {
	secure := s.clientTLS.config(s.cpu.Pace)
	if s.cfg.Optional.Certificate {
		return certificateOptional(secure)
	}
	return secure
}

// httpNetwork returns the network of the HTTP port, which adds that port's TLS.
func (s *Server) httpNetwork() network.Network {
	return s.transition.SecureNetwork(network.OrMachine(s.cfg.Host.Network, net.KeepAliveConfig{}),
		"HTTP", certificateOptional(s.clientTLS.config(s.cpu.Pace)))
}

// ownPorts describes this node's ports for the answers to SENTINEL and CLUSTER.
func (s *Server) ownPorts() topology.Ports {
	hasTLS := s.clientTLS != nil
	return topology.Ports{
		RefusesTLS: !hasTLS, RefusesPlain: hasTLS && !s.cfg.Optional.TLS,
		PlainAddr: advertisedPlain(s.cfg.ClientTLS.PlainAddr, s.advertised.resp), SentinelAddr: s.advertised.sentinel,
	}
}

// advertisedPlain returns the first address of --plain-addr that the clients of the advertised
// Redis port can reach too, or "".
func advertisedPlain(list, resp string) string {
	for _, addr := range network.Split(list) {
		host, port, err := net.SplitHostPort(addr)
		switch ip, _ := netip.ParseAddr(host); {
		case err != nil || network.IsUnix(addr) || port == "0":
		case host == "" || ip.IsUnspecified():
			return net.JoinHostPort(hostOf(resp), port)
		case !Loopback(addr) || Loopback(resp):
			return addr
		}
	}
	return ""
}

// lackingClients lists the clients that the end of a change of security would lock out. Once the
// cluster has further users, its operator is probably about to give default a password.
func (s *Server) lackingClients(users *acl.Users) (lists []vitals.Lacking) {
	if s.cfg.Optional.TLS {
		lists = append(lists, s.transition.Lacking(vitals.LacksTLS))
	}
	if s.cfg.Optional.Certificate {
		lists = append(lists, s.transition.Lacking(vitals.LacksCertificate))
	}
	if users.Find(acl.Default).Open() && len(users.Names()) > 1 {
		lists = append(lists, s.transition.Lacking(vitals.LacksPassword))
	}
	return lists
}
