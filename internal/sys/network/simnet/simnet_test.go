package simnet

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/rig/vtime"
	"github.com/raftcask/raftcask/internal/sys/native"
	"github.com/raftcask/raftcask/internal/sys/rawtcp"
)

var here, there = netip.MustParseAddr("192.0.2.1"), netip.MustParseAddr("192.0.2.2")

const port = "192.0.2.2:7"

// pair is a connection from here to there.
type pair struct {
	*Net
	client, server *Process
	near, far      net.Conn
}

func withPair(t *testing.T, test func(t *testing.T, p *pair)) {
	vtime.Test(t, func(t *testing.T) {
		p := &pair{Net: New(1)}
		p.client, p.server = p.Start(here), p.Start(there)
		l, err := p.server.Listen(t.Context(), port)
		if err == nil {
			p.near, err = p.client.Dial(t.Context(), port)
		}
		if err == nil {
			p.far, err = l.Accept()
		}
		if err != nil {
			t.Fatal(err)
		}
		test(t, p)
	})
}

func read(c net.Conn, within time.Duration) error {
	_ = c.SetReadDeadline(time.Now().Add(within)) // Read reports a closed connection
	_, err := c.Read(make([]byte, 1))
	return err
}

func dial(p *Process) error {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	_, err := p.Dial(ctx, port)
	return err
}

func want(t *testing.T, what string, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Errorf("%s: %v, want %v", what, got, want)
	}
}

func TestCutDelaysAndLosesNothing(t *testing.T) {
	withPair(t, func(t *testing.T, p *pair) {
		sent := make([]byte, 3*windowBytes)
		_, _ = rand.NewChaCha8([32]byte{}).Read(sent)
		heal := p.Cut(here, there)
		go func() {
			_, err := p.near.Write(sent)
			want(t, "write", errors.Join(err, p.near.Close()), nil)
		}()
		want(t, "read through the cut", read(p.far, time.Second), os.ErrDeadlineExceeded)
		want(t, "dial through the cut", dial(p.client), context.DeadlineExceeded)
		heal()
		_ = p.far.SetReadDeadline(time.Time{})
		if got, err := io.ReadAll(p.far); err != nil || !bytes.Equal(got, sent) {
			t.Errorf("%d of %d bytes arrived: %v", len(got), len(sent), err)
		}
	})
}

func TestKilledProcessClosesAndRefuses(t *testing.T) {
	withPair(t, func(t *testing.T, p *pair) {
		p.server.Kill()
		want(t, "read", read(p.near, time.Second), io.EOF)
		want(t, "dial", dial(p.client), native.ErrRefused)
		_, err := p.near.Write([]byte("a"))
		want(t, "first write", err, nil)
		_, err = p.near.Write([]byte("b"))
		want(t, "second write", err, syscall.EPIPE)
	})
}

func TestHalfClosedConnectionStillCarriesReplies(t *testing.T) {
	withPair(t, func(t *testing.T, p *pair) {
		_, err := p.near.Write([]byte("a"))
		want(t, "write and half-close", errors.Join(err, p.near.(*conn).CloseWrite()), nil)
		if rawtcp.PeerHasClosed(p.far) {
			t.Error("the close has taken no time")
		}
		time.Sleep(time.Minute)
		q, _ := rawtcp.SendQueueOf(p.far)
		if !rawtcp.PeerHasClosed(p.far) || rawtcp.PeerHasClosed(p.near) || q.InputAge.Round(time.Second) != time.Minute || q.Unheard > 0 {
			t.Errorf("with unread input: %+v, closed: %t", q, rawtcp.PeerHasClosed(p.far))
		}
		want(t, "read", read(p.far, time.Second), nil)
		want(t, "read at the end", read(p.far, time.Second), io.EOF)
		_, err = p.near.Write([]byte("b"))
		want(t, "write after the half-close", err, syscall.EPIPE)
		_, err = p.far.Write([]byte("cd"))
		want(t, "reply", errors.Join(err, read(p.near, time.Second)), nil)
		want(t, "close", p.near.Close(), nil)
		if q, _ := rawtcp.SendQueueOf(p.far); !q.Reset {
			t.Errorf("after a close with an unread reply: %+v", q)
		}
	})
}

func TestFullWindowAnswersNoKeepAlive(t *testing.T) {
	withPair(t, func(t *testing.T, p *pair) {
		_, err := p.far.Write(make([]byte, receiveBytes+1))
		want(t, "write and half-close", errors.Join(err, p.far.(*conn).CloseWrite()), nil)
		time.Sleep(10 * time.Second)
		if q, _ := rawtcp.SendQueueOf(p.far); q.Bytes != 1 || q.Silent || q.Unheard < 3*time.Second || rawtcp.PeerHasClosed(p.near) {
			t.Errorf("behind a full window: %+v, closed: %t", q, rawtcp.PeerHasClosed(p.near))
		}
		heal := p.Cut(here, there)
		if q, _ := rawtcp.SendQueueOf(p.far); !q.Silent {
			t.Errorf("with a cut: %+v", q)
		}
		heal()
		want(t, "read", read(p.near, time.Second), nil)
		if q, _ := rawtcp.SendQueueOf(p.far); q.Bytes != 0 || q.Unheard > 0 || !rawtcp.PeerHasClosed(p.near) {
			t.Errorf("with room: %+v, closed: %t", q, rawtcp.PeerHasClosed(p.near))
		}
	})
}

func TestComputerWithoutPowerIsSilentUntilItStarts(t *testing.T) {
	withPair(t, func(t *testing.T, p *pair) {
		p.server.PowerOff()
		want(t, "read", read(p.near, time.Minute), os.ErrDeadlineExceeded)
		want(t, "dial", dial(p.client), context.DeadlineExceeded)
		p.Start(there)
		want(t, "read after the start", read(p.near, time.Minute), native.ErrReset)
	})
}

