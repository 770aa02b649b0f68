package transport

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/rig"
	"github.com/raftcask/raftcask/internal/rig/vtime"
	"github.com/raftcask/raftcask/internal/sys/network/simnet"
)

func TestCallReachesTheHandler(t *testing.T) {
	var from Hello
	server, caller := serving(t, KindForward, func(_ context.Context, h Hello, req []byte) ([]byte, error) {
		if len(req) == 0 {
			return nil, errors.New("no such member")
		}
		from = h
		return append([]byte("got "), req...), nil
	})
	answer, err := caller.Call(short(t), addressOf(server), KindForward, 5, []byte("this"))
	if want := (Hello{ClusterID: testCluster, NodeID: "n2", To: "n1", Group: 5, Kind: KindForward}); err != nil || string(answer) != "got this" || from != want {
		t.Errorf("got %q, %v; the handler saw a call from %+v", answer, err, from)
	}
	_, err = caller.Call(short(t), addressOf(server), KindForward, 5, nil)
	var remote *RemoteError
	if !errors.As(err, &remote) || remote.Text != "no such member" || errors.Is(err, ErrNotSent) {
		t.Errorf("the handler's error arrives as %v", err)
	}
}

func TestConcurrentCallsGetTheirOwnAnswers(t *testing.T) {
	for name, change := range map[string]func(*PeerConfig){"plain": plain, "TLS": bySecret(t, NewSecret())} {
		t.Run(name, func(t *testing.T) {
			vtime.Test(t, func(t *testing.T) {
				server, caller := serving(t, KindForward, echo, change, simulated())
				ctx := short(t)
				var callers sync.WaitGroup
				for g := range 64 {
					callers.Go(func() {
						for i := range 50 {
							req := payload(g*1000+i, (g*i*37)%20000)
							answer, err := caller.Call(ctx, addressOf(server), KindForward, uint32(g%3), req)
							if err != nil || !bytes.Equal(answer, append([]byte("n2:"), req...)) {
								t.Errorf("call %d of caller %d: %d bytes, %v", i, g, len(answer), err)
								return
							}
						}
					})
				}
				callers.Wait()
				if n := caller.connections(); n != 3 {
					t.Errorf("%d connections for 3 groups", n)
				}
			})
		})
	}
}

// connections returns the number of open connections.
func (p *Peer) connections() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.conns)
}

func TestMessagesUpToTheLimitPass(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		const limit = 9 << 20 // more than an outbox holds
		server, caller := serving(t, KindForward, func(_ context.Context, _ Hello, req []byte) ([]byte, error) {
			if len(req) == 0 {
				return make([]byte, limit+1), nil
			}
			return req, nil
		}, func(cfg *PeerConfig) { cfg.MaxMessageBytes = limit }, simulated())
		var callers sync.WaitGroup
		for range 4 {
			callers.Go(func() {
				req := payload(1, limit)
				if answer, err := caller.Call(short(t), addressOf(server), KindForward, 0, req); err != nil || !bytes.Equal(answer, req) {
					t.Errorf("a message of the largest size: %d bytes, %v", len(answer), err)
				}
			})
		}
		callers.Wait()
		if _, err := caller.Call(short(t), addressOf(server), KindForward, 0, make([]byte, limit+1)); !errors.Is(err, ErrNotSent) {
			t.Errorf("a request above the limit: %v, want ErrNotSent", err)
		}
		_, err := caller.Call(short(t), addressOf(server), KindForward, 0, nil)
		if !unknown(err) || !strings.Contains(err.Error(), "at most") {
			t.Errorf("an answer above the limit: %v, want an unknown outcome", err)
		}
	})
}

// unknown reports whether a call that returned err has an unknown outcome.
func unknown(err error) bool {
	var remote *RemoteError
	return err != nil && !errors.Is(err, ErrNotSent) && !errors.As(err, &remote)
}

func TestDeadPeerFailsFastAndNotSent(t *testing.T) {
	checkLeaks(t)
	caller := newPeer(t, "n1")
	addr := "n2@" + rig.FreeAddr(t)
	for i := range 50 { // some calls dial, and the others fail immediately
		if _, err := caller.Call(short(t), addr, KindConfirm, 0, nil); !errors.Is(err, ErrNotSent) {
			t.Fatalf("call %d: %v, want ErrNotSent", i, err)
		}
	}
}

func TestCallsResumeWhenThePeerIsBack(t *testing.T) {
	first, caller := serving(t, KindForward, echo)
	addr := addressOf(first)
	if _, err := caller.Call(short(t), addr, KindForward, 0, nil); err != nil {
		t.Fatal(err)
	}
	must(t, first.Close())
	waitFor(t, "calls to fail", func() bool {
		_, err := caller.Call(short(t), addr, KindForward, 0, nil)
		return errors.Is(err, ErrNotSent)
	})
	second := listenPeer(t, "n1", func(cfg *PeerConfig) { cfg.Addr = first.Addr().String() })
	second.Handle(KindForward, echo)
	servePeer(t, second)
	waitFor(t, "calls to succeed", func() bool {
		_, err := caller.Call(short(t), addr, KindForward, 0, nil)
		if err != nil && !errors.Is(err, ErrNotSent) {
			t.Errorf("got %v, want ErrNotSent or success", err)
		}
		return err == nil
	})
}

