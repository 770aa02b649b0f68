//go:build unix

package rawtcp

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"syscall"
	"testing"
	"time"
)

func pair(t *testing.T) (near, far *conn) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer ln.Close()
	dialed, err := net.Dial("tcp", ln.Addr().String())
	must(t, err)
	accepted, err := Listener{ln}.Accept()
	must(t, err)
	t.Cleanup(func() { _, _ = dialed.Close(), accepted.Close() })
	return Wrap(dialed).(*conn), accepted.(*conn)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestBytesArriveInOrderThroughAFullSocket(t *testing.T) {
	near, far := pair(t)
	must(t, near.SetWriteBuffer(64<<10))
	want := make([]byte, 8<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(want)
	go func() {
		defer near.Close()
		for rest, size := want, 0; len(rest) > 0; size = 3*size + 1 {
			part := rest[:min(size, len(rest))]
			if n, err := near.Write(part); n != len(part) || err != nil {
				t.Errorf("wrote %d of %d bytes: %v", n, len(part), err)
			}
			rest = rest[len(part):]
		}
	}()
	if got, err := io.ReadAll(far); err != nil || !bytes.Equal(got, want) {
		t.Fatalf("read %d bytes, which should be the %d that were sent: %v", len(got), len(want), err)
	}
}

func TestWriteThatTimesOutSaysHowMuchWasSent(t *testing.T) {
	near, far := pair(t)
	first := make(chan error, 1)
	go func() {
		_, err := far.Read(make([]byte, 1))
		first <- errors.Join(err, near.SetWriteDeadline(time.Unix(1, 0)))
	}()
	sent, err := near.Write(make([]byte, 64<<20))
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("wrote %d bytes: %v", sent, err)
	}
	must(t, errors.Join(<-first, near.CloseWrite()))
	if rest, err := io.ReadAll(far); err != nil || 1+len(rest) != sent {
		t.Fatalf("%d bytes arrived, %d were sent: %v", 1+len(rest), sent, err)
	}
}

func TestWaitingReadEndsWithTheErrorOfPackageNet(t *testing.T) {
	for want, end := range map[error]func(near, far *conn) error{
		os.ErrDeadlineExceeded: func(near, _ *conn) error { return near.SetReadDeadline(time.Unix(1, 0)) },
		net.ErrClosed:          func(near, _ *conn) error { return near.Close() },
		io.EOF:                 func(_, far *conn) error { return far.Close() },
		syscall.ECONNRESET:     func(_, far *conn) error { return errors.Join(far.SetLinger(0), far.Close()) },
	} {
		var texts [2]string
		for i := range texts {
			near, far := pair(t)
			ended := make(chan error, 1)
			go func() { ended <- end(near, far) }()
			n, err := []io.Reader{near, near.TCPConn}[i].Read(make([]byte, 1))
			must(t, <-ended)
			if n != 0 || !errors.Is(err, want) {
				t.Fatalf("got %d, %v; want %v", n, err, want)
			}
			texts[i] = err.Error()
			if op, ok := errors.AsType[*net.OpError](err); ok {
				texts[i] = op.Op + " " + op.Net + " " + op.Err.Error() // without the ports
			}
		}
		if texts[0] != texts[1] {
			t.Errorf("got %q, but package net says %q", texts[0], texts[1])
		}
	}
}