func TestRebootedComputerResetsAnOldConnectionAtItsFirstWrite(t *testing.T) {
	withPair(t, func(t *testing.T, p *pair) {
		p.server.PowerOff()
		p.Start(there)
		_, err := p.near.Write([]byte("a"))
		want(t, "write", err, nil)
		want(t, "read", read(p.near, 10*time.Millisecond), native.ErrReset)
	})
}

func TestKeepAliveEndsAnIdleConnection(t *testing.T) {
	withPair(t, func(t *testing.T, p *pair) {
		p.Cut(here, there)
		want(t, "read", read(p.near, time.Hour), syscall.ETIMEDOUT)
	})
}

func TestFirewallResetsAndRefuses(t *testing.T) {
	withPair(t, func(t *testing.T, p *pair) {
		heal := p.Refuse(here, there)
		want(t, "read", read(p.far, time.Second), native.ErrReset)
		want(t, "dial", dial(p.client), native.ErrRefused)
		heal()
		want(t, "dial afterwards", dial(p.client), nil)
	})
}

func TestBlockedPortTakesNoPacketAndNoConnection(t *testing.T) {
	withPair(t, func(t *testing.T, p *pair) {
		from, _ := p.client.ListenPacket(t.Context(), "192.0.2.1:7")
		to, err := p.server.ListenPacket(t.Context(), port)
		want(t, "listen", err, nil)
		heal := p.Block(here, netip.MustParseAddrPort(port))
		_, _ = from.WriteTo([]byte("dropped"), to.LocalAddr())
		want(t, "dial", dial(p.client), context.DeadlineExceeded)
		heal()
		defer p.Block(here, netip.AddrPortFrom(there, 8))()
		want(t, "dial beside a blocked port", dial(p.client), nil)
		_, _ = from.WriteTo([]byte("passed"), to.LocalAddr())
		text := make([]byte, 10)
		if n, _, err := to.ReadFrom(text); string(text[:n]) != "passed" {
			t.Errorf("the first packet is %q: %v", text[:n], err)
		}
	})
}

func TestLargeWriteHangsItsConnection(t *testing.T) {
	withPair(t, func(t *testing.T, p *pair) {
		heal := p.DropLarge(here, there)
		for _, bytes := range []int{1, smallBytes + 1, 1} {
			_, err := p.near.Write(make([]byte, bytes))
			want(t, "write", err, nil)
		}
		want(t, "read before the large write", read(p.far, time.Second), nil)
		want(t, "read behind it", read(p.far, time.Second), os.ErrDeadlineExceeded)
		want(t, "another connection", dial(p.client), nil)
		heal()
		want(t, "read after the fault", read(p.far, time.Second), nil)
	})
}

func TestNameNeedsItsServerAndLeavesItsOldAddress(t *testing.T) {
	withPair(t, func(t *testing.T, p *pair) {
		dialAt := func(addr string) (net.Conn, error) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			return p.client.Dial(ctx, addr)
		}
		p.Name("there.test", there)
		first, err := dialAt("there.test:7")
		if err != nil {
			t.Fatal(err)
		}
		heal := p.DelayNames(Silent)
		_, err = dialAt("there.test:7")
		want(t, "the name, without its server", err, context.DeadlineExceeded)
		_, err = dialAt(first.RemoteAddr().String())
		want(t, "its address", err, nil)
		heal()
		p.Name("there.test", there)
		want(t, "the old connection", read(first, time.Second), native.ErrReset)
		_, err = dialAt(first.RemoteAddr().String())
		want(t, "the old address", err, context.DeadlineExceeded)
		_, err = dialAt("there.test:7")
		want(t, "the new address", err, nil)
	})
}

func TestShapedLinkLetsABurstPassWhenItIsIdle(t *testing.T) {
	withPair(t, func(t *testing.T, p *pair) {
		const rate, burst = 1 << 20, 2 << 20
		p.Shape(here, there, rate, burst)
		for _, step := range []struct {
			idle  time.Duration
			bytes int64
			want  time.Duration
		}{{0, burst, 0}, {0, rate, time.Second}, {time.Minute, burst + 3*rate, 3 * time.Second}} {
			time.Sleep(step.idle)
			began := time.Now()
			go func() { _, _ = p.near.Write(make([]byte, step.bytes)) }()
			if _, err := io.CopyN(io.Discard, p.far, step.bytes); err != nil {
				t.Fatal(err)
			}
			if took := time.Since(began); (took - step.want).Abs() > 100*time.Millisecond {
				t.Errorf("%+v took %v", step, took)
			}
		}
	})
}

func TestCloseWithoutLingerDiscardsWhatACutHoldsUp(t *testing.T) {
	for name, c := range map[string]struct {
		linger int
		cut    bool
		want   string
		end    error
	}{
		"close in a cut": {linger: -1, cut: true, want: "data"},
		"reset in a cut": {cut: true, end: native.ErrReset},
		"reset":          {want: "data", end: native.ErrReset},
	} {
		t.Run(name, func(t *testing.T) {
			withPair(t, func(t *testing.T, p *pair) {
				if c.cut {
					time.AfterFunc(time.Second, p.Cut(here, there))
				}
				_, err := io.WriteString(p.near, "data")
				if err := errors.Join(err, p.near.(*conn).SetLinger(c.linger), p.near.Close()); err != nil {
					t.Fatal(err)
				}
				if got, err := io.ReadAll(p.far); string(got) != c.want || !errors.Is(err, c.end) {
					t.Errorf("got %q and %v, want %q and %v", got, err, c.want, c.end)
				}
			})
		})
	}
}
