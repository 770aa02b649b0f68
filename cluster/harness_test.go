package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/cluster/internal/clustertest"
)

// TestMain runs more tests side by side than there may be processors, because most of them wait for
// elections. The flag -parallel still overrides the number.
func TestMain(m *testing.M) {
	_ = flag.Set("test.parallel", strconv.Itoa(max(4, runtime.GOMAXPROCS(0)))) // the flag exists
	m.Run()
}

// testCluster is several nodes in this process. raft and gossip use the test's network, and the
// disks are real. All other messages between nodes are function calls.
type testCluster struct {
	t      testing.TB
	dir    string
	host   string // no other cluster listens at this address, so nobody takes the port of a node that is down
	change func(cfg *Config)
	log    *slog.Logger

	mu    sync.Mutex
	nodes map[string]*testNode
	// cut[{a, b}] is true while messages and connections from a to b are lost.
	cut map[[2]string]bool
}

type testNode struct {
	*Node
	id, peerAddr string
	conns        *cuttableLayer
	fatal        atomic.Pointer[error]
}

// testClusters counts the clusters of this process.
var testClusters atomic.Uint32

// realClocks has the tests that have called onRealClock.
var realClocks sync.Map

// onRealClock lets a test have a cluster outside virtual time. That is only for tests in which the
// virtual clock would stick.
func onRealClock(t *testing.T) { realClocks.Store(t, true) }

func newTestCluster(t testing.TB, change func(cfg *Config)) *testCluster {
	t.Helper()
	clustertest.NoLeaks(t)
	number := testClusters.Add(1)
	c := &testCluster{
		t: t, dir: t.TempDir(), host: fmt.Sprintf("127.1.%d.%d", uint8(number>>8), uint8(number)), change: change,
		nodes: map[string]*testNode{}, cut: map[[2]string]bool{}, log: clustertest.Log(t),
	}
	if clustertest.Host(t).Network != nil {
		c.host = clustertest.VirtualAddr
	} else if _, isTest := t.(*testing.T); isTest {
		if _, allowed := realClocks.Load(t); !allowed {
			t.Fatal("a test with a cluster runs in clustertest.InVirtualTime")
		}
	}
	if clustertest.Host(t).Network == nil && runtime.GOOS != "linux" { // macOS has no other address on loopback
		c.host = "127.0.0.1"
	}
	t.Cleanup(func() {
		for _, n := range c.running() {
			c.kill(n)
		}
	})
	return c
}

// rawTransport returns a transport that sends raft's messages to id@host:port without any of our
// checks.
func rawTransport(t testing.TB) *raft.NetworkTransport {
	t.Helper()
	trans := raft.NewNetworkTransport(clustertest.NewTCPLayer(t, "127.0.0.1:0"), 3, 10*time.Second, io.Discard)
	t.Cleanup(func() {
		trans.CloseStreams()
		_ = trans.Close()
	})
	return trans
}

func headerOf(id string) raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: 3, ID: []byte(id), Addr: []byte(id)}
}

func (n *testNode) raftAddr() raft.ServerAddress {
	return raft.ServerAddress(n.ID() + "@" + n.peerAddr)
}

// hearFrom sends a node a heartbeat from the leader of a term.
func (n *testNode) hearFrom(t *testing.T, leader string, term uint64) {
	t.Helper()
	req := raft.AppendEntriesRequest{RPCHeader: headerOf(leader), Term: term}
	must(t, rawTransport(t).AppendEntries("r", n.raftAddr(), &req, &raft.AppendEntriesResponse{}))
}

// voteFor asks a node for its vote on behalf of a candidate.
func (n *testNode) voteFor(t *testing.T, candidate string, term uint64) (granted bool) {
	t.Helper()
	req, vote := raft.RequestVoteRequest{RPCHeader: headerOf(candidate), Term: term, LeadershipTransfer: true}, raft.RequestVoteResponse{}
	must(t, rawTransport(t).RequestVote("r", n.raftAddr(), &req, &vote))
	return vote.Granted
}

