package client

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/rig/vtime"
)

func TestAllNodesDownIsADefiniteNo(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		nodes := newBubble(t, 3)
		c := newClient(t, nodes)
		for _, n := range nodes {
			n.stop()
		}
		ctx, cancel := context.WithTimeout(context.Background(), 150*time.Millisecond)
		defer cancel()
		_, err := c.Incr(ctx, "n")
		var no *NotAppliedError
		if !errors.As(err, &no) || !errors.Is(err, ErrNotApplied) || !errors.Is(err, context.DeadlineExceeded) || errors.Is(err, ErrOutcomeUnknown) {
			t.Fatalf("write: %v", err)
		}
		if no.Attempts < 2 || !strings.Contains(err.Error(), "refused") || !strings.Contains(err.Error(), "safe to try again") {
			t.Errorf("write: %d tries, %v", no.Attempts, err)
		}
		ctx, cancel = context.WithTimeout(context.Background(), 150*time.Millisecond)
		defer cancel()
		var down *UnavailableError
		if _, err := c.Get(ctx, "k"); !errors.As(err, &down) || !errors.Is(err, ErrUnavailable) || !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("read: %v", err)
		}
	})
}

func TestCallsGoOnWhenTheNodeIsBack(t *testing.T) {
	f, c := newPair(t)
	if _, err := c.Incr(context.Background(), "n"); err != nil {
		t.Fatal(err)
	}
	f.stop()
	var calls sync.WaitGroup
	for range 50 {
		calls.Go(func() {
			if _, err := c.Incr(context.Background(), "n"); err != nil {
				t.Errorf("call: %v", err)
			}
		})
	}
	waitFor(t, "the node to be down", func() bool {
		c.nodes.mu.Lock()
		defer c.nodes.mu.Unlock()
		return c.nodes.nodes[f.addr].failures >= 5
	})
	f.start()
	calls.Wait()
	if got := f.store.get("n"); got != "51" {
		t.Errorf("51 calls counted to %s", got)
	}
}

// A server may close idle connections. The client notices before it sends the next write.
func TestIdleConnectionThatWasCutIsReplaced(t *testing.T) {
	cert, roots := certificate()
	for name, change := range map[string]func(*fakeNode, *Options){
		"TCP": func(*fakeNode, *Options) {},
		"TLS": func(f *fakeNode, o *Options) {
			f.stop()
			f.tls = &tls.Config{Certificates: []tls.Certificate{cert}}
			f.start()
			o.TLS = &tls.Config{RootCAs: roots}
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFake(t)
			c := newClient(t, []*fakeNode{f}, func(o *Options) { change(f, o) })
			for i := range 5 {
				if n, err := c.Incr(context.Background(), "n"); err != nil || n != int64(i+1) {
					t.Fatalf("call %d: %d, %v", i, n, err)
				}
				f.cutAll() // returns when the sockets are closed
			}
		})
	}
}

func TestCommandsAreCertainWhileANodeStops(t *testing.T) {
	for _, last := range []string{"HELLO", "INCR"} {
		t.Run(last, func(t *testing.T) {
			f := newFake(t)
			left := 0
			f.answer(func(args []string) string {
				if args[0] == last && left < 3 {
					left++
					return leave
				}
				return serve
			})
			c := newClient(t, []*fakeNode{f})
			for i := range 3 {
				if n, err := c.Incr(t.Context(), "n"); err != nil || n != int64(i+1) {
					t.Errorf("call %d: %d, %v", i, n, err)
				}
			}
		})
	}
}

// narrow is a connection that breaks when the client sends 1 KiB or more with one Write. The node
// says farewell first.
type narrow struct{ net.Conn }

func (c narrow) Write(p []byte) (int, error) {
	if len(p) < 1<<10 {
		return c.Conn.Write(p)
	}
	if _, err := c.Conn.Write(appendCommand(nil, &request{name: "LEAVE"})); err != nil {
		return 0, err
	}
	return 0, syscall.EPIPE
}

func TestLongValueIsCertainWhileANodeStops(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		f := newBubble(t, 1)[0]
		f.replies("LEAVE", leave)
		var broken atomic.Bool
		c := newClient(t, []*fakeNode{f}, func(o *Options) {
			dial := o.Dialer
			o.Dialer = func(ctx context.Context, network, addr string) (net.Conn, error) {
				conn, err := dial(ctx, network, addr)
				if err == nil && !broken.Swap(true) {
					conn = narrow{conn}
				}
				return conn, err
			}
		})
		if err := c.Set(t.Context(), "k", make([]byte, 100<<10)); err != nil {
			t.Error(err)
		}
		if f.count("LEAVE") != 1 {
			t.Error("the connection did not break")
		}
	})
}

