package harness

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// Cluster is a set of nodes that find each other through gossip.
type Cluster struct {
	T         testing.TB
	Dir       string
	Nodes     []*Node
	Checklist *Checklist // nil for a bare cluster
}

// StartCluster starts n nodes with additional flags and waits until all of them are ready.
func StartCluster(t testing.TB, n int, flags ...string) *Cluster {
	t.Helper()
	c := NewCluster(t, n, flags...)
	c.StartAll()
	c.WaitReady()
	return c
}

// NewCluster prepares n nodes, but does not start them. The nodes end with the test.
func NewCluster(t testing.TB, n int, flags ...string) *Cluster {
	t.Helper()
	c := newNodes(t, n)
	var gossip []string
	for _, node := range c.Nodes {
		gossip = append(gossip, node.Gossip)
	}
	c.joinThrough(gossip, flags...)
	return c
}

// newNodes prepares nodes that do not know of each other.
func newNodes(t testing.TB, n int) *Cluster {
	t.Helper()
	c := &Cluster{T: t, Dir: TempDir(t)}
	for i := range n {
		c.Nodes = append(c.Nodes, NewNode(t, c.Dir, fmt.Sprintf("n%d", i+1)))
	}
	t.Cleanup(c.end)
	return c
}

// joinThrough makes the nodes one cluster. They find each other through these gossip addresses.
// A single node stands alone: call Rejoin, and restart it, before others join it.
func (c *Cluster) joinThrough(gossip []string, flags ...string) {
	for _, node := range c.Nodes {
		if len(c.Nodes) > 1 {
			node.Flags = append(node.Flags, "--bootstrap-expect", fmt.Sprint(len(c.Nodes)), "--join", strings.Join(gossip, ","))
		}
		node.Flags = append(node.Flags, flags...)
	}
}

// StartAll starts every node and does not wait.
func (c *Cluster) StartAll() {
	c.T.Helper()
	for _, n := range c.Nodes {
		n.Start()
	}
}

// WaitReady waits until every node serves.
func (c *Cluster) WaitReady() {
	c.T.Helper()
	for _, n := range c.Nodes {
		n.WaitReady()
	}
}

// end kills the nodes that still run, and checks the logs of all nodes.
func (c *Cluster) end() {
	for _, n := range c.Nodes {
		if n.Running() {
			if err := n.proc.Kill(); err != nil { // works on a paused process too
				c.T.Errorf("end %s: %v", n.ID, err)
			}
		}
	}
	for _, n := range c.Nodes {
		c.CheckLog(n)
	}
}

// CheckLog fails the test when a node panicked, and prints the end of the log after any failure.
func (c *Cluster) CheckLog(n *Node) { CheckLogText(c.T, n.ID, n.Log()) }

// CheckLogText is CheckLog for the log of a process that is not a Node.
func CheckLogText(t testing.TB, id, text string) {
	t.Helper()
	for _, bad := range []string{"panic: ", "fatal error: ", "WARNING: DATA RACE"} {
		if i := strings.Index(text, bad); i >= 0 {
			t.Errorf("%s: %s", id, text[i:min(len(text), i+4000)])
		}
	}
	if t.Failed() {
		lines := strings.Split(strings.TrimRight(text, "\n"), "\n")
		t.Logf("--- end of the log of %s:\n%s", id, strings.Join(lines[max(0, len(lines)-40):], "\n"))
	}
}

// Addrs returns the RESP addresses of nodes.
func Addrs(nodes ...*Node) (addrs []string) {
	for _, n := range nodes {
		addrs = append(addrs, n.Resp)
	}
	return addrs
}

// Addrs returns the RESP addresses of all nodes.
func (c *Cluster) Addrs() []string { return Addrs(c.Nodes...) }

// AddrList returns the same addresses as the value of a flag.
func (c *Cluster) AddrList() string { return strings.Join(c.Addrs(), ",") }

// Others returns all nodes but the given ones.
func (c *Cluster) Others(but ...*Node) []*Node {
	var others []*Node
	for _, n := range c.Nodes {
		if !slices.Contains(but, n) {
			others = append(others, n)
		}
	}
	return others
}

// Status is what `raftcask cluster status --output json` prints; unknown fields are ignored.
type Status struct {
	ClusterID string       `json:"cluster_id"`
	Leader    string       `json:"leader"`
	Nodes     []NodeStatus `json:"nodes"`
}

// NodeStatus is what the status says of one node.
type NodeStatus struct {
	ID        string `json:"id"`
	Role      string `json:"role"`
	RespAddr  string `json:"resp_addr"`
	HTTPAddr  string `json:"http_addr"`
	Term      uint64 `json:"term"`
	Applied   uint64 `json:"applied"`
	Recovered string `json:"recovered_cluster_id"`
}

// Node returns the status of one node, if the cluster knows it.
func (s Status) Node(id string) (NodeStatus, bool) {
	for _, n := range s.Nodes {
		if n.ID == id {
			return n, true
		}
	}
	return NodeStatus{}, false
}

// Status asks the cluster through any node that answers.
func (c *Cluster) Status() (Status, error) {
	c.T.Helper()
	return StatusAt(c.T, c.AddrList(), c.Checklist.OperatorFlags()...)
}

// StatusAt asks the nodes at some addresses, separated by commas.
func StatusAt(t testing.TB, addr string, flags ...string) (s Status, err error) {
	t.Helper()
	err = look(t, "status", addr, &s, flags)
	return s, err
}

// Membership is what `raftcask cluster members --output json` prints.
type Membership struct {
	Leader  string
	Voters  int
	CanLose int `json:"can_lose"`
	Members []Member
}

