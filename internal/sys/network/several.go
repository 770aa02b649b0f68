package network

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"sync"

	"github.com/raftcask/raftcask/internal/sys/native"
)

// Split returns the addresses in a list with commas. The path of a Unix socket may have commas too,
// so it ends only before a part with a colon.
func Split(list string) (addrs []string) {
	if list == "" {
		return nil
	}
	inPath := false
	for part := range strings.SplitSeq(list, ",") {
		if inPath && !strings.Contains(part, ":") {
			addrs[len(addrs)-1] += "," + part
			continue
		}
		part = strings.TrimLeft(part, " \t\r\n")
		addrs = append(addrs, part)
		inPath = IsUnix(part) || strings.HasPrefix(part, "/")
	}
	return addrs
}

// Addrs has the addresses of a listener, in the order of its list. As a net.Addr, it stands for the
// main one.
type Addrs []net.Addr

// AddrsOf returns all addresses for which the Addr of a listener stands.
func AddrsOf(addr net.Addr) Addrs {
	if all, ok := addr.(Addrs); ok {
		return all
	}
	return Addrs{addr}
}

// Main returns the index of the first address that other machines can reach, or else 0.
func (a Addrs) Main() int {
	return max(0, slices.IndexFunc(a, func(addr net.Addr) bool {
		tcp, ok := addr.(*net.TCPAddr)
		return ok && !tcp.IP.IsLoopback()
	}))
}

// Network implements net.Addr.
func (a Addrs) Network() string { return a[a.Main()].Network() }

func (a Addrs) String() string { return a[a.Main()].String() }

// ListenError says which address of a list could not be opened.
type ListenError struct {
	Addr string
	Err  error
}

func (e *ListenError) Error() string { return e.Err.Error() }
func (e *ListenError) Unwrap() error { return e.Err }

// several joins listeners into one, so that a port has the same rules and limits at each address.
// Each listener has a goroutine, which holds at most one connection that Accept has not taken.
type several struct {
	listeners []net.Listener
	addrs     Addrs
	accepted  chan accepted
	open      context.Context
	shut      context.CancelFunc
	accepting sync.WaitGroup
}

type accepted struct {
	conn net.Conn
	err  error
}

// listenOnAll opens all addresses, or none.
func listenOnAll(ctx context.Context, n Network, addrs []string) (net.Listener, error) {
	s := &several{accepted: make(chan accepted)}
	s.open, s.shut = context.WithCancel(context.Background())
	for _, addr := range addrs {
		l, err := n.Listen(ctx, addr)
		if same := s.alreadyOpen(err); same != nil {
			s.addrs = append(s.addrs, same)
			continue
		}
		if err != nil {
			return nil, errors.Join(&ListenError{addr, err}, s.Close())
		}
		s.listeners, s.addrs = append(s.listeners, l), append(s.addrs, l.Addr())
	}
	for _, l := range s.listeners {
		s.accepting.Go(func() { s.acceptFrom(l) })
	}
	return s, nil
}

// alreadyOpen returns the address of s that has caused err, or nil. A list may name an address
// twice, as localhost and 127.0.0.1 do.
func (s *several) alreadyOpen(err error) net.Addr {
	failed, ok := errors.AsType[*net.OpError](err)
	if !ok || failed.Addr == nil || !errors.Is(err, native.ErrAddrInUse) {
		return nil
	}
	for _, addr := range s.addrs {
		if addr.String() == failed.Addr.String() {
			return addr
		}
	}
	return nil
}

// acceptFrom passes errors on too: the caller of Accept decides whether to pause or to give up.
func (s *several) acceptFrom(l net.Listener) {
	for s.open.Err() == nil {
		conn, err := l.Accept()
		select {
		case s.accepted <- accepted{conn, err}:
		case <-s.open.Done():
			if err == nil {
				_ = conn.Close() // it was never used
			}
		}
	}
}

func (s *several) Accept() (net.Conn, error) {
	select {
	case next := <-s.accepted:
		return next.conn, next.err
	case <-s.open.Done():
		return nil, net.ErrClosed
	}
}

func (s *several) Addr() net.Addr { return s.addrs }

func (s *several) Close() (err error) {
	s.shut()
	for _, l := range s.listeners {
		err = errors.Join(err, l.Close())
	}
	s.accepting.Wait()
	return err
}