func TestRefusedConnectionIsNotAnUnknownWrite(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		nodes := newBubble(t, 2)
		nodes[0].greeting = "-ERR max number of clients reached\r\n"
		c := newClient(t, nodes)
		if _, err := c.Incr(context.Background(), "n"); err != nil {
			t.Errorf("the other node has room: %v", err)
		}
		only := newClient(t, nodes[:1])
		nodes[0].store.mu.Lock()
		nodes[0].store.nodes = nodes[:1] // so that the client does not learn of nodes[1]
		nodes[0].store.mu.Unlock()
		ctx, cancel := context.WithTimeout(context.Background(), 100*time.Millisecond)
		defer cancel()
		if _, err := only.Incr(ctx, "n"); !errors.Is(err, ErrNotApplied) || !strings.Contains(err.Error(), "max number of clients") {
			t.Errorf("got %v", err)
		}
	})
}

func TestOtherPortIsRecognized(t *testing.T) {
	f := newFake(t)
	f.greeting = "HTTP/1.1 400 Bad Request\r\n"
	// The error must come immediately, not after a time-out.
	_, err := newClient(t, []*fakeNode{f}).Get(context.Background(), "k")
	if !errors.Is(err, ErrUnavailable) || errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "not a Redis port") {
		t.Errorf("got %v", err)
	}
}

func TestWrongPasswordIsFinal(t *testing.T) {
	f := newFake(t)
	f.greeting = "-NOAUTH Authentication required.\r\n"
	f.hello = "-WRONGPASS invalid username-password pair or user is disabled.\r\n"
	f.replies("AUTH", f.hello, f.hello, f.hello, f.hello, f.hello, f.hello)
	c := newClient(t, []*fakeNode{f}, func(o *Options) { o.Username, o.Password = "u", "p" })
	var answer *ServerError
	if _, err := c.Incr(context.Background(), "n"); !errors.As(err, &answer) || answer.Code() != "WRONGPASS" {
		t.Errorf("one command: %v", err)
	}
	var b Batch
	b.IncrBy("n", 1)
	b.IncrBy("n", 1)
	if _, err := c.Run(context.Background(), &b); !errors.As(err, &answer) || answer.Code() != "WRONGPASS" {
		t.Errorf("a batch: %v", err)
	}
}

// Nodes slow down after some failed logins. The dials then overlap, and never all end at once.
func TestWrongPasswordAtSlowNodesIsNoOutage(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		nodes := newBubble(t, 3)
		for _, f := range nodes {
			f.hello = late(5*stagger, "-WRONGPASS invalid username-password pair or user is disabled.\r\n")
		}
		c := newClient(t, nodes, func(o *Options) { o.Password, o.DialTimeout = "wrong", time.Second })
		for range 3 {
			_, err := c.Get(t.Context(), "k")
			if answer, ok := errors.AsType[*ServerError](err); !ok || answer.Code() != "WRONGPASS" {
				t.Fatalf("got %v", err)
			}
		}
	})
}

// A node that is cut off does not learn of a new password. The others know it.
func TestNodeWithoutTheNewPasswordIsPassedBy(t *testing.T) {
	nodes := newCluster(t, 3)
	nodes[1].lead()
	nodes[0].hello = "-WRONGPASS invalid username-password pair or user is disabled.\r\n"
	c := newClient(t, nodes, func(o *Options) { o.Password = "new" })
	if n, err := c.Incr(t.Context(), "n"); err != nil || n != 1 {
		t.Errorf("got %d, %v", n, err)
	}
}

// A paused process accepts connections and answers nothing. Such a node may delay a call by
// DialTimeout, but must not leave a write with an unknown outcome.
func TestHangingNodeIsPassedBy(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		nodes := newBubble(t, 2)
		nodes[1].lead()
		nodes[0].answer(func([]string) string { return hang })
		c := newClient(t, nodes, func(o *Options) { o.DialTimeout = 100 * time.Millisecond })
		for range 5 {
			if _, err := c.Incr(context.Background(), "n"); err != nil {
				t.Fatal(err)
			}
		}
		if got := nodes[0].count("INCR"); got != 0 {
			t.Errorf("%d writes were sent to the hanging node", got)
		}
	})
}

func TestCanceledCallReturnsAtOnce(t *testing.T) {
	f, c := newPair(t)
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	if _, err := c.Incr(ctx, "n"); !errors.Is(err, ErrNotApplied) || !errors.Is(err, context.Canceled) {
		t.Errorf("before: %v", err)
	}
	if got := f.count("INCR"); got != 0 {
		t.Errorf("the canceled write was sent %d times", got)
	}

	// The context has no deadline, so only its cancellation can stop the call.
	underWay := func(name string) context.Context {
		ctx, cancel := context.WithCancel(context.Background())
		f.answer(func(args []string) string {
			if args[0] == name {
				cancel()
				return hang
			}
			return serve
		})
		return ctx
	}
	if _, err := c.Incr(underWay("INCR"), "n"); !errors.Is(err, ErrOutcomeUnknown) || !errors.Is(err, context.Canceled) {
		t.Errorf("write under way: %v", err)
	}
	if _, err := c.Get(underWay("GET"), "n"); !errors.Is(err, ErrUnavailable) || !errors.Is(err, context.Canceled) {
		t.Errorf("read under way: %v", err)
	}
}