// Member is a node of a Membership. Vote is "not-a-member" if it is only known from gossip.
type Member struct{ ID, Vote, Role string }

// Members asks the cluster for its members.
func (c *Cluster) Members() (m Membership, err error) {
	c.T.Helper()
	err = look(c.T, "members", c.AddrList(), &m, c.Checklist.OperatorFlags())
	return m, err
}

// look runs a subcommand of "raftcask cluster" and decodes its JSON.
func look(t testing.TB, subcommand, addr string, answer any, flags []string) error {
	t.Helper()
	o := RunCLI(t, time.Minute, append([]string{"cluster", subcommand, "--output", "json", "--addr", addr}, flags...)...)
	if err := json.Unmarshal([]byte(o.Stdout), answer); err != nil { // the exit code does not help: it is also 1 while the cluster takes no writes
		return fmt.Errorf("raftcask cluster %s: %w: %v", subcommand, err, o)
	}
	return nil
}

// AwaitVoters waits until exactly these nodes vote, and there is a leader.
func (c *Cluster) AwaitVoters(ids ...string) {
	c.T.Helper()
	slices.Sort(ids)
	Eventually(c.T, ReadyTimeout, fmt.Sprintf("voters %v", ids), func() error {
		m, err := c.Members()
		var voters []string
		for _, member := range m.Members {
			if member.Vote == "voter" {
				voters = append(voters, member.ID)
			}
		}
		if slices.Sort(voters); err == nil && (!slices.Equal(voters, ids) || m.Leader == "") {
			err = fmt.Errorf("%+v", m)
		}
		return err
	})
}

// MustChange runs a subcommand of "raftcask cluster" that must succeed. Writes wait while the
// leadership is handed over, so a leader gives that up soon, and refuses the change. Then
// MustChange repeats the command, as an operator does.
func (c *Cluster) MustChange(args ...string) string {
	c.T.Helper()
	var o Result
	Eventually(c.T, ReadyTimeout, "the leadership is handed over", func() error {
		if o = RunCLI(c.T, time.Minute, slices.Concat([]string{"cluster"}, args, c.Checklist.OperatorFlags())...); strings.Contains(o.Stderr, "leadership was not handed") {
			return errors.New(o.Stderr)
		}
		return nil
	})
	if o.Code != 0 {
		c.T.Fatalf("raftcask cluster %v: %v", args, o)
	}
	return o.Stdout
}

// MustStatus is Status, and fails the test if nobody answers.
func (c *Cluster) MustStatus() Status {
	c.T.Helper()
	s, err := c.Status()
	if err != nil {
		c.T.Fatal(err)
	}
	return s
}

// Leader waits for a leader whose process runs, and returns it.
func (c *Cluster) Leader() *Node {
	c.T.Helper()
	var leader *Node
	Eventually(c.T, ReadyTimeout, "a leader", func() error {
		s, err := c.Status()
		if err != nil {
			return err
		}
		for _, n := range c.Nodes {
			if n.ID == s.Leader && n.Running() {
				if st, ok := s.Node(n.ID); ok && st.Role == "leader" {
					leader = n
					return nil
				}
			}
		}
		return fmt.Errorf("status says %+v", s)
	})
	return leader
}

// Follower returns a node that follows the current leader.
func (c *Cluster) Follower() *Node {
	c.T.Helper()
	for _, n := range c.Others(c.Leader()) {
		if n.Running() {
			return n
		}
	}
	c.T.Fatal("no follower runs")
	return nil
}

// WaitCaughtUp waits until the node has applied what the leader had applied at the time of the
// call.
func (c *Cluster) WaitCaughtUp(n *Node, timeout time.Duration) {
	c.T.Helper()
	var goal uint64
	Eventually(c.T, timeout, n.ID+" has caught up", func() error {
		s, err := c.Status()
		if err != nil {
			return err
		}
		if goal == 0 {
			leader, ok := s.Node(s.Leader)
			if !ok || leader.Applied == 0 {
				return fmt.Errorf("no leader in %+v", s)
			}
			goal = leader.Applied
		}
		st, ok := s.Node(n.ID)
		if !ok || st.Role == "unreachable" || st.Applied < goal {
			return fmt.Errorf("applied %d of %d (%+v)", st.Applied, goal, st)
		}
		return nil
	})
}

// AwaitNextLeader waits until the other nodes report a new leader in place of the old one.
func (c *Cluster) AwaitNextLeader(old *Node, timeout time.Duration) {
	c.T.Helper()
	others := strings.Join(Addrs(c.Others(old)...), ",")
	Eventually(c.T, timeout, "another node leads", func() error {
		s, err := StatusAt(c.T, others, c.Checklist.OperatorFlags()...)
		if err == nil && (s.Leader == "" || s.Leader == old.ID) {
			err = fmt.Errorf("%q leads", s.Leader)
		}
		return err
	})
}

// Rejoin makes the nodes join through their present gossip addresses, from their next start on.
func (c *Cluster) Rejoin() {
	var gossips []string
	for _, n := range c.Nodes {
		gossips = append(gossips, n.Gossip)
	}
	for _, n := range c.Nodes {
		n.Flags = []string{"--join", strings.Join(gossips, ",")}
	}
}

// SmallFiles are flags for short tests: with them, nodes soon seal segments, merge, take snapshots
// and truncate their logs.
var SmallFiles = []string{"--segment-bytes", "1MiB", "--snapshot-bytes", "2MiB", "--trailing-bytes", "1MiB"}
