package netfault

import (
	"errors"
	"io"
	"net"
	"os"
	"syscall"
	"testing"
	"time"
)

// far is a deadline that passes only if a test fails. near is how long a test waits for data that
// must not arrive.
const (
	far  = 20 * time.Second
	near = 100 * time.Millisecond
)

// pair is a network with two nodes, "a" and "b". It has both ends of a TCP connection that node "a"
// has opened, and a UDP socket of each node.
type pair struct {
	t          *testing.T
	network    *Network
	a, b       *net.TCPConn
	udpA, udpB *net.UDPConn
	toB        *net.UDPAddr // node "a" sends its datagrams to this address
}

func newPair(t *testing.T) *pair {
	t.Helper()
	p := &pair{t: t, network: New(func(net.Conn) (string, error) { return "a", nil })}
	t.Cleanup(p.network.Close)
	local := net.IPv4(127, 0, 0, 1)
	listener, err1 := net.ListenTCP("tcp", &net.TCPAddr{IP: local})
	free, err2 := net.ListenTCP("tcp", &net.TCPAddr{IP: local})
	udpA, err3 := net.ListenUDP("udp", &net.UDPAddr{IP: local})
	if err := errors.Join(err1, err2, err3, free.Close()); err != nil {
		t.Fatal(err)
	}
	advertised := free.Addr().(*net.TCPAddr)
	udpB, err1 := net.ListenUDP("udp", &net.UDPAddr{IP: local, Port: listener.Addr().(*net.TCPAddr).Port})
	err2 = p.network.Add("a", udpA.LocalAddr().String(), "127.0.0.1:0")
	err3 = p.network.Add("b", listener.Addr().String(), advertised.String())
	if err := errors.Join(err1, err2, err3); err != nil {
		t.Fatal(err)
	}
	p.a, err1 = net.DialTCP("tcp", nil, advertised)
	p.b, err2 = listener.AcceptTCP()
	if err := errors.Join(err1, err2); err != nil {
		t.Fatal(err)
	}
	p.udpA, p.udpB, p.toB = udpA, udpB, &net.UDPAddr{IP: local, Port: advertised.Port}
	t.Cleanup(func() {
		for _, c := range []io.Closer{p.a, p.b, listener, udpA, udpB} {
			_ = c.Close() // an error does not matter: some connections have been reset
		}
	})
	return p
}

// send writes a text to one end of a connection, and checks what the other end receives: the
// parameter want, or nothing if want is empty.
func (p *pair) send(from, to net.Conn, text, want string) {
	p.t.Helper()
	if _, err := from.Write([]byte(text)); err != nil {
		p.t.Fatal(err)
	}
	p.expect(to, want)
}

func (p *pair) expect(c net.Conn, want string) {
	p.t.Helper()
	wait, buf := far, make([]byte, max(len(want), 1))
	if want == "" {
		wait = near
	}
	_ = c.SetReadDeadline(time.Now().Add(wait)) // fails only on a closed connection
	n, err := io.ReadFull(c, buf)
	if string(buf[:n]) != want || want == "" && !errors.Is(err, os.ErrDeadlineExceeded) {
		p.t.Fatalf("read %q, %v, want %q", buf[:n], err, want)
	}
}

func TestCutIsOneWayAndEnds(t *testing.T) {
	p := newPair(t)
	p.send(p.a, p.b, "hello", "hello")
	p.network.Set("a", "b", Rule{Cut: true})
	p.send(p.a, p.b, "later", "")
	p.send(p.b, p.a, "back", "back")
	p.network.Heal()
	p.expect(p.b, "later")
}

func TestDatagramsOfACutAreGone(t *testing.T) {
	p := newPair(t)
	for _, rule := range []Rule{{Cut: true}, {Loss: 1}, {}} {
		p.network.Set("a", "b", rule)
		if _, err := p.udpA.WriteToUDP([]byte("x"), p.toB); err != nil {
			t.Fatal(err)
		}
		want := ""
		if rule == (Rule{}) {
			want = "x"
		}
		p.expect(p.udpB, want)
	}
}

func TestDelayAndThrottleTakeTheirTime(t *testing.T) {
	for _, rule := range []Rule{{Delay: near}, {BytesPerSecond: 50}} {
		p := newPair(t)
		p.network.Set("a", "b", rule)
		begin := time.Now()
		p.send(p.a, p.b, "hello", "hello")
		if took := time.Since(begin); took < near { // five bytes at 50 a second take 0.1 s
			t.Errorf("%+v: arrived after %v", rule, took)
		}
	}
}

func TestDistanceOutlastsHeal(t *testing.T) {
	p := newPair(t)
	p.network.SetDistance(near)
	p.network.Heal()
	begin := time.Now()
	p.send(p.a, p.b, "hello", "hello")
	if took := time.Since(begin); took < near {
		t.Errorf("arrived after %v", took)
	}
}

func TestResetBreaksTheConnection(t *testing.T) {
	p := newPair(t)
	p.send(p.a, p.b, "hello", "hello")
	if n := p.network.Reset("b", "a"); n != 1 {
		t.Errorf("%d connections reset, want 1", n)
	}
	for _, c := range []net.Conn{p.a, p.b} {
		_ = c.SetReadDeadline(time.Now().Add(far)) // fails only on a closed connection
		if _, err := c.Read(make([]byte, 1)); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("read from a reset connection: %v", err)
		}
	}
}

func TestEndOfOneDirectionLeavesTheOther(t *testing.T) {
	p := newPair(t)
	if err := p.a.CloseWrite(); err != nil {
		t.Fatal(err)
	}
	if n, err := p.b.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		t.Errorf("read %d bytes, %v, want EOF", n, err)
	}
	p.send(p.b, p.a, "answer", "answer")
}

func TestRefusalHitsOnlyTheConnectionsOfOneNode(t *testing.T) {
	p := newPair(t)
	p.network.Set("b", "a", Rule{Refuse: true})
	p.send(p.b, p.a, "answer", "answer")
	p.network.Set("a", "b", Rule{Refuse: true})
	if _, err := p.a.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("the open connection: %v", err)
	}
	next, err := net.Dial("tcp", p.toB.String())
	if err == nil {
		_, err = next.Read(make([]byte, 1))
		_ = next.Close() // it was reset
	}
	if !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("a new connection: %v", err)
	}
}

func TestClosedPortRefusesOnlyNewConnections(t *testing.T) {
	p := newPair(t)
	reopen := p.network.ClosePort(p.b.LocalAddr().String())
	if _, err := net.Dial("tcp", p.toB.String()); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("a new connection: %v", err)
	}
	p.send(p.a, p.b, "still", "still")
	if err := reopen(); err != nil {
		t.Fatal(err)
	}
	next, err := net.Dial("tcp", p.toB.String())
	if err != nil {
		t.Fatal(err)
	}
	_ = next.Close() // it was never used
}
