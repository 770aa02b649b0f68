package server

import (
	"net"

	"github.com/raftcask/raftcask/internal/api/console"
	"github.com/raftcask/raftcask/internal/api/consul"
	"github.com/raftcask/raftcask/internal/api/resp"
	"github.com/raftcask/raftcask/internal/api/web"
	"github.com/raftcask/raftcask/internal/server/admin/doctor"
	"github.com/raftcask/raftcask/internal/sys/network"
	"github.com/raftcask/raftcask/internal/sys/vitals"
)

// openRoutes returns the routes of the HTTP port that run commands, or nil if they are switched off.
// The Redis port must be open.
func (s *Server) openRoutes() *web.Router {
	if s.cfg.HTTPAPI == "off" {
		return nil
	}
	cfg := web.Config{
		Dispatcher: s.dispatcher, Local: resp.Local, MaxConns: s.cfg.MaxClients,
		NeedCertificate: s.cfg.needsCertificates(), Open: s.cfg.HTTPAPI == "open", Names: s.hostNames,
	}
	for _, addr := range network.AddrsOf(s.resp.Addr()) {
		if tcp, ok := addr.(*net.TCPAddr); ok {
			cfg.RedisIPs = append(cfg.RedisIPs, tcp.IP)
		}
	}
	d := web.New(cfg)
	console.Mount(d, console.Config{
		Node: s.cfg.ID, Clients: s.resp.ClientLines,
		Queues: func() []vitals.Queue { return doctor.QueuesOf(s.view.Latest().Nodes) },
	})
	consul.Mount(d, consul.Config{
		Node: s.cfg.ID, MaxValueBytes: s.cfg.Engine.MaxValueBytes, Members: s.peerAddrs, Feed: s.dispatcher.Feed, Ready: s.ready,
	})
	return d
}

// peerAddrs returns the peer addresses of the leader that this node knows, or "", and of all members.
func (s *Server) peerAddrs() (leader string, all []string) {
	node := s.node.Load()
	id, _, _, known := node.Group().Leader()
	for _, member := range node.Places() {
		if known && member.RaftID == id {
			leader = member.PeerAddr
		}
		all = append(all, member.PeerAddr)
	}
	return leader, all
}

// hostNames returns the hosts by which the node tells clients to reach it.
func (s *Server) hostNames() (names []string) {
	for _, addr := range []string{s.advertised.http, s.advertised.resp} {
		if host, _, err := net.SplitHostPort(addr); err == nil {
			names = append(names, host)
		}
	}
	return names
}
