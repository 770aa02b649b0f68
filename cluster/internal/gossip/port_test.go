package gossip

import (
	"bytes"
	"encoding/binary"
	"errors"
	"log/slog"
	"net"
	"testing"
	"time"

	"github.com/raftcask/raftcask/cluster/internal/clustertest"
)

func startGossip(t *testing.T, id, bind string) *Gossip {
	t.Helper()
	g := New(slog.New(slog.DiscardHandler), NewBook(id))
	cfg := &Options{Bind: bind, PeerAddr: "127.0.0.1:1", Keys: [][]byte{make([]byte, 32)}, Logger: slog.New(slog.DiscardHandler)}
	if err := g.Start(cfg, Member{ID: id, PeerAddr: "127.0.0.1:1"}, nil); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := g.Close(); err != nil {
			t.Errorf("close: %v", err)
		}
	})
	return g
}

func connect(t *testing.T, g *Gossip) net.Conn {
	t.Helper()
	conn, err := net.Dial("tcp", g.Addr())
	if err == nil {
		err = conn.SetDeadline(time.Now().Add(20 * time.Second))
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// TestSilentUnauthenticatedClientsTakeFewConnections: without a limit, each client would take a file
// descriptor of the node for two seconds. A node without free descriptors cannot create the next
// segment, and stops.
func TestSilentUnauthenticatedClientsTakeFewConnections(t *testing.T) {
	g, other := startGossip(t, "n1", "127.0.0.1:0"), startGossip(t, "n2", "127.0.0.1:0")
	for range 4 * maxStreams {
		connect(t, g)
	}
	clustertest.Until(t, time.Minute, func() error { return other.Join([]string{g.Addr()}) })
	g.port.mu.Lock()
	defer g.port.mu.Unlock()
	if n := len(g.port.open); n > maxStreams {
		t.Errorf("%d connections are open, at most %d are allowed", n, maxStreams)
	}
}

// TestUnauthenticatedClientCannotFillTheMemory: without a limit, a node would read up to 20 MiB
// from each client before it knows whether the client has the secret.
func TestUnauthenticatedClientCannotFillTheMemory(t *testing.T) {
	const size = 20 << 20
	conn := connect(t, startGossip(t, "n1", "127.0.0.1:0"))
	announced := binary.BigEndian.AppendUint32([]byte{10}, size) // an encrypted state
	_, err1 := conn.Write(announced)
	_, err2 := conn.Write(bytes.Repeat([]byte{1}, size))
	if errors.Join(err1, err2) == nil {
		t.Error("the node has read all of it")
	}
}

// TestLocalhostIsNotTheNetwork: a node that listens on localhost needs no secret. So its gossip
// port must not be open on the machine's other addresses. But memberlist listens on all of them if
// it gets a host name.
func TestLocalhostIsNotTheNetwork(t *testing.T) {
	g := startGossip(t, "n1", "localhost:0")
	_, port, err := net.SplitHostPort(connect(t, g).RemoteAddr().String())
	if err != nil {
		t.Fatal(err)
	}
	if conn, err := net.DialTimeout("tcp", net.JoinHostPort("127.0.0.2", port), time.Second); err == nil {
		_ = conn.Close()
		t.Error("the port is open on another address than that of localhost")
	}
}