// If a connection died while nobody used it, the next call dials again and succeeds.
func TestConnectionThatDiedUnusedIsReplaced(t *testing.T) {
	server, caller := serving(t, KindForward, echo)
	for i := range 20 {
		if _, err := caller.Call(short(t), addressOf(server), KindForward, 0, nil); err != nil {
			t.Fatalf("call %d: %v", i, err)
		}
		l, err := caller.link(linkKey{addr: addressOf(server), kind: KindForward})
		must(t, err)
		l.mu.Lock()
		conn := l.conn
		l.mu.Unlock()
		conn.fail(io.EOF)
	}
}

func TestPeerKilledMidCallIsUnknown(t *testing.T) {
	handling := make(chan struct{})
	server, caller := serving(t, KindForward, func(ctx context.Context, _ Hello, _ []byte) ([]byte, error) {
		close(handling)
		<-ctx.Done()
		return nil, ctx.Err()
	})
	go func() {
		<-handling
		if err := server.Close(); err != nil {
			t.Error(err)
		}
	}()
	if _, err := caller.Call(t.Context(), addressOf(server), KindForward, 0, nil); !unknown(err) {
		t.Errorf("got %v, want an unknown outcome", err)
	}
}

func TestCanceledCallSaysWhetherItWasSent(t *testing.T) {
	handling, ended := make(chan struct{}, 1), make(chan error, 1)
	server, caller := serving(t, KindForward, func(ctx context.Context, from Hello, req []byte) ([]byte, error) {
		if len(req) > 0 {
			return echo(ctx, from, req)
		}
		handling <- struct{}{}
		<-ctx.Done()
		ended <- ctx.Err()
		return nil, ctx.Err()
	})
	addr := addressOf(server)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := caller.Call(ctx, addr, KindForward, 0, nil); !errors.Is(err, ErrNotSent) || !errors.Is(err, context.Canceled) {
		t.Errorf("canceled before: %v, want ErrNotSent", err)
	}
	ctx, cancel = context.WithCancel(t.Context())
	go func() { <-handling; cancel() }()
	if _, err := caller.Call(ctx, addr, KindForward, 0, nil); !unknown(err) || !errors.Is(err, context.Canceled) {
		t.Errorf("canceled while handled: %v, want an unknown outcome", err)
	}
	if _, err := caller.Call(short(t), addr, KindForward, 0, []byte("x")); err != nil {
		t.Errorf("the connection after a canceled call: %v", err)
	}
	if err := errors.Join(caller.Close(), <-ended); !errors.Is(err, context.Canceled) {
		t.Errorf("the handler's context ended with its connection, and it got %v", err)
	}
}

func TestHandlerKnowsTheCallersDeadline(t *testing.T) {
	var left time.Duration
	server, caller := serving(t, KindForward, func(ctx context.Context, _ Hello, _ []byte) ([]byte, error) {
		left = -1
		if deadline, ok := ctx.Deadline(); ok {
			left = time.Until(deadline)
		}
		return nil, nil
	})
	ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
	defer cancel()
	if _, err := caller.Call(ctx, addressOf(server), KindForward, 0, nil); err != nil || left <= 0 || left > time.Hour+time.Millisecond {
		t.Errorf("the handler has %v left of an hour: %v", left, err)
	}
	if _, err := caller.Call(t.Context(), addressOf(server), KindForward, 0, nil); err != nil || left != -1 {
		t.Errorf("the handler got a deadline %v away from a caller that has none: %v", left, err)
	}
}

func TestRequestsBeingHandledAreBounded(t *testing.T) {
	var running atomic.Int64
	release := make(chan struct{})
	server, caller := serving(t, KindForward, func(ctx context.Context, _ Hello, _ []byte) ([]byte, error) {
		defer running.Add(-1)
		if now := running.Add(1); now > maxInFlight {
			t.Errorf("%d requests are handled at once, at most %d are allowed", now, maxInFlight)
		}
		select {
		case <-release:
		case <-ctx.Done():
		}
		return nil, nil
	})
	ctx := short(t)
	var callers sync.WaitGroup
	for range maxInFlight + 200 {
		callers.Go(func() {
			if _, err := caller.Call(ctx, addressOf(server), KindForward, 0, nil); err != nil {
				t.Errorf("call: %v", err)
			}
		})
	}
	waitFor(t, "all places taken", func() bool { return running.Load() == maxInFlight })
	close(release)
	callers.Wait()
}

// TestLateRequestTakesNoPlace: a request that arrives after its deadline must free its slot.
// Otherwise a thousand of them would block the connection.
func TestLateRequestTakesNoPlace(t *testing.T) {
	s := callServer{accepted: time.Now(), out: newOutbox(KindForward), slots: make(chan struct{}, 1)}
	s.slots <- struct{}{}
	s.handle(t.Context(), frame{id: 1, time: 1})
	if len(s.slots) > 0 {
		t.Error("it was not handled, and counts as running")
	}
}

