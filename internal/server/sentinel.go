package server

import (
	"context"
	"net"
	"time"

	"github.com/raftcask/raftcask/internal/sys/network"
)

// listenSentinel opens the Sentinel port, if the node has one. Package resp serves it.
func (s *Server) listenSentinel(ctx context.Context) error {
	addr := s.cfg.Sentinel.Bind
	if addr == "" {
		return nil
	}
	keepAlive := net.KeepAliveConfig{Enable: true, Idle: time.Minute, Interval: 20 * time.Second, Count: 3}
	port, err := network.OrMachine(s.cfg.Host.Network, keepAlive).Listen(ctx, addr)
	if err != nil {
		return &portError{"Sentinel", "--sentinel-addr", addr, err}
	}
	s.sentinel = port
	return nil
}

// advertiseSentinel determines where clients reach the Sentinel port. A port that listens on all
// addresses gets the host of the Redis port.
func (s *Server) advertiseSentinel() (err error) {
	if s.sentinel == nil {
		return nil
	}
	s.advertised.sentinel, err = s.cfg.Sentinel.advertised(s.sentinel.Addr(), func() (string, error) {
		host, _, err := net.SplitHostPort(s.advertised.resp)
		return host, err
	})
	return err
}
