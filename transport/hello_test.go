package transport

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/internal/rig/vtime"
)

func TestHandshakeKeepsClustersApart(t *testing.T) {
	for _, test := range []struct {
		kind              Kind
		accepting, dialer string
		refusal           string // "": accepted
	}{
		{KindConfirm, "a", "a", ""},
		{KindForward, "a", "a", ""},
		{KindControl, "a", "a", ""},
		{KindConfirm, "a", "b", `this node belongs to cluster "a", you belong to cluster "b"`},
		{KindForward, "a", "b", `this node belongs to cluster "a"`},
		{KindControl, "a", "b", `this node belongs to cluster "a"`},
		{KindRaft, "a", "b", `this node belongs to cluster "a"`},
		{KindConfirm, "", "b", "this node belongs to no cluster yet"},
		{KindRaft, "", "b", "this node belongs to no cluster yet"},
		{KindForward, "a", "", "you belong to no cluster yet"},
		{KindRaft, "", "", "this node belongs to no cluster yet"},
		{KindControl, "a", "", ""},
		{KindControl, "", "b", ""},
		{KindControl, "", "", ""},
	} {
		t.Run(test.kind.String()+" "+test.accepting+" from "+test.dialer, func(t *testing.T) {
			p := serveAll(t, "n1", inCluster(test.accepting))
			conn := dialRaw(t, p)
			hello := appendHello(nil, Hello{ClusterID: test.dialer, NodeID: "n2", To: "n1", Kind: test.kind})
			if test.refusal != "" {
				mustBeRefused(t, conn, hello, test.refusal)
				return
			}
			if _, err := conn.Write(hello); err != nil {
				t.Fatal(err)
			}
			if err := readAnswer(conn); err != nil {
				t.Errorf("refused: %v", err)
			}
		})
	}
}

// serveAll starts a peer that answers connections of all kinds but KindSecret.
func serveAll(t *testing.T, id string, change ...func(*PeerConfig)) *Peer {
	t.Helper()
	checkLeaks(t)
	p := listenPeer(t, id, change...)
	for _, kind := range []Kind{KindConfirm, KindForward, KindControl} {
		p.Handle(kind, echo)
	}
	p.StreamLayer(0)
	servePeer(t, p)
	return p
}

// mustBeRefused sends a hello, which must be refused for that reason.
func mustBeRefused(t *testing.T, conn net.Conn, hello []byte, reason string) {
	t.Helper()
	if _, err := conn.Write(hello); err != nil {
		t.Fatal(err)
	}
	if err := readAnswer(conn); err == nil || !strings.Contains(err.Error(), reason) {
		t.Errorf("got %v, want a refusal with %q", err, reason)
	}
	if _, err := conn.Read(make([]byte, 1)); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("the refused connection is still open: %v", err)
	}
}

func TestMessageForAnotherNodeIsRefused(t *testing.T) {
	p := serveAll(t, "n3") // n2 had this address before
	addr := "n2@" + p.Addr().String()
	for _, caller := range []*Peer{newPeer(t, "n1"), p} { // the second caller is n3 itself
		for _, kind := range []Kind{KindConfirm, KindForward, KindControl} {
			_, err := caller.Call(short(t), addr, kind, 0, nil)
			if !errors.Is(err, ErrNotSent) || !strings.Contains(err.Error(), "this is node n3, not n2") {
				t.Errorf("%s call: %v", kind, err)
			}
		}
		if _, err := caller.StreamLayer(0).Dial(raft.ServerAddress(addr), time.Minute); !errors.Is(err, ErrNotSent) {
			t.Errorf("raft connection: %v", err)
		}
	}
}

func TestClusterIDIsAskedForEachConnection(t *testing.T) {
	var id atomic.Value
	id.Store("")
	p := serveAll(t, "n1", func(cfg *PeerConfig) { cfg.ClusterID = func() string { return id.Load().(string) } })
	caller := newPeer(t, "n2")
	if _, err := caller.Call(short(t), addressOf(p), KindConfirm, 0, nil); !errors.Is(err, ErrNotSent) {
		t.Fatalf("call before the bootstrap: %v", err)
	}
	id.Store(testCluster) // now the peer belongs to a cluster
	waitFor(t, "a call after the bootstrap", func() bool {
		_, err := caller.Call(short(t), addressOf(p), KindConfirm, 0, nil)
		return err == nil
	})
}