// stand makes a node start an election.
func (n *testNode) stand(t testing.TB) {
	t.Helper()
	req := raft.TimeoutNowRequest{RPCHeader: headerOf("x")}
	_ = rawTransport(t).TimeoutNow("r", n.raftAddr(), &req, &raft.TimeoutNowResponse{}) // a node without a vote does not answer
}

// start starts a node, which may have been in the cluster before. If peerAddr is empty, a free port
// is chosen. "n1+new" is a second node of the name n1, with a directory of its own.
func (c *testCluster) start(id, peerAddr string, expect int, join ...string) (*testNode, error) {
	c.t.Helper()
	if peerAddr == "" {
		peerAddr = c.host + ":0"
	}
	name, _, _ := strings.Cut(id, "+")
	n := &testNode{id: id}
	n.conns = &cuttableLayer{TCPLayer: clustertest.NewTCPLayer(c.t, peerAddr), cluster: c, id: id}
	n.peerAddr = n.conns.Addr().String()
	cfg := Config{
		NodeID: name, Dir: filepath.Join(c.dir, id), PeerAddr: n.peerAddr, RespAddr: id + ":7379", HTTPAddr: id + ":8379",
		GossipBind: c.host + ":0", Join: join, BootstrapExpect: expect, Version: "test",
		Peers: peersOf{c, id}, StreamLayer: n.conns.open, Logger: c.log, Host: clustertest.Host(c.t),
		OnFatal: func(err error) { n.fatal.Store(&err); c.log.Error("fatal", "node", id, "error", err) },
	}
	cfg.Engine.SegmentBytes = 1 << 20
	cfg.Timing.Reconcile, cfg.Timing.Stable = 100*time.Millisecond, 200*time.Millisecond
	cfg.Timing.Write = 3 * time.Second
	if cfg.Host.Network != nil { // these two pause while they hold locks, which stops a virtual clock
		cfg.Engine.Merge.BytesPerSecond, cfg.Engine.Scrub.Disabled = 1<<45, true
	}
	if c.change != nil {
		c.change(&cfg)
	}
	node, err := Open(context.Background(), cfg)
	if err != nil {
		_ = n.conns.Close() // it may be closed already
		return nil, err
	}
	n.Node = node
	c.mu.Lock()
	c.nodes[id] = n
	c.mu.Unlock()
	return n, nil
}

func (c *testCluster) mustStart(id, peerAddr string, expect int, join ...string) *testNode {
	c.t.Helper()
	n, err := c.start(id, peerAddr, expect, join...)
	if err != nil {
		c.t.Fatalf("start %s: %v", id, err)
	}
	return n
}

// three returns the new nodes n1, n2 and n3 after they have founded a cluster.
func (c *testCluster) three() []*testNode {
	c.t.Helper()
	nodes := []*testNode{c.mustStart("n1", "", 3)}
	for _, id := range []string{"n2", "n3"} {
		nodes = append(nodes, c.mustStart(id, "", 3, nodes[0].GossipAddr()))
	}
	c.awaitReady(nodes...)
	return nodes
}

func threeNodes(t testing.TB, change func(cfg *Config)) (c *testCluster, leader, a, b *testNode) {
	t.Helper()
	c = newTestCluster(t, change)
	c.three()
	leader = c.leader()
	others := c.others(leader)
	return c, leader, others[0], others[1]
}

func oneNode(t testing.TB, change func(cfg *Config)) (c *testCluster, n *testNode) {
	t.Helper()
	c = newTestCluster(t, change)
	n = c.mustStart("n1", "", 1)
	c.awaitReady(n)
	return c, n
}

// kill ends a node without handing over leadership.
func (c *testCluster) kill(n *testNode) {
	c.t.Helper()
	c.forget(n)
	if err := n.close(context.Background(), false); err != nil {
		c.t.Errorf("close %s: %v", n.id, err)
	}
}

func (c *testCluster) forget(n *testNode) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.nodes, n.id)
}

