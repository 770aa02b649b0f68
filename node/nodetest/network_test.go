package nodetest

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/rig"
)

// silence is how long a test listens for what must not come. A slow machine cannot make it fail.
const silence = 50 * time.Millisecond

// pair is node 0, and a port of node 1.
type pair struct {
	t        *testing.T
	board    *switchboard
	listener net.Listener
}

func newPair(t *testing.T) pair {
	p := pair{t: t, board: newSwitchboard()}
	t.Cleanup(p.board.close)
	var err error
	p.listener, err = p.board.networkOf(1).Listen(t.Context(), "127.0.0.1:0")
	p.keep(p.listener, err)
	return p
}

func (p pair) must(err error) {
	p.t.Helper()
	if err != nil {
		p.t.Fatal(err)
	}
}

func (p pair) keep(opened io.Closer, err error) {
	p.t.Helper()
	p.must(err)
	p.t.Cleanup(func() { _ = opened.Close() }) // the test may have closed it
}

func (p pair) dial(ctx context.Context) (net.Conn, error) {
	return p.board.networkOf(0).Dial(ctx, p.listener.Addr().String())
}

// connect returns both ends of a connection. With inward, the accepted end comes first.
func (p pair) connect(inward bool) (from, to net.Conn) {
	dialed, err := p.dial(p.t.Context())
	p.keep(dialed, err)
	accepted, err := p.listener.Accept()
	p.keep(accepted, err)
	if inward {
		return accepted, dialed
	}
	return dialed, accepted
}

func (p pair) sendAndClose(conn net.Conn) {
	_, err := conn.Write([]byte("hello"))
	p.must(errors.Join(err, conn.Close()))
}

func readAll(conn net.Conn, limit time.Duration) (string, error) {
	_ = conn.SetReadDeadline(time.Now().Add(limit)) // it fails only if the connection has ended
	got, err := io.ReadAll(conn)
	return string(got), err
}

func TestConnectionOnOneSideCarriesBytesAndItsEnd(t *testing.T) {
	for _, inward := range []bool{false, true} {
		p := newPair(t)
		from, to := p.connect(inward)
		p.board.split(0, 1)
		p.sendAndClose(from)
		if got, err := readAll(to, rig.TestTimeout); got != "hello" || err != nil {
			t.Errorf("inward %v: got %q, %v", inward, got, err)
		}
	}
}

func TestConnectionAcrossAPartitionIsSilentUntilItEnds(t *testing.T) {
	for _, inward := range []bool{false, true} {
		p := newPair(t)
		from, to := p.connect(inward)
		p.board.split(1)
		p.sendAndClose(from)
		if got, err := readAll(to, silence); got != "" || !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("inward %v: during the partition, got %q, %v", inward, got, err)
		}
		p.board.split()
		if got, err := readAll(to, rig.TestTimeout); got != "" || errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("inward %v: after the partition, got %q, %v", inward, got, err)
		}
	}
}

func TestDialAcrossAPartitionGetsNoAnswer(t *testing.T) {
	p := newPair(t)
	p.board.split(0)
	p.must(p.listener.Close()) // not even a refusal
	ctx, cancel := context.WithTimeout(t.Context(), silence)
	defer cancel()
	if _, err := p.dial(ctx); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("got %v", err)
	}
}

func TestPacketAcrossAPartitionIsLost(t *testing.T) {
	p := newPair(t)
	from, err := p.board.networkOf(0).ListenPacket(t.Context(), "127.0.0.1:0")
	p.keep(from, err)
	to, err := p.board.networkOf(1).ListenPacket(t.Context(), "127.0.0.1:0")
	p.keep(to, err)
	p.board.split(0)
	_, err = from.WriteTo([]byte("lost"), to.LocalAddr())
	p.must(err)
	p.board.split()
	_, err = from.WriteTo([]byte("later"), to.LocalAddr())
	p.must(errors.Join(err, to.SetReadDeadline(time.Now().Add(rig.TestTimeout))))
	buf := make([]byte, 10)
	if n, _, err := to.ReadFrom(buf); string(buf[:n]) != "later" {
		t.Errorf("the first packet is %q, %v", buf[:n], err)
	}
}