func TestUnauthenticatedClientsGetNoAnswer(t *testing.T) {
	p := serveAll(t, "n1")
	for name, bytes := range map[string]string{
		"http":    "GET /metrics HTTP/1.1\r\nHost: localhost\r\n\r\n",
		"redis":   "*1\r\n$4\r\nPING\r\n",
		"tls":     "\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03",
		"zeros":   strings.Repeat("\x00", 64),
		"garbage": "\xf5RCX\x01\x00\x08whatever it is",
	} {
		conn := dialRaw(t, p)
		if _, err := io.WriteString(conn, bytes); err != nil {
			t.Fatal(err)
		}
		got, err := io.ReadAll(conn)
		var reset *net.OpError
		if len(got) > 0 || (err != nil && !errors.As(err, &reset)) {
			t.Errorf("%s: got %q, %v, want a closed connection and no bytes", name, got, err)
		}
	}
	if _, err := newPeer(t, "n2").Call(short(t), addressOf(p), KindConfirm, 0, nil); err != nil {
		t.Errorf("a node after the unauthenticated clients: %v", err)
	}
}

func TestBrokenHelloIsToldWhy(t *testing.T) {
	hello := func(cluster, id string, kind Kind, group uint32) []byte {
		return appendHello(nil, Hello{ClusterID: cluster, NodeID: id, To: "n1", Kind: kind, Group: group})
	}
	change := func(i int, b byte) []byte {
		out := hello(testCluster, "n2", KindConfirm, 0)
		out[i] = b
		return out
	}
	p, _ := serving(t, KindConfirm, echo)
	for reason, hello := range map[string][]byte{
		"speaks version 2 of the peer protocol, you speak version 9": change(4, 9),
		"at most":                          change(5, 0xff),
		"hello of 3 bytes":                 append([]byte(magic), protocolVersion, 0, 3),
		"unknown kind of connection 0x5a":  change(7, 'Z'),
		"cut off inside an id":             change(12, 200),
		"hello":                            change(12, 1),
		"without a node id":                hello(testCluster, "", KindConfirm, 0),
		"answers no calls of kind control": hello(testCluster, "n2", KindControl, 0),
		"no raft group 7":                  hello(testCluster, "n2", KindRaft, 7),
	} {
		mustBeRefused(t, dialRaw(t, p), hello, reason)
	}
}

func TestDialerRefusesOtherAnswers(t *testing.T) {
	checkLeaks(t)
	caller := newPeer(t, "n1")
	for name, test := range map[string]struct {
		answer []byte
		want   string
	}{
		"http":          {[]byte("HTTP/1.1 400 Bad Request\r\n"), "not the raftcask peer protocol"},
		"other version": {append([]byte(magic), protocolVersion+1, accepted, 0, 0), "the peer speaks version 3"},
		"long reason":   {append([]byte(magic), 1, refused, 0xff, 0xff), "at most 1024"},
		"cut off":       {appendAnswer(nil, "")[:5], "read the answer"},
		"closed":        {nil, "read the answer"},
	} {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		must(t, err)
		t.Cleanup(func() { _ = listener.Close() })
		go func() {
			for {
				conn, err := listener.Accept()
				if err != nil {
					return
				}
				if _, _, err := readHello(conn); err == nil {
					_, _ = conn.Write(test.answer)
				}
				_ = conn.Close()
			}
		}()
		_, err = caller.Call(short(t), "n2@"+listener.Addr().String(), KindConfirm, 0, nil)
		if !errors.Is(err, ErrNotSent) || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%s: got %v, want ErrNotSent with %q", name, err, test.want)
		}
	}
}

// The log must call the refused node "peer", because the node's own logger adds its own id as
// "node" to each line.
func TestRefusedPeerIsNotLoggedAsTheNode(t *testing.T) {
	checkLeaks(t)
	read, write := io.Pipe()
	defer read.Close()
	p := newPeer(t, "n1", func(cfg *PeerConfig) {
		cfg.Logger = slog.New(slog.NewTextHandler(write, nil)).With("node", "n1")
	})
	other, ctx := newPeer(t, "n2", inCluster("other")), short(t)
	go func() { _, _ = other.Call(ctx, addressOf(p), KindConfirm, 0, nil) }()
	if line, err := bufio.NewReader(read).ReadString('\n'); strings.Count(line, " node=") != 1 || !strings.Contains(line, " peer=n2") {
		t.Errorf("logged %s: %v", line, err)
	}
}

// An unauthenticated client that connects and sends single bytes is disconnected after
// handshakeTimeout.
func TestSlowHandshakeIsCutOff(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		p := pipePeer(t)
		p.cfg.ClusterID, p.refusals = func() string { return testCluster }, discard
		ours, theirs := net.Pipe()
		start := time.Now()
		go func() {
			for _, b := range appendHello(nil, Hello{ClusterID: testCluster, NodeID: "slow", To: "n1", Kind: KindConfirm}) {
				if _, err := theirs.Write([]byte{b}); err != nil {
					return
				}
				time.Sleep(handshakeTimeout / 10)
			}
		}()
		if _, _, err := p.acceptHello(ours); err == nil || time.Since(start) != handshakeTimeout {
			t.Errorf("after %v: %v", time.Since(start), err)
		}
		_ = ours.Close()
		time.Sleep(handshakeTimeout) // until the writing goroutine has ended
	})
}

