package cluster

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/armon/go-metrics"
	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/cluster/internal/clustertest"
	"github.com/raftcask/raftcask/cluster/internal/saferaft"
	"github.com/raftcask/raftcask/cluster/internal/saferaft/codec"
)

// TestDeposedLeaderStopsNoHealthyNode: a leader is deposed, and its entries are replaced by those
// of an older term. Before this was fixed, it sent one more request in its own term, which told a
// node that these older entries were committed. Then an earlier request of the same term arrived,
// and replaced them. The node applied the wrong entry, and stopped for good.
//
// The test only delays messages and a goroutine. raft chooses at random whether it sends that last
// request, so not every run would show the bug.
func TestDeposedLeaderStopsNoHealthyNode(t *testing.T) {
	if testing.Short() {
		t.Skip("takes long")
	}
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		var disks faultyDisks
		c, old, deposed, full := threeNodes(t, disks.install)
		standby := c.mustStart("n4", "", 0, old.GossipAddr())
		c.awaitReady(standby)
		c.spread("before")
		c.isolate(standby, true)
		disputed := standby.group.store.LastIndex() + saferaft.MaxAppendEntries // the last entry of one request
		for old.group.store.LastIndex() < disputed-1 {
			must(t, tryPut(old, "k", "1"))
		}
		clustertest.While(t, "a voter lacks entries", func() bool {
			return min(deposed.group.AppliedIndex(), full.group.AppliedIndex()) < disputed-1
		})

		deliver, held := deposed.holdEntry(t, standby, disputed)
		disks.fill(full.id) // it votes, and stores nothing
		c.isolate(old, true)
		_ = tryPut(old, "k", "2") // only the old leader has this entry
		var first raft.RPC
		select {
		case first = <-held:
		case <-time.After(time.Minute):
			t.Fatal("the next leader sends the standby no entries")
		}
		deposed.group.instance().raft.Barrier(0) // one more entry, so that raft has a reason for another request

		c.isolate(deposed, true)
		c.mu.Lock()
		c.cut[[2]string{old.id, full.id}], c.cut[[2]string{full.id, old.id}] = false, false
		c.mu.Unlock()
		clustertest.While(t, "the old leader is not elected", func() bool { return old.group.instance().raft.State() != raft.Leader })
		disks.heal(full.id)
		c.awaitValue(old, "k", "2")
		c.isolate(deposed, false) // its requests to the standby are still held back
		c.awaitValue(deposed, "k", "2")

		first.Respond(nil, errors.New("the connection broke"))
		select {
		case second := <-held:
			applies := pauseApplying(t)
			_, _ = deliver(second) // the sender no longer waits for the answers
			_, _ = deliver(first)
			applies()
		case <-time.After(time.Second):
		}
		c.isolate(standby, false)
		clustertest.While(t, "the standby does not catch up", func() bool {
			got, _ := standby.local("k")
			return got != "2" && standby.fatal.Load() == nil
		})
		mustRun(t, standby)
	})
}

// holdEntry holds back the requests to a node that contain the entry with the given index. Requests
// that end before this entry are lost. All other requests arrive.
func (n *testNode) holdEntry(t *testing.T, to *testNode, index uint64) (deliver func(raft.RPC) (any, error), held chan raft.RPC) {
	entries := make(chan raft.RPC)
	in := raft.NewNetworkTransport(entryLayer{clustertest.NewTCPLayer(t, "127.0.0.1:0"), t.Context(), entries}, 3, 10*time.Second, io.Discard)
	t.Cleanup(func() { _ = in.Close() })
	out := rawTransport(t)
	n.conns.redirect(to.peerAddr, string(in.LocalAddr()))
	held = make(chan raft.RPC, 10)
	deliver = func(rpc raft.RPC) (any, error) {
		var resp raft.AppendEntriesResponse
		return &resp, out.AppendEntries("r", to.raftAddr(), rpc.Command.(*raft.AppendEntriesRequest), &resp)
	}
	go func() {
		for {
			var rpc raft.RPC
			select {
			case <-t.Context().Done():
				return
			case rpc = <-in.Consumer():
			case rpc = <-entries:
			}
			req := rpc.Command.(*raft.AppendEntriesRequest)
			switch n := uint64(len(req.Entries)); {
			case n == 0 || req.PrevLogEntry > to.group.store.LastIndex():
				rpc.Respond(deliver(rpc))
			case req.PrevLogEntry+n < index:
				rpc.Respond(nil, errors.New("the request was lost"))
			default:
				held <- rpc
			}
		}
	}()
	return deliver, held
}

// entryLayer passes requests in the binary form to a channel, and leaves the others to raft's
// transport.
type entryLayer struct {
	raft.StreamLayer
	ctx     context.Context
	entries chan<- raft.RPC
}

func (l entryLayer) Accept() (net.Conn, error) {
	conn, err := l.StreamLayer.Accept()
	if err != nil {
		return nil, err
	}
	return &entryConn{Conn: conn, layer: l, in: bufio.NewReader(conn)}, nil
}

type entryConn struct {
	net.Conn
	layer entryLayer
	in    *bufio.Reader
	begun bool
}

func (c *entryConn) Read(p []byte) (int, error) {
	if !c.begun {
		c.begun = true
		if first, err := c.in.Peek(1); err == nil && first[0] == codec.Magic {
			return 0, c.serve()
		}
	}
	return c.in.Read(p)
}

func (c *entryConn) serve() error {
	for {
		req, err := codec.ReadRequest(c.in, codec.MaxEntryBytes)
		if err != nil {
			return err
		}
		answers := make(chan raft.RPCResponse, 1)
		select {
		case c.layer.entries <- raft.RPC{Command: req, RespChan: answers}:
		case <-c.layer.ctx.Done():
			return io.EOF
		}
		select {
		case answer := <-answers:
			_ = codec.WriteAnswer(bufio.NewWriter(c.Conn), answer) // the next read fails too
		case <-c.layer.ctx.Done():
			return io.EOF
		}
	}
}

// pauseApplying makes raft's state machines wait before they apply their next entries. It uses a
// metric that raft records there after a second without work. Metrics are global, so the test must
// not run in parallel with others.
func pauseApplying(t *testing.T) (resume func()) {
	sink := new(applySink)
	sink.paused.Lock()
	_, err := metrics.NewGlobal(&metrics.Config{FilterDefault: true, TimerGranularity: time.Millisecond}, sink)
	must(t, err)
	t.Cleanup(func() { _, _ = metrics.NewGlobal(&metrics.Config{}, new(metrics.BlackholeSink)) }) // never fails
	return sink.paused.Unlock
}

type applySink struct {
	metrics.BlackholeSink
	paused sync.Mutex
}

func (s *applySink) AddSampleWithLabels(key []string, _ float32, _ []metrics.Label) {
	if slices.Equal(key, []string{"raft", "thread", "fsm", "saturation"}) {
		s.paused.Lock()
		defer s.paused.Unlock()
	}
}
