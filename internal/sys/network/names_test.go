package network

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/rig/vtime"
)

// site has one name, "node", and machines that answer, refuse, or are silent.
type site struct {
	Network
	named   atomic.Value // the name's address; "" while the name server is silent
	answers atomic.Value // the only machine that answers
	refuses atomic.Value
}

type connTo struct {
	net.Conn
	addr string
}

func (c connTo) RemoteAddr() net.Addr {
	return net.TCPAddrFromAddrPort(netip.MustParseAddrPort(c.addr))
}

func (s *site) lookup(ctx context.Context, _ string) ([]netip.Addr, error) {
	if s.named.Load() == "" {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	time.Sleep(time.Millisecond)
	return []netip.Addr{netip.MustParseAddr(s.named.Load().(string))}, nil
}

func (s *site) Dial(ctx context.Context, addr string) (net.Conn, error) {
	host, port, _ := net.SplitHostPort(addr)
	if host == "node" {
		addrs, err := s.lookup(ctx, host)
		if err != nil {
			return nil, err
		}
		host = addrs[0].String()
	}
	switch host {
	case s.answers.Load():
		return connTo{addr: net.JoinHostPort(host, port)}, nil
	case s.refuses.Load():
		return nil, syscall.ECONNREFUSED
	}
	<-ctx.Done()
	return nil, ctx.Err()
}

func TestNodeIsReachedWithoutTheNameServerAndFollowedWhenItMoves(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		s := new(site)
		names := NewNames(s, s.lookup, func(fn func(context.Context)) { go fn(t.Context()) })
		for _, step := range []struct{ what, named, answers, refuses, want string }{
			{"the first dial", "10.0.0.1", "10.0.0.1", "", "10.0.0.1:1"},
			{"the name server is silent", "", "10.0.0.1", "", "10.0.0.1:1"},
			{"the node has crashed too", "", "", "10.0.0.1", "refused"},
			{"it is back", "", "10.0.0.1", "", "10.0.0.1:1"},
			{"it has moved, and its old machine is off", "10.0.0.2", "10.0.0.2", "", "10.0.0.2:1"},
			{"the name server is silent again", "", "10.0.0.2", "", "10.0.0.2:1"},
		} {
			s.named.Store(step.named)
			s.answers.Store(step.answers)
			s.refuses.Store(step.refuses)
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
			conn, err := names.Dial(ctx, "node:1")
			cancel()
			got := "refused"
			if err == nil {
				got = conn.RemoteAddr().String()
			} else if !errors.Is(err, syscall.ECONNREFUSED) {
				got = err.Error()
			}
			if got != step.want {
				t.Errorf("%s: %s, want %s", step.what, got, step.want)
			}
			time.Sleep(lookupTimeout + time.Second)
		}
	})
}