// TestSilentUnauthenticatedClientIsCutOff: with TLS, the time limit must also hold before the
// hello.
func TestSilentUnauthenticatedClientIsCutOff(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		p, credentials := pipePeer(t), new(Credentials)
		credentials.must(t, NewSecret())
		p.tls, p.refusals = credentials.config(), discard
		ours, _ := net.Pipe()
		start := time.Now()
		if _, err := p.protect(&ownedConn{Conn: ours, peer: p}); err == nil || time.Since(start) != handshakeTimeout {
			t.Errorf("after %v: %v", time.Since(start), err)
		}
	})
}

// TestConnectionOutlivesItsHandshake: the deadline for the handshake must not end the connection
// later, at either end.
func TestConnectionOutlivesItsHandshake(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		p := pipePeer(t)
		p.cfg.ClusterID, p.handlers = func() string { return testCluster }, map[Kind]Handler{KindConfirm: echo}
		ours, theirs := net.Pipe()
		go func() {
			ctx, cancel := context.WithTimeout(t.Context(), dialTimeout)
			defer cancel()
			hello := Hello{ClusterID: testCluster, NodeID: "n2", To: "n1", Kind: KindConfirm}
			conn, err := introduce(ctx, &ownedConn{Conn: theirs, peer: p}, hello, nil)
			if err != nil {
				t.Error(err)
			}
			time.Sleep(2 * handshakeTimeout)
			_, _ = conn.Write([]byte("x"))
			_ = theirs.Close()
		}()
		if _, _, err := p.acceptHello(ours); err != nil {
			t.Fatal(err)
		}
		if _, err := ours.Read(make([]byte, 1)); err != nil {
			t.Errorf("the connection ended with the time for its handshake: %v", err)
		}
		_ = ours.Close()
	})
}

// TestSilentUnauthenticatedClientsKeepNoNodeOut: a node connects while silent unauthenticated
// clients have taken all places for handshakes.
func TestSilentUnauthenticatedClientsKeepNoNodeOut(t *testing.T) {
	checkLeaks(t)
	p := listenPeer(t, "n1")
	p.Handle(KindConfirm, echo)
	p.maxHandshakes = 2
	servePeer(t, p)
	silent := []net.Conn{dialRaw(t, p), dialRaw(t, p)}
	left := func() int {
		p.mu.Lock()
		defer p.mu.Unlock()
		return len(p.handshaking)
	}
	waitFor(t, "both places taken", func() bool { return left() == 2 })
	if _, err := newPeer(t, "n2").Call(short(t), addressOf(p), KindConfirm, 0, nil); err != nil {
		t.Error(err)
	}
	if n := left(); n != 1 {
		t.Errorf("%d connections in their handshake are left, want 1", n)
	}
	for _, conn := range silent {
		_ = conn.Close()
	}
	waitFor(t, "the places are free", func() bool { return left() == 0 })
}

func FuzzHello(f *testing.F) {
	f.Add(appendHello(nil, Hello{ClusterID: testCluster, NodeID: "n1", To: "n1", Group: 3, Kind: KindRaft})[preambleBytes:])
	f.Add(appendHello(nil, Hello{NodeID: "n1", To: "n1", Kind: KindControl})[preambleBytes:])
	f.Add([]byte("R\x00\x00\x00\x00\xffa"))
	f.Fuzz(func(t *testing.T, b []byte) {
		h, err := decodeHello(b)
		if err != nil {
			return
		}
		encoded := appendHello(nil, h)
		if !bytes.Equal(encoded[preambleBytes:], b) {
			t.Fatalf("%+v was decoded from %x and encodes to %x", h, b, encoded[preambleBytes:])
		}
		again, _, err := readHello(bytes.NewReader(encoded))
		if err != nil || again != h {
			t.Fatalf("%+v reads back as %+v, %v", h, again, err)
		}
	})
}

func FuzzHandshake(f *testing.F) {
	f.Add(appendHello(nil, Hello{ClusterID: testCluster, NodeID: "n1", To: "n1", Kind: KindRaft}))
	f.Add(appendAnswer(nil, "because"))
	f.Add([]byte(magic))
	f.Fuzz(func(t *testing.T, b []byte) {
		h, refusal, err := readHello(bytes.NewReader(b))
		if err == nil && (refusal != "" || h.NodeID == "" || !h.Kind.valid()) {
			t.Fatalf("accepted %+v with refusal %q", h, refusal)
		}
		if err := readAnswer(bytes.NewReader(b)); err != nil {
			_ = err.Error()
		}
	})
}
