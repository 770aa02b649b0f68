package network

import (
	"errors"
	"net"
	"testing"
)

func TestSocketsForgetOnlyClosedConnections(t *testing.T) {
	sockets := Track(nil)
	l, err := sockets.Listen(t.Context(), "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	connect := func() []net.Conn {
		dialed, err := sockets.Dial(t.Context(), l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		accepted, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		return []net.Conn{dialed, accepted}
	}
	lasting := connect()
	for range 3 * sweepSlack {
		for _, conn := range connect() {
			conn.Close()
		}
	}
	if len(sockets.all) > 2*sweepSlack {
		t.Errorf("%d sockets are kept for 3 open ones", len(sockets.all))
	}
	sockets.CutOff()
	for _, conn := range lasting {
		if _, err := conn.(*net.TCPConn).Write([]byte("x")); !errors.Is(err, net.ErrClosed) { // rawtcp needs that type
			t.Errorf("a write after CutOff: %v", err)
		}
	}
	if _, err := sockets.Dial(t.Context(), l.Addr().String()); !errors.Is(err, net.ErrClosed) {
		t.Errorf("a dial after CutOff: %v", err)
	}
}
