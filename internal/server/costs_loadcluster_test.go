package server

// This file runs and measures the loads of costs_loads_test.go.

import (
	"bufio"
	"crypto/tls"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/rig"
	"github.com/raftcask/raftcask/internal/rig/checklist"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// loadCluster has the secret, TLS and redelivery. Its links carry a gigabit a second.
type loadCluster struct {
	*rack
	at      *rackMachine // where the clients connect
	tls     *tls.Config
	latency atomic.Int64 // of each sync of the log

	// These belong to the clients that were started since the last measurement.
	clients  sync.WaitGroup
	meters   []*meter
	counting atomic.Bool
	stopping atomic.Bool
}

func withLoad(t *testing.T, syncTime time.Duration, test func(c *loadCluster)) {
	if testing.Short() {
		t.Skip("make costs runs it")
	}
	files, err := checklist.Write(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	c := &loadCluster{tls: files.TLS()}
	configure := func(cfg *Config) {
		protectQueues(cfg)
		cfg.Host.FS = simdisk.NewFaulty(cfg.Host.FS, c.delaySync)
		// No segment ends. That takes syncs under a mutex, during which virtual time may stand still.
		cfg.Engine.SegmentBytes = 1 << 30
		cfg.Engine.Merge.Disabled = true
		cfg.Engine.MaxValueBytes = 8 << 20
		cfg.Limits.SnapshotBytes = 1 << 30
		cfg.ClientMemory = 1 << 30
	}
	withRack(t, 3, configure, func(r *rack) {
		r.secure(files)
		c.rack, c.at = r, r.leader()
		c.latency.Store(int64(syncTime))
		defer c.latency.Store(0)
		c.write(1, setOf(1), 400*time.Millisecond) // the nodes learn how long their syncs take
		c.measure(int(5*time.Second/syncTime), 0)
		test(c)
	})
}

func (c *loadCluster) syncTime() time.Duration { return time.Duration(c.latency.Load()) }

func (c *loadCluster) delaySync(op simdisk.Op) *simdisk.Fault {
	if op.Kind == simdisk.OpSync && strings.HasSuffix(op.Name, ".seg") {
		time.Sleep(c.syncTime())
	}
	return nil
}

// measure lets the clients warm up, counts their requests, and stops them. The times are in syncs.
func (c *loadCluster) measure(warmUp, syncs int) {
	time.Sleep(time.Duration(warmUp) * c.syncTime())
	c.counting.Store(true)
	time.Sleep(time.Duration(syncs) * c.syncTime())
	c.counting.Store(false)
	c.stopping.Store(true)
	c.clients.Wait()
	c.stopping.Store(false)
	for _, m := range c.meters {
		m.syncs = syncs
	}
	c.meters = nil
}

func (c *loadCluster) atLeast(what string, got, least float64) {
	c.t.Helper()
	c.t.Logf("%s: %.2f", what, got)
	if got < least {
		c.t.Errorf("%s: expected at least %g", what, least)
	}
}

func (c *loadCluster) atMost(what string, got, most float64) {
	c.t.Helper()
	c.t.Logf("%s: %.2f", what, got)
	if got > most {
		c.t.Errorf("%s: expected at most %g", what, most)
	}
}

// loop repeats a step until the end of the next measurement.
func (c *loadCluster) loop(step func()) {
	c.clients.Go(func() {
		for !c.stopping.Load() {
			step()
		}
	})
}

// write starts clients that have a connection each. They pause at random between their requests.
func (c *loadCluster) write(clients int, request []byte, longestPause time.Duration) *meter {
	m := c.newMeter()
	for i := range clients {
		conn, random := c.dial(), rand.New(rand.NewPCG(uint64(i), 0))
		c.loop(func() {
			time.Sleep(time.Duration(random.Float64() * float64(longestPause)))
			sent := time.Now()
			conn.ask(request)
			m.note(sent)
		})
	}
	return m
}

// share starts callers that have one connection, and write each command by itself.
func (c *loadCluster) share(callers int, request []byte) *meter {
	m, conn, unanswered := c.newMeter(), c.dial(), make(chan time.Time, callers-1)
	c.clients.Go(func() {
		defer close(unanswered)
		for !c.stopping.Load() {
			unanswered <- time.Now()
			conn.send(request)
		}
	})
	c.clients.Go(func() {
		for sent := range unanswered {
			conn.receive()
			m.note(sent)
		}
	})
	return m
}

// meter has the requests that were answered during a measurement.
type meter struct {
	cluster *loadCluster
	syncs   int // the length of the measurement

	mu        sync.Mutex
	latencies []float64 // in syncs
}

func (c *loadCluster) newMeter() *meter {
	m := &meter{cluster: c}
	c.meters = append(c.meters, m)
	return m
}

func (m *meter) note(sent time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.cluster.counting.Load() {
		m.latencies = append(m.latencies, float64(time.Since(sent))/float64(m.cluster.syncTime()))
	}
}

func (m *meter) perSync() float64 { return float64(len(m.latencies)) / float64(m.syncs) }

func (m *meter) median() float64 {
	return slices.Sorted(slices.Values(m.latencies))[len(m.latencies)/2]
}

// loadConn fails the test at any error.
type loadConn struct {
	cluster *loadCluster
	conn    net.Conn
	replies *bufio.Reader
}

func (c *loadCluster) dial() loadConn {
	socket, err := c.client.Dial(c.t.Context(), c.at.ip.String()+":7379")
	if err != nil {
		c.t.Fatal(err)
	}
	conn := tls.Client(socket, c.tls)
	if err := conn.HandshakeContext(c.t.Context()); err != nil {
		c.t.Fatal(err)
	}
	return loadConn{c, conn, bufio.NewReader(conn)}
}

func (l loadConn) ask(request []byte) rig.Reply {
	l.send(request)
	return l.receive()
}

func (l loadConn) send(request []byte) {
	_, _ = l.conn.Write(request) // receive fails too
}

func (l loadConn) receive() rig.Reply {
	reply, err := rig.ReadReply(l.replies)
	if err != nil || reply.Kind() == '-' {
		l.cluster.t.Errorf("got %q, %v", reply.Line, err)
		l.cluster.stopping.Store(true)
	}
	return reply
}

func setOf(bytes int) []byte {
	return encodeCommand("SET", fmt.Sprint("key", bytes), string(noise(bytes)))
}

func encodeCommand(args ...string) []byte {
	request := fmt.Appendf(nil, "*%d\r\n", len(args))
	for _, arg := range args {
		request = fmt.Appendf(request, "$%d\r\n%s\r\n", len(arg), arg)
	}
	return request
}