func TestCloseEndsCallsInFlight(t *testing.T) {
	server, caller := serving(t, KindForward, func(ctx context.Context, _ Hello, _ []byte) ([]byte, error) {
		<-ctx.Done()
		return nil, ctx.Err()
	})
	var callers sync.WaitGroup
	for i := range 100 {
		callers.Go(func() {
			if _, err := caller.Call(t.Context(), addressOf(server), KindForward, uint32(i%4), nil); err == nil {
				t.Error("a call succeeded")
			}
		})
	}
	waitFor(t, "4 connections", func() bool { return caller.connections() == 4 })
	if err := caller.Close(); err != nil {
		t.Error(err)
	}
	callers.Wait()
	if _, err := caller.Call(t.Context(), addressOf(server), KindForward, 0, nil); !errors.Is(err, ErrNotSent) {
		t.Errorf("a call after Close: %v, want ErrNotSent", err)
	}
	if _, err := caller.StreamLayer(0).Accept(); !errors.Is(err, net.ErrClosed) {
		t.Errorf("accept after Close: %v", err)
	}
}

func TestLinksToOldAddressesAreSwept(t *testing.T) {
	checkLeaks(t)
	p := newPeer(t, "n1")
	for i := range 3 * maxLinks {
		if _, err := p.link(linkKey{addr: strconv.Itoa(i)}); err != nil {
			t.Fatal(err)
		}
	}
	if len(p.links) > maxLinks {
		t.Errorf("%d links are kept, at most %d are allowed", len(p.links), maxLinks)
	}
}

func BenchmarkCall(b *testing.B) {
	for _, callers := range []int{1, 64} {
		b.Run("callers="+strconv.Itoa(callers), func(b *testing.B) {
			server, caller := serving(b, KindConfirm, func(_ context.Context, _ Hello, req []byte) ([]byte, error) { return req, nil })
			req := make([]byte, 32)
			call := func() {
				if _, err := caller.Call(b.Context(), addressOf(server), KindConfirm, 0, req); err != nil {
					b.Error(err)
				}
			}
			call()
			b.ReportAllocs()
			b.ResetTimer()
			var left atomic.Int64
			left.Store(int64(b.N))
			var running sync.WaitGroup
			for range callers {
				running.Go(func() {
					for left.Add(-1) >= 0 && !b.Failed() {
						call()
					}
				})
			}
			running.Wait()
		})
	}
}

// TestAnswerThatTakesAllItsTimeArrives: the leader gives up a batch at the deadline of the batch,
// and then needs a moment to answer. The caller must wait for this answer.
func TestAnswerThatTakesAllItsTimeArrives(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		server, caller := serving(t, KindForward, func(ctx context.Context, _ Hello, _ []byte) ([]byte, error) {
			<-ctx.Done()
			time.Sleep(50 * time.Millisecond)
			return []byte("given up"), nil
		}, simulated())
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		if answer, err := caller.Call(ctx, addressOf(server), KindForward, 0, nil); string(answer) != "given up" {
			t.Errorf("got %q, %v", answer, err)
		}
	})
}

// overLink returns a function that sends a request of a size from one machine to another. change
// gets the link in that direction.
func overLink(t *testing.T, kind Kind, change func(n *simnet.Net, from, to netip.Addr)) (call func(bytes int) error) {
	links := simnet.New(1)
	from, to := netip.MustParseAddr("127.0.0.2"), netip.MustParseAddr("127.0.0.1")
	change(links, from, to)
	on := func(ip netip.Addr) func(*PeerConfig) {
		return func(cfg *PeerConfig) { cfg.Network, cfg.Addr = links.Start(ip), ip.String()+":0" }
	}
	server, caller := listenPeer(t, "n1", on(to)), newPeer(t, "n2", on(from))
	server.Handle(kind, func(context.Context, Hello, []byte) ([]byte, error) { return nil, nil })
	servePeer(t, server)
	return func(bytes int) error {
		_, err := caller.Call(t.Context(), addressOf(server), kind, 0, make([]byte, bytes))
		return err
	}
}

func TestSimultaneousControlCallsPassALinkThatLosesLargePackets(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		call := overLink(t, KindControl, func(n *simnet.Net, from, to netip.Addr) { n.DropLarge(from, to) })
		var calls sync.WaitGroup
		for range 100 {
			calls.Go(func() {
				if err := call(700); err != nil {
					t.Errorf("a small call: %v", err)
				}
			})
		}
		calls.Wait()
	})
}

func TestLongRequestOnASlowLinkHoldsUpNoOther(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		call := overLink(t, KindForward, func(n *simnet.Net, from, to netip.Addr) { n.Limit(from, to, 1<<20) })
		long := make(chan error)
		go func() { long <- call(8 << 20) }()
		time.Sleep(time.Second)
		began := time.Now()
		err := call(1)
		if took := time.Since(began); err != nil || took > 4*time.Second {
			t.Errorf("the short request took %v: %v", took, err)
		}
		must(t, <-long)
	})
}
