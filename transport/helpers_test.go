package transport

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/rig"
	"github.com/raftcask/raftcask/internal/sys/network/simnet"
)

const testCluster = "cluster-1"

// newPeer starts a peer of testCluster on a free port of loopback.
func newPeer(t testing.TB, id string, change ...func(*PeerConfig)) *Peer {
	t.Helper()
	p := listenPeer(t, id, change...)
	servePeer(t, p)
	return p
}

func listenPeer(t testing.TB, id string, change ...func(*PeerConfig)) *Peer {
	t.Helper()
	cfg := PeerConfig{Addr: "127.0.0.1:0", NodeID: id, ClusterID: func() string { return testCluster }, Logger: discard, MaxMessageBytes: 32 << 20}
	for _, c := range change {
		c(&cfg)
	}
	p, err := ListenPeer(cfg)
	if err != nil {
		t.Fatalf("listen: %v", err)
	}
	return p
}

// servePeer serves until the end of the test.
func servePeer(t testing.TB, p *Peer) {
	t.Helper()
	served := make(chan error, 1)
	go func() { served <- p.Serve() }()
	t.Cleanup(func() {
		if err := p.Close(); err != nil {
			t.Errorf("close: %v", err)
		}
		if err := <-served; err != nil {
			t.Errorf("serve: %v", err)
		}
	})
}

// serving starts a peer that handles calls of one kind, and a peer to call it from.
func serving(t testing.TB, kind Kind, handler Handler, change ...func(*PeerConfig)) (server, caller *Peer) {
	t.Helper()
	checkLeaks(t)
	server = listenPeer(t, "n1", change...)
	server.Handle(kind, handler)
	servePeer(t, server)
	return server, newPeer(t, "n2", change...)
}

// simulated puts peers on one machine of a simulated network, for a test in virtual time.
func simulated() func(*PeerConfig) {
	machine := simnet.New(1).Start(netip.MustParseAddr("127.0.0.1"))
	return func(cfg *PeerConfig) { cfg.Network = machine }
}

func inCluster(id string) func(*PeerConfig) {
	return func(cfg *PeerConfig) { cfg.ClusterID = func() string { return id } }
}

// echo answers "<node>:<request>".
func echo(_ context.Context, from Hello, req []byte) ([]byte, error) {
	return append([]byte(from.NodeID+":"), req...), nil
}

// waitFor polls until the condition holds.
var waitFor = rig.Holds

func short(t testing.TB) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), rig.TestTimeout)
	t.Cleanup(cancel)
	return ctx
}

// checkLeaks fails the test if goroutines of this package still run after the test's clean-up. A
// test must call checkLeaks first, because clean-up functions run in reverse order.
func checkLeaks(t testing.TB) {
	t.Helper()
	before := goroutines()
	t.Cleanup(func() {
		deadline := time.Now().Add(10 * time.Second)
		for {
			var left []string
			for id, stack := range goroutines() {
				ours := strings.Contains(stack, "transport.(*") || strings.Contains(stack, "raft.(*")
				if _, old := before[id]; ours && !old && !strings.Contains(stack, "testing.tRunner") {
					left = append(left, stack)
				}
			}
			if len(left) == 0 {
				return
			}
			if time.Now().After(deadline) {
				t.Errorf("%d goroutines are left:\n%s", len(left), strings.Join(left, "\n\n"))
				return
			}
			time.Sleep(5 * time.Millisecond)
		}
	})
}

// goroutines returns the stacks of all goroutines, by id. It must leave out none: a goroutine that
// has not run yet shows nothing of what it will call.
func goroutines() map[string]string {
	buf := make([]byte, 4<<20)
	buf = buf[:runtime.Stack(buf, true)]
	found := make(map[string]string)
	for _, stack := range bytes.Split(buf, []byte("\n\n")) {
		if id, _, ok := strings.Cut(string(stack), " ["); ok {
			found[id] = string(stack)
		}
	}
	return found
}

// addressOf returns the address at which other nodes dial a peer.
func addressOf(p *Peer) string { return p.cfg.NodeID + "@" + p.Addr().String() }

// dialRaw connects without saying hello.
func dialRaw(t testing.TB, p *Peer) net.Conn {
	t.Helper()
	conn, err := net.Dial("tcp", p.Addr().String())
	if err != nil {
		t.Fatalf("dial: %v", err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	must(t, conn.SetDeadline(time.Now().Add(20*time.Second)))
	return conn
}

func payload(i, size int) []byte {
	b := []byte(fmt.Sprintf("payload %d ", i))
	for len(b) < size { // doubling: byte by byte is slow under the race detector
		b = append(b, b[:min(len(b), size-len(b))]...)
	}
	return b
}

var discard = slog.New(slog.DiscardHandler)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