func (c *testCluster) running() []*testNode {
	c.mu.Lock()
	defer c.mu.Unlock()
	out := slices.Collect(maps.Values(c.nodes))
	slices.SortFunc(out, func(a, b *testNode) int { return strings.Compare(a.id, b.id) })
	return out
}

func (c *testCluster) awaitReady(nodes ...*testNode) {
	c.t.Helper()
	for _, n := range nodes {
		clustertest.Until(c.t, time.Minute, func() error {
			err := n.Ready()
			if s := n.group.instance(); err == nil && !n.group.IsLeader() && (s == nil || !s.caughtUp()) {
				err = errors.New("it lacks entries")
			}
			return err
		})
	}
}

// awaitReason waits until a node says that it does not serve, and gives the expected reason.
func (n *testNode) awaitReason(t testing.TB, why string) {
	t.Helper()
	clustertest.Until(t, time.Minute, func() error {
		if err := n.Ready(); err == nil || !strings.Contains(err.Error(), why) {
			return fmt.Errorf("%s says %v", n.id, err) //nolint:errorlint // it may be nil
		}
		return nil
	})
}

// keepLog collects the logs of all nodes that start from now on.
func (c *testCluster) keepLog() *lockedBuffer {
	log := new(lockedBuffer)
	c.log = slog.New(slog.NewTextHandler(log, nil))
	return log
}

// leader returns the node that leads. If there is none, it waits for one.
func (c *testCluster) leader() *testNode {
	c.t.Helper()
	var leader *testNode
	clustertest.Until(c.t, time.Minute, func() error {
		for _, n := range c.running() {
			if n.group.IsLeader() && n.group.ConfirmLeader(context.Background()) == nil {
				leader = n
				return nil
			}
		}
		return errors.New("nobody leads")
	})
	return leader
}

func (c *testCluster) others(n *testNode) []*testNode {
	return slices.DeleteFunc(c.running(), func(o *testNode) bool { return o.id == n.id })
}

// write writes a key through the current leader, and tries again until the write succeeds.
func (c *testCluster) write(key, value string) {
	c.t.Helper()
	clustertest.Until(c.t, time.Minute, func() error {
		return tryPut(c.leader(), key, value)
	})
}

// writeWithout waits until a node other than the old leader leads, and writes through that node.
func (c *testCluster) writeWithout(old *testNode, key, value string) {
	c.t.Helper()
	clustertest.Until(c.t, time.Minute, func() error {
		for _, n := range c.others(old) {
			if n.group.IsLeader() {
				return tryPut(n, key, value)
			}
		}
		return errors.New("nobody else leads")
	})
}

func tryPut(n *testNode, key, value string) error {
	return errors.Join(n.group.Propose(context.Background(), 1, 256, func(tx *Tx, _ int) {
		_ = tx.Put([]byte(key), []byte(value), 0) // Propose returns the error
	})...)
}

// mustRun fails the test if a node has stopped by itself.
func mustRun(t testing.TB, nodes ...*testNode) {
	t.Helper()
	for _, n := range nodes {
		if err := n.fatal.Load(); err != nil {
			t.Errorf("%s has stopped: %v", n.id, *err)
		}
	}
}

// awaitEnd waits until a node stops by itself with the expected error.
func (n *testNode) awaitEnd(t testing.TB, want error) {
	t.Helper()
	clustertest.While(t, n.id+" goes on", func() bool {
		err := n.fatal.Load()
		return err == nil || !errors.Is(*err, want)
	})
}

func (n *testNode) local(key string) (string, bool) {
	v, _, ok, err := n.group.ReadTx().Get([]byte(key))
	return string(v), ok && err == nil
}

// awaitValue waits until a node shows a value.
func (c *testCluster) awaitValue(n *testNode, key, want string) {
	c.t.Helper()
	clustertest.Until(c.t, time.Minute, func() error {
		if got, _ := n.local(key); got != want {
			return fmt.Errorf("%s shows %q for %s, want %q", n.id, got, key, want)
		}
		return nil
	})
}

