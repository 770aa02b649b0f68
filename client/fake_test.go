package client

import (
	"bufio"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/rig"
)

// The script of a fakeNode may return these instead of a reply.
const (
	serve = "serve" // let the store answer
	hang  = "hang"  // never answer
	cut   = "cut"   // close the connection without an answer
	leave = "leave" // say farewell, and read no more commands
)

// late returns a reply that the node sends after the delay d. The script itself must not sleep,
// because other connections to the node would wait for it.
func late(d time.Duration, reply string) string { return d.String() + "|" + reply }

// store is what the nodes of a fake cluster have in common.
type store struct {
	mu        sync.Mutex
	data      map[string]string
	leader    *fakeNode
	term      int
	id        string // id of the cluster; "" if there is none, as with Redis
	successor string // id of the cluster that was recovered from this one
	nodes     []*fakeNode

	network *pipes // nil: TCP
}

// fakeNode is a node whose answers come from a script. If the script returns serve, the store
// answers the command.
type fakeNode struct {
	zone  string // set before the first client connects
	store *store
	addr  string
	tls   *tls.Config // nil: plain TCP; read by start

	mu       sync.Mutex
	listener net.Listener
	stopped  bool
	conns    map[net.Conn]struct{}
	script   func(args []string) string
	seen     [][]string // commands that reached the script
	hello    string     // reply to HELLO; "" means the usual one
	greeting string     // reply to PING; "" means the usual one
	running  sync.WaitGroup
}

// newCluster starts n nodes, the first of which leads. The client must have stopped all its
// goroutines by the end of the test.
func newCluster(t testing.TB, n int) []*fakeNode {
	t.Helper()
	checkLeaks(t)
	return startCluster(t, n, nil)
}

// newBubble is newCluster without sockets, for tests that use the clock of testing/synctest.
func newBubble(t testing.TB, n int) []*fakeNode {
	t.Helper()
	return startCluster(t, n, &pipes{listeners: make(map[string]*pipeListener)})
}

func startCluster(t testing.TB, n int, network *pipes) []*fakeNode {
	t.Helper()
	s := &store{data: make(map[string]string), term: 1, network: network}
	for i := range n {
		f := &fakeNode{store: s, addr: "127.0.0.1:0", conns: make(map[net.Conn]struct{})}
		if network != nil {
			f.addr = fmt.Sprintf("10.0.0.%d:7379", i+1)
		}
		f.start()
		s.nodes = append(s.nodes, f)
		t.Cleanup(f.stop)
	}
	s.leader = s.nodes[0]
	return s.nodes
}

// separate moves nodes into a new cluster, which the first of them leads.
func separate(nodes []*fakeNode) {
	old := nodes[0].store
	own := &store{data: make(map[string]string), term: 1, network: old.network, nodes: nodes, leader: nodes[0]}
	old.nodes = slices.DeleteFunc(slices.Clone(old.nodes), func(n *fakeNode) bool { return slices.Contains(nodes, n) })
	for _, n := range nodes {
		n.store = own
	}
}

func newFake(t testing.TB) *fakeNode {
	t.Helper()
	return newCluster(t, 1)[0]
}

// newPair starts a node and a client of it.
func newPair(t testing.TB) (*fakeNode, *Client) {
	t.Helper()
	f := newFake(t)
	return f, newClient(t, []*fakeNode{f})
}

// start listens on the node's address, the same one each time.
func (f *fakeNode) start() {
	var listener net.Listener
	if f.store.network != nil {
		listener = f.store.network.listen(f.addr)
	} else {
		var err error
		if listener, err = net.Listen("tcp", f.addr); err != nil {
			panic(err) // the port was free before
		}
	}
	if f.tls != nil {
		listener = tls.NewListener(listener, f.tls)
	}
	f.mu.Lock()
	f.listener, f.addr, f.stopped = listener, listener.Addr().String(), false
	f.mu.Unlock()
	f.running.Go(func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			f.mu.Lock()
			f.conns[conn] = struct{}{}
			if f.stopped { // conn was accepted just before the listener was closed
				_ = conn.Close()
			}
			f.mu.Unlock()
			f.running.Go(func() { f.serve(conn) })
		}
	})
}

// stop closes the listener and all connections, and waits until the node's goroutines have ended.
func (f *fakeNode) stop() {
	f.mu.Lock()
	_ = f.listener.Close()
	f.stopped = true
	f.mu.Unlock()
	f.cutAll()
	f.running.Wait()
}

// cutAll closes all connections. The node still accepts new ones.
func (f *fakeNode) cutAll() {
	f.mu.Lock()
	defer f.mu.Unlock()
	for conn := range f.conns {
		_ = conn.Close()
	}
}

func (f *fakeNode) lead() {
	f.store.mu.Lock()
	defer f.store.mu.Unlock()
	f.store.leader = f
	f.store.term++
}

// answer sets the script, which gets each command.
func (f *fakeNode) answer(script func(args []string) string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.script = script
}

// replies makes the node answer a command with these replies, one after another, and then as usual.
func (f *fakeNode) replies(name string, replies ...string) {
	f.answer(func(args []string) string {
		if args[0] != name || len(replies) == 0 {
			return serve
		}
		reply := replies[0]
		replies = replies[1:]
		return reply
	})
}

// count returns how often a command has reached the node.
func (f *fakeNode) count(name string) int {
	f.mu.Lock()
	defer f.mu.Unlock()
	n := 0
	for _, args := range f.seen {
		if args[0] == name {
			n++
		}
	}
	return n
}

// last returns the last command with this name.
func (f *fakeNode) last(name string) []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, args := range slices.Backward(f.seen) {
		if args[0] == name {
			return args
		}
	}
	return nil
}

