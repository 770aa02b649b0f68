package saferaft

import (
	"bytes"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/cluster/internal/clustertest"
)

// BenchmarkSnapshotOnTheWire sends 64 MiB over loopback: at full speed, and at the speeds of
// networks with 1 Gbit/s and 100 Mbit/s.
func BenchmarkSnapshotOnTheWire(b *testing.B) {
	const size = 64 << 20
	rng := rand.New(rand.NewPCG(1, 1))
	kinds := []struct {
		name string
		data []byte
	}{
		{"random", clustertest.SnapshotLike(rng, size, 0)},
		{"json", clustertest.SnapshotLike(rng, size, 1)},
		{"half", clustertest.SnapshotLike(rng, size, 0.15)},
	}
	for _, network := range []struct {
		name string
		rate int // bytes per second
	}{{"loopback", 0}, {"1Gbit", 125e6}, {"100Mbit", 12.5e6}} {
		for _, kind := range kinds {
			b.Run(fmt.Sprintf("%s/%s", network.name, kind.name), func(b *testing.B) { sendOnTheWire(b, kind.data, network.rate) })
		}
	}
}

func sendOnTheWire(b *testing.B, data []byte, rate int) {
	receiver := transportOver(clustertest.NewTCPLayer(b, "127.0.0.1:0"))
	sender := transportOver(slowLayer{clustertest.NewTCPLayer(b, "127.0.0.1:0"), rate})
	sender.knows("r", receiver)
	defer func() { _, _ = sender.Close(), receiver.Close() }()
	go func() {
		for {
			select {
			case rpc := <-receiver.Consumer():
				_, _ = installLikeRaft(rpc, io.Discard)
			case <-receiver.closing:
				return
			}
		}
	}()
	b.SetBytes(int64(len(data)))
	for b.Loop() {
		must(b, sender.send("r", struct{ io.Reader }{bytes.NewReader(data)}, int64(len(data))))
	}
	b.ReportMetric(float64(sender.sent.Wire.Load())/float64(sender.sent.Raw.Load()), "wire/raw")
}

// slowLayer dials connections that send at a limited rate, in bytes per second. A rate of 0 means
// no limit.
type slowLayer struct {
	*clustertest.TCPLayer
	rate int
}

func (l slowLayer) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	conn, err := l.TCPLayer.Dial(address, timeout)
	if err == nil && l.rate > 0 {
		conn = &slowConn{Conn: conn, rate: l.rate}
	}
	return conn, err
}

type slowConn struct {
	net.Conn
	rate int
	free time.Time // when everything written so far has left the line
}

func (c *slowConn) Write(p []byte) (int, error) {
	if now := time.Now(); c.free.Before(now) {
		c.free = now
	}
	c.free = c.free.Add(time.Duration(len(p)) * time.Second / time.Duration(c.rate))
	if ahead := time.Until(c.free); ahead > 2*time.Millisecond { // the line buffers 2 ms of data
		time.Sleep(ahead)
	}
	return c.Conn.Write(p)
}