// isolate cuts a node off from all others, or connects it again.
func (c *testCluster) isolate(n *testNode, cut bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for id, other := range c.nodes {
		if id == n.id {
			continue
		}
		c.cut[[2]string{n.id, id}], c.cut[[2]string{id, n.id}] = cut, cut
		if cut {
			n.conns.drop()
			other.conns.drop()
		}
	}
}

func (c *testCluster) reachable(from, addr string) (*testNode, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	wanted, addr, _ := strings.Cut(addr, "@")
	for id, n := range c.nodes {
		if n.peerAddr == addr && !c.cut[[2]string{from, id}] {
			if n.ID() != wanted { // the real peer port checks this too
				return nil, fmt.Errorf("this is %s, not %s", n.ID(), wanted)
			}
			return n, nil
		}
	}
	return nil, fmt.Errorf("%s cannot reach %s", from, addr)
}

// peersOf is how one node calls the others.
type peersOf struct {
	c    *testCluster
	from string
}

func (p peersOf) Call(ctx context.Context, addr string, ch Channel, req []byte) ([]byte, error) {
	n, err := p.c.reachable(p.from, addr)
	if err != nil {
		return nil, err
	}
	if ch == Confirm {
		return n.HandleConfirm(ctx, p.from, req)
	}
	return n.HandleControl(ctx, p.from, req)
}

// The type answers lets a test change or hold back the answers of other nodes to control messages.
type answers struct {
	Peers
	change *atomic.Pointer[func(op string, a answerFields)]
}

// answerFields is an answer of any type, as JSON.
type answerFields map[string]json.RawMessage

func (p answers) Call(ctx context.Context, addr string, ch Channel, req []byte) ([]byte, error) {
	data, err := p.Peers.Call(ctx, addr, ch, req)
	change := p.change.Load()
	if change == nil || ch == Confirm || err != nil {
		return data, err
	}
	var asked envelope
	var a answerFields
	if err := errors.Join(json.Unmarshal(req, &asked), json.Unmarshal(data, &a)); err != nil {
		return nil, err
	}
	(*change)(asked.Op, a)
	return json.Marshal(a)
}

// cuttableLayer is a stream layer whose connections can be cut. Like the real stream layer, it only
// connects members of one cluster.
type cuttableLayer struct {
	*clustertest.TCPLayer
	cluster *testCluster
	id      string
	opened  bool // raft has already been given a layer

	mu       sync.Mutex
	conns    []net.Conn
	detoured map[string]string
}

// open returns the stream layer for raft. When raft is restarted, it needs a new listener on the
// same port.
func (l *cuttableLayer) open() raft.StreamLayer {
	if !l.opened {
		l.opened = true
		return l
	}
	again := clustertest.NewTCPLayer(l.cluster.t, l.Addr().String())
	return struct {
		net.Listener
		dialer
	}{again.Listener, l}
}

type dialer interface {
	Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error)
}

// redirect makes raft dial the second address in place of the first. An empty second address ends
// the redirection.
func (l *cuttableLayer) redirect(from, to string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.detoured = map[string]string{}
	if to != "" {
		l.detoured[from] = to
	}
}

func (l *cuttableLayer) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	_, place, _ := strings.Cut(string(address), "@")
	l.mu.Lock()
	detour := l.detoured[place]
	l.mu.Unlock()
	if detour != "" {
		return l.TCPLayer.Dial(raft.ServerAddress("@"+detour), timeout)
	}
	conn, err := l.TCPLayer.Dial(address, timeout)
	if err != nil {
		return nil, err
	}
	l.mu.Lock()
	if l.detoured[place] != "" { // the redirection began during the dial
		_ = conn.Close()
	}
	l.conns = append(l.conns, conn)
	l.mu.Unlock()
	n, err := l.cluster.reachable(l.id, string(address))
	if err == nil && n.ClusterID() == "" {
		err = fmt.Errorf("%s is in no cluster", n.id)
	}
	if err != nil {
		conn.Close()
		return nil, err
	}
	return conn, nil
}

// drop closes the connections that this node has dialed.
func (l *cuttableLayer) drop() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, conn := range l.conns {
		conn.Close()
	}
	l.conns = nil
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