func (f *fakeNode) serve(conn net.Conn) {
	defer func() {
		_ = conn.Close()
		f.mu.Lock()
		delete(f.conns, conn)
		f.mu.Unlock()
	}()
	r := bufio.NewReader(conn)
	for {
		args, err := readCommand(r)
		if err != nil {
			return
		}
		reply := f.handle(args)
		if text, rest, found := strings.Cut(reply, "|"); found {
			if d, err := time.ParseDuration(text); err == nil {
				time.Sleep(d)
				reply = rest
			}
		}
		switch reply {
		case hang, leave:
			if reply == leave {
				_, _ = io.WriteString(conn, "-"+farewell+"\r\n")
			}
			_, _ = io.Copy(io.Discard, r) // until the connection is closed
			return
		case cut:
			return
		default:
			if _, err := io.WriteString(conn, reply); err != nil {
				return
			}
		}
	}
}

func (f *fakeNode) handle(args []string) string {
	args[0] = strings.ToUpper(args[0])
	f.mu.Lock()
	f.seen = append(f.seen, args)
	script, hello, greeting := f.script, f.hello, f.greeting
	reply := serve
	if script != nil {
		reply = script(args)
	}
	f.mu.Unlock()
	if reply != serve {
		return reply
	}
	switch args[0] {
	case "HELLO":
		if hello != "" {
			return hello
		}
		return "%1\r\n$5\r\nproto\r\n:3\r\n"
	case "PING":
		if greeting != "" {
			return greeting
		}
		return "+PONG\r\n"
	case "INFO":
		return f.info()
	}
	return f.store.execute(args)
}

func (f *fakeNode) info() string {
	f.store.mu.Lock()
	defer f.store.mu.Unlock()
	role, leader := "follower", ""
	if f.store.leader != nil {
		leader = f.store.leader.addr
	}
	if f.store.leader == f {
		role = "leader"
	}
	addrs := make([]string, len(f.store.nodes))
	for i, n := range f.store.nodes {
		addrs[i] = n.addr
	}
	id := ""
	if f.store.id != "" {
		id = "raft_cluster_id:" + f.store.id + "\r\nraft_recovered_cluster_id:" + f.store.successor + "\r\n"
	}
	return bulk(fmt.Sprintf("# Raft\r\n"+id+"raft_zone:"+f.zone+"\r\nraft_role:%s\r\nraft_term:%d\r\nraft_leader_addr:%s\r\nraft_nodes:%s\r\n",
		role, f.store.term, leader, strings.Join(addrs, ",")))
}

// execute runs the few commands that the tests need.
func (s *store) execute(args []string) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch args[0] {
	case "GET":
		if value, ok := s.data[args[1]]; ok {
			return bulk(value)
		}
		return "_\r\n"
	case "SET":
		_, exists := s.data[args[1]]
		if (slices.Contains(args[3:], "NX") && exists) || (slices.Contains(args[3:], "XX") && !exists) {
			return "_\r\n"
		}
		s.data[args[1]] = args[2]
		return "+OK\r\n"
	case "DEL":
		n := 0
		for _, key := range args[1:] {
			if _, ok := s.data[key]; ok {
				n++
				delete(s.data, key)
			}
		}
		return fmt.Sprintf(":%d\r\n", n)
	case "INCR":
		n, err := strconv.Atoi(s.data[args[1]])
		if err != nil && s.data[args[1]] != "" {
			return "-ERR value is not an integer or out of range\r\n"
		}
		s.data[args[1]] = strconv.Itoa(n + 1)
		return fmt.Sprintf(":%d\r\n", n+1)
	case "CLIENT":
		return "+OK\r\n"
	default:
		return fmt.Sprintf("-ERR unknown command '%s'\r\n", args[0])
	}
}

func (s *store) get(key string) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.data[key]
}

func bulk(s string) string { return fmt.Sprintf("$%d\r\n%s\r\n", len(s), s) }

func readCommand(r *bufio.Reader) ([]string, error) {
	var count, size int
	if _, err := fmt.Fscanf(r, "*%d\r\n", &count); err != nil {
		return nil, err
	}
	args := make([]string, count)
	for i := range args {
		if _, err := fmt.Fscanf(r, "$%d\r\n", &size); err != nil {
			return nil, err
		}
		b := make([]byte, size+2)
		if _, err := io.ReadFull(r, b); err != nil {
			return nil, err
		}
		args[i] = string(b[:size])
	}
	return args, nil
}

// newClient connects to nodes. Outside a bubble of testing/synctest, its time-outs are long,
// because the machine may be busy.
func newClient(t testing.TB, nodes []*fakeNode, change ...func(*Options)) *Client {
	t.Helper()
	opts := Options{Timeout: time.Minute, AttemptTimeout: time.Minute, DialTimeout: time.Minute}
	network := nodes[0].store.network
	if network != nil {
		opts = Options{Dialer: network.dial}
	}
	for _, n := range nodes {
		opts.Addrs = append(opts.Addrs, n.addr)
	}
	for _, c := range change {
		c(&opts)
	}
	c, err := New(opts)
	if err != nil {
		t.Fatal(err)
	}
	if network == nil {
		c.suspicion = time.Minute
	}
	t.Cleanup(func() {
		if err := c.Close(); err != nil {
			t.Errorf("close: %v", err)
		}
	})
	return c
}

var waitFor = rig.Holds

// checkLeaks fails the test if goroutines of this package outlive it. The demo server never ends.
func checkLeaks(t testing.TB) {
	t.Helper()
	rig.CheckLeaks(t, func(stack string) bool {
		return strings.Contains(stack, "raftcask/client") && !strings.Contains(stack, "client/internal/demo")
	})
}
