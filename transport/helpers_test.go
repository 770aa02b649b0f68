package transport

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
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

// checkLeaks fails the test if goroutines of this package or of raft outlive it.
func checkLeaks(t testing.TB) {
	t.Helper()
	rig.CheckLeaks(t, func(stack string) bool {
		return strings.Contains(stack, "transport.(*") || strings.Contains(stack, "raft.(*")
	})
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