// TestWaitingForAConnectionIsNotSent: a caller who gives up while all connections are in use has
// certainly sent nothing. A connection that could not be opened does not occupy the pool.
func TestWaitingForAConnectionIsNotSent(t *testing.T) {
	f := newFake(t)
	hellos := 0
	f.answer(func(args []string) string {
		switch args[0] {
		case "KEYS":
			return hang
		case "HELLO":
			if hellos++; hellos == 2 { // the first connection is for other commands
				return leave
			}
		}
		return serve
	})
	c := newClient(t, []*fakeNode{f}, func(o *Options) { o.PoolSize = 1 })
	blocked, unblock := context.WithCancel(context.Background())
	var reader sync.WaitGroup
	reader.Go(func() { _, _ = c.Do(blocked, "KEYS", "*") })
	waitFor(t, "the only connection to be in use", func() bool { return f.count("KEYS") == 1 })
	ctx, cancel := context.WithTimeout(context.Background(), 50*time.Millisecond)
	defer cancel()
	if _, err := c.Do(ctx, "SLOWWRITE", "n"); !errors.Is(err, ErrNotApplied) {
		t.Errorf("got %v", err)
	}
	unblock()
	reader.Wait()
	if got := f.count("SLOWWRITE"); got != 0 {
		t.Errorf("the write was sent %d times", got)
	}
}

// waiting returns how many requests were sent and not answered, without those that the client sends
// for itself.
func (c *Client) waiting() int {
	c.nodes.mu.Lock()
	defer c.nodes.mu.Unlock()
	n := 0
	for conn := range c.nodes.conns {
		conn.mu.Lock()
		for _, call := range conn.flying {
			if !call.left && slices.Contains([]string{"GET", "INCR"}, call.requests[0].name) {
				n += call.expected
			}
		}
		conn.mu.Unlock()
	}
	return n
}

func TestCloseEndsCalls(t *testing.T) {
	f := newFake(t)
	f.answer(func(args []string) string {
		if args[0] == "INCR" || args[0] == "GET" {
			return hang
		}
		return serve
	})
	c := newClient(t, []*fakeNode{f})
	var calls sync.WaitGroup
	for range 10 {
		calls.Go(func() {
			if _, err := c.Incr(context.Background(), "n"); !errors.Is(err, ErrOutcomeUnknown) {
				t.Errorf("a write under way: %v", err)
			}
		})
		calls.Go(func() {
			if _, err := c.Get(context.Background(), "n"); !errors.Is(err, ErrClosed) {
				t.Errorf("a read under way: %v", err)
			}
		})
	}
	waitFor(t, "the calls to be sent", func() bool { return c.waiting() == 20 })
	if err := c.Close(); err != nil {
		t.Error(err)
	}
	calls.Wait()
	if err := c.Set(context.Background(), "k", nil); !errors.Is(err, ErrClosed) || !errors.Is(err, ErrNotApplied) {
		t.Errorf("after Close: %v", err)
	}
	if err := c.Close(); err != nil {
		t.Errorf("second Close: %v", err)
	}
}

// certificate returns a certificate for example.com and 127.0.0.1, and the authority that signed
// it.
func certificate() (tls.Certificate, *x509.CertPool) {
	server, roots := httptest.NewTLSServer(nil), x509.NewCertPool()
	defer server.Close()
	roots.AddCert(server.Certificate())
	return server.TLS.Certificates[0], roots
}

func TestTLSProtectsTheConnection(t *testing.T) {
	cert, roots := certificate()
	vtime.Test(t, func(t *testing.T) {
		f := newBubble(t, 1)[0]
		f.stop()
		f.tls = &tls.Config{Certificates: []tls.Certificate{cert}}
		f.start()

		c := newClient(t, []*fakeNode{f}, func(o *Options) { o.TLS = &tls.Config{RootCAs: roots, ServerName: "example.com"} })
		for i := range 10 {
			if n, err := c.Incr(context.Background(), "n"); err != nil || n != int64(i+1) {
				t.Fatalf("call %d: %d, %v", i, n, err)
			}
		}
		for name, cfg := range map[string]*tls.Config{
			"an unknown authority": {},
			"another server name":  {RootCAs: roots, ServerName: "example.org"},
		} {
			ctx, cancel := context.WithTimeout(context.Background(), time.Second)
			wrong := newClient(t, []*fakeNode{f}, func(o *Options) { o.TLS = cfg })
			if _, err := wrong.Incr(ctx, "n"); !errors.Is(err, ErrNotApplied) || !strings.Contains(err.Error(), "TLS") {
				t.Errorf("%s: %v", name, err)
			}
			cancel()
		}
		if got := f.store.get("n"); got != "10" {
			t.Errorf("10 calls counted to %s", got)
		}
	})
}
