package nodetest_test

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"testing"
	"time"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/internal/rig"
	"github.com/raftcask/raftcask/internal/sys/native"
	"github.com/raftcask/raftcask/node"
	"github.com/raftcask/raftcask/node/nodetest"
	"github.com/raftcask/raftcask/transport"
)

func anyStack(string) bool { return true }

// wantCountAt is wantCount through one node.
func wantCountAt(t *testing.T, c *nodetest.Cluster, i int, want int64) {
	t.Helper()
	if got, err := c.Node(i).Client().Incr(patient(t), "count"); got != want {
		t.Fatalf("the count at node %d is %d, %v; want %d", i, got, err, want)
	}
}

// wantCutOff expects that a node answers clients, but has no count above highest, and can neither
// commit nor forward a write. A slow machine cannot make it fail.
func wantCutOff(t *testing.T, c *nodetest.Cluster, i int, highest string) {
	t.Helper()
	db := c.Node(i).Client()
	short, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	if err := db.Set(short, "alone", []byte("x")); err == nil {
		t.Errorf("node %d acknowledges a write", i)
	}
	got, err := db.With(client.Stale(client.AnyAge)).Get(patient(t), "count")
	if string(got) > highest || (err != nil && !errors.Is(err, client.ErrNotFound)) {
		t.Errorf("node %d has the count %q, %v; want at most %s", i, got, err, highest)
	}
}

func TestKilledNodesLoseNoWrite(t *testing.T) {
	rig.CheckLeaks(t, anyStack)
	c := nodetest.NewCluster(t, 3)
	wantCount(t, c, 1)
	old := c.Leader()
	c.Kill(old)
	if _, err := net.Dial("tcp", c.Addrs()[old]); !errors.Is(err, native.ErrRefused) || c.Leader() == old {
		t.Errorf("a connection to the killed leader gets %v", err)
	}
	wantCount(t, c, 2)
	c.Restart(old)
	wantCountAt(t, c, old, 3)
	for i := range 3 {
		c.Kill(i)
	}
	for i := range 3 {
		c.Restart(i)
	}
	before := c.Node(0)
	c.Restart(0)
	if c.Node(0) == before || before.Ready(t.Context()) == nil {
		t.Error("Restart has not stopped a node that runs")
	}
	wantCount(t, c, 4)
}

// TestOnlyAStoppedNodeSaysFarewell: by its farewell, a node tells clients that their last commands
// were not applied. A crash leaves them in doubt.
func TestOnlyAStoppedNodeSaysFarewell(t *testing.T) {
	c := nodetest.NewCluster(t, 1)
	lastWords := func(end func(int)) string {
		conn, err := net.Dial("tcp", c.Addrs()[0])
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		in := bufio.NewReader(conn)
		_, err = io.WriteString(conn, "CLIENT CAPA FAREWELL\r\n")
		if reply, _ := in.ReadString('\n'); reply != "+OK\r\n" {
			t.Fatalf("got %q, %v", reply, err)
		}
		end(0)
		rest, _ := io.ReadAll(in) // the connection may be reset
		return string(rest)
	}
	if said := lastWords(c.Kill); said != "" {
		t.Errorf("a killed node says %q", said)
	}
	c.Start(0)
	if lastWords(c.Stop) == "" {
		t.Error("a stopped node says nothing")
	}
}

func TestPartitionLastsThroughRestartsUntilReconnect(t *testing.T) {
	if testing.Short() {
		t.Skip("takes long")
	}
	rig.CheckLeaks(t, anyStack)
	c := nodetest.NewCluster(t, 3)
	wantCount(t, c, 1)
	old := c.Leader()
	c.Partition(old)
	next := c.Leader()
	if next == old {
		t.Fatal("Leader returns the node that is cut off")
	}
	wantCount(t, c, 2)
	wantCutOff(t, c, old, "1")

	c.Kill(old)
	c.Restart(old)
	c.Restart(next)
	wantCountAt(t, c, next, 3)
	wantCutOff(t, c, old, "1")

	c.Reconnect()
	if got, err := c.Node(old).Client().With(client.Stale(client.AnyAge)).Get(patient(t), "count"); string(got) != "3" {
		t.Errorf("after Reconnect, the node has the count %q, %v", got, err)
	}
	wantCountAt(t, c, old, 4)
}

func TestPartitionReplacesTheLastOneAndEndsWithTheTest(t *testing.T) {
	rig.CheckLeaks(t, anyStack)
	secret := transport.NewSecret().Text() // with it, the nodes use TLS
	c := nodetest.NewCluster(t, 3, func(_ int, cfg *node.Config) { cfg.Secret = secret })
	first := c.Leader()
	c.Partition((first+1)%3, (first+2)%3) // the majority may be the named side
	second := c.Leader()
	wantCountAt(t, c, second, 1)
	c.Partition(second)
	if third := c.Leader(); first == second || third == second {
		t.Fatalf("the leaders are %d, %d and %d", first, second, third)
	}
	wantCountAt(t, c, first, 2)
	wantCutOff(t, c, second, "1")
}
