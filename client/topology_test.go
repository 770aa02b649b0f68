package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/rig/vtime"
)

func (c *Client) leader() string {
	c.nodes.mu.Lock()
	defer c.nodes.mu.Unlock()
	return c.nodes.leader
}

func (c *Client) addresses() []string {
	c.nodes.mu.Lock()
	defer c.nodes.mu.Unlock()
	order := slices.Clone(c.nodes.order)
	slices.Sort(order)
	return order
}

func addrs(nodes ...*fakeNode) []string {
	var list []string
	for _, n := range nodes {
		list = append(list, n.addr)
	}
	slices.Sort(list)
	return list
}

func TestLeaderIsFollowed(t *testing.T) {
	for name, reply := range map[string]string{"no leader": noLeader, "read only": readOnly, "unknown": notKnown, "gone": cut} {
		t.Run(name, func(t *testing.T) {
			nodes := newCluster(t, 3)
			c := newClient(t, nodes)
			if err := c.Ping(context.Background()); err != nil {
				t.Fatal(err)
			}
			waitFor(t, "the first leader to be found", func() bool { return c.leader() == nodes[0].addr })
			nodes[1].lead()
			nodes[0].replies("SET", reply)
			if err := c.Set(context.Background(), "k", nil, RetryUnknown()); err != nil {
				t.Fatal(err)
			}
			waitFor(t, "the second leader to get the writes", func() bool {
				before := nodes[1].count("SET")
				if err := c.Set(context.Background(), "k", nil); err != nil {
					t.Fatal(err)
				}
				return nodes[1].count("SET") > before
			})
		})
	}
}

func TestOneAddressIsEnough(t *testing.T) {
	nodes := newCluster(t, 3)
	nodes[1].lead()
	c := newClient(t, nodes[2:])
	if err := c.Ping(context.Background()); err != nil {
		t.Fatal(err)
	}
	waitFor(t, "all nodes to be known", func() bool { return slices.Equal(c.addresses(), addrs(nodes...)) })
	nodes[2].stop()
	nodes[1].stop()
	nodes[0].lead()
	if _, err := c.Incr(context.Background(), "n"); err != nil {
		t.Errorf("with only a learned address left: %v", err)
	}
}

func TestNodesThatLeftAreForgotten(t *testing.T) {
	nodes := newCluster(t, 4)
	c := newClient(t, nodes[:2])
	if err := c.Ping(context.Background()); err != nil {
		t.Fatal(err)
	}
	waitFor(t, "all nodes to be known", func() bool { return slices.Equal(c.addresses(), addrs(nodes...)) })

	// The client forgets nodes that the leader no longer lists, except those at configured
	// addresses.
	nodes[0].store.mu.Lock()
	nodes[0].store.nodes = []*fakeNode{nodes[0], nodes[2]}
	nodes[0].store.mu.Unlock()
	waitFor(t, "the node that left to be forgotten", func() bool {
		c.nodes.mu.Lock()
		c.nodes.discovered = time.Time{}
		c.nodes.mu.Unlock()
		if err := c.Ping(context.Background()); err != nil {
			t.Fatal(err)
		}
		return slices.Equal(c.addresses(), addrs(nodes[0], nodes[1], nodes[2]))
	})
	waitFor(t, "its connections to be closed", func() bool {
		nodes[3].mu.Lock()
		defer nodes[3].mu.Unlock()
		return len(nodes[3].conns) == 0
	})
}

// The client must prefer the new leader to an old one that has not heard of the election yet,
// whichever answers first.
func TestHigherTermIsBelieved(t *testing.T) {
	nodes := newCluster(t, 3)
	nodes[0].answer(func(args []string) string {
		switch args[0] {
		case "INFO":
			return bulk("# Raft\r\nraft_role:leader\r\nraft_term:1\r\n")
		default:
			return serve
		}
	})
	nodes[1].lead()
	for range 20 {
		c := newClient(t, nodes)
		if err := c.Ping(context.Background()); err != nil {
			t.Fatal(err)
		}
		waitFor(t, "the discovery to end", func() bool {
			c.nodes.mu.Lock()
			defer c.nodes.mu.Unlock()
			for _, n := range c.nodes.nodes {
				if n.asked || n.dialing[readLane] || n.lanes[readLane] == nil {
					return false
				}
			}
			return true
		})
		if got := c.leader(); got != nodes[1].addr {
			t.Fatalf("the leader is %s, want %s", got, nodes[1].addr)
		}
	}
}

func TestManyAddressesAreNotRemembered(t *testing.T) {
	f := newFake(t)
	list := ""
	for i := range 10 * maxNodes {
		list += fmt.Sprintf("127.0.0.1:%d,", 20000+i)
	}
	f.answer(func(args []string) string {
		if args[0] == "INFO" {
			return bulk("raft_role:leader\r\nraft_nodes:" + list)
		}
		return serve
	})
	c := newClient(t, []*fakeNode{f})
	if err := c.Ping(context.Background()); err != nil {
		t.Fatal(err)
	}
	waitFor(t, "addresses to be learned", func() bool { return len(c.addresses()) > 1 })
	if got := len(c.addresses()); got > maxNodes {
		t.Errorf("%d addresses are remembered", got)
	}
}

func TestNodeThatCannotBeReachedIsLeftAloneForLonger(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		c, err := New(Options{Addrs: []string{"a:1", "b:1"}})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		top := c.nodes
		top.mu.Lock()
		defer top.mu.Unlock()
		a := top.nodes["a:1"]
		for i := range 12 {
			top.dialFailedLocked(a, context.DeadlineExceeded)
			down, most := time.Until(a.downUntil), min(firstDown<<i, longestDown)
			if down <= 0 || down > most {
				t.Errorf("left alone for %v after failure %d, want %v to %v", down, i+1, most/2, most)
			}
		}
	})
}

func TestAddressesAreChecked(t *testing.T) {
	for addr, want := range map[string]bool{
		"127.0.0.1:7379": true, "node-1.example:1": true, "[::1]:7379": true, "host:65535": true,
		"": false, ":7379": false, "host": false, "host:": false, "host:0": false, "host:65536": false, "host:http": false, "::1:7379": false,
	} {
		if got := validAddr(addr); got != want {
			t.Errorf("%q: %t, want %t", addr, got, want)
		}
	}
}

func FuzzInfo(f *testing.F) {
	f.Add("# Raft\r\nraft_role:leader\r\nraft_term:5\r\nraft_leader_addr:a:1\r\nraft_nodes:a:1,b:2\r\n")
	f.Add("raft_leader_addr:\nraft_nodes:,,:\n:::\nraft_role")
	f.Fuzz(func(t *testing.T, text string) {
		v := readView("self:1", []byte(text))
		if v.leader != "" && v.leader != "self:1" && !validAddr(v.leader) {
			t.Errorf("leader %q", v.leader)
		}
		for _, addr := range v.nodes {
			if !validAddr(addr) {
				t.Errorf("node %q", addr)
			}
		}
		if len(v.nodes) > maxNodes {
			t.Errorf("%d nodes", len(v.nodes))
		}
	})
}

// After a recovery, the old nodes may come back beside the new cluster. They don't have its keys,
// so the client must not ask them.
func TestKeyIsNotReportedMissingByAnotherCluster(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		nodes := newBubble(t, 3)
		ours, others := nodes[0], nodes[1:]
		separate(others)
		ours.store.id, others[0].store.id = "new", "old"
		others[0].store.term = 9 // clients believe the node with the highest term
		c := newClient(t, nodes)
		if err := c.Set(t.Context(), "k", []byte("v")); err != nil {
			t.Fatal(err)
		}
		waitFor(t, "the others to be asked", func() bool { return others[0].count("INFO") > 0 && others[1].count("INFO") > 0 })
		for range 20 {
			if v, err := c.Get(t.Context(), "k"); err != nil || string(v) != "v" {
				t.Fatalf("got %q, %v", v, err)
			}
		}
		ours.stop()
		_, err := c.Get(t.Context(), "k")
		if !errors.Is(err, ErrUnavailable) {
			t.Errorf("while its own cluster is away: %v", err)
		}
		t.Log(err)
		if n := others[0].count("GET") + others[1].count("GET"); n > 0 {
			t.Errorf("the other cluster was asked %d times", n)
		}
	})
}

// Before this was fixed, a new client stayed with the cluster of the first node that it reached,
// even if that was the old cluster.
func TestNewClientDoesNotBeginWithAClusterThatWasRecovered(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		nodes := newBubble(t, 3)
		old, ours := nodes[:2], nodes[2]
		separate(nodes[2:])
		ours.store.id, old[0].store.id, old[0].store.successor = "new", "old", "new"
		ours.store.data["k"] = "v"
		if v, err := newClient(t, nodes).Get(t.Context(), "k"); err != nil || string(v) != "v" {
			t.Errorf("got %q, %v", v, err)
		}
		ours.stop()
		_, err := newClient(t, nodes).Get(t.Context(), "k")
		if !errors.Is(err, ErrUnavailable) || !strings.Contains(err.Error(), `has made cluster "new"`) {
			t.Errorf("while the new cluster is away: %v", err)
		}
		if _, err := newClient(t, old[:1]).Get(t.Context(), "k"); !errors.Is(err, ErrNotFound) {
			t.Errorf("one that is given an old node alone: %v", err)
		}
	})
}

// TestCallsStayInTheirCluster: before this was fixed, clients read and wrote another database,
// without an error. Either a node had lost its data and joined another cluster while they were
// connected, or the address of a node led to a Redis on the client's machine.
func TestCallsStayInTheirCluster(t *testing.T) {
	newNode := func(args []string) string { // a node without a cluster
		switch args[0] {
		case "INFO":
			return bulk("# Raft\r\nraft_cluster_id:\r\nraft_role:follower\r\nraft_term:0\r\n")
		case "GET", "SET":
			return noLeader
		}
		return serve
	}
	for name, test := range map[string]struct {
		id     string // of the other cluster
		before func(args []string) string
		first  bool // the client connects to the node of the other cluster first
	}{
		"node joins another cluster":       {id: "other", before: newNode},
		"first node joins another cluster": {id: "other", before: newNode, first: true},
		"Redis at the address of a node":   {},
	} {
		t.Run(name, func(t *testing.T) {
			vtime.Test(t, func(t *testing.T) {
				nodes := newBubble(t, 2)
				ours, other := nodes[0], nodes[1]
				separate(nodes[1:])
				ours.store.id, other.store.id, other.store.term = "ours", test.id, 9
				other.answer(test.before)
				c := newClient(t, nodes, func(o *Options) {
					if test.first {
						slices.Reverse(o.Addrs)
					}
				})
				use := func() {
					t.Helper()
					if err := c.Set(t.Context(), "k", []byte("v")); err != nil {
						t.Fatal(err)
					}
					if v, err := c.Get(t.Context(), "k"); string(v) != "v" || err != nil {
						t.Fatalf("read %q, %v", v, err)
					}
				}
				use()
				waitFor(t, "both to be asked", func() bool { return ours.count("INFO") > 0 && other.count("INFO") > 0 })
				other.answer(nil) // now it leads its own cluster, in a later term than ours
				for range 20 {
					time.Sleep(time.Second)
					use()
				}
				if other.store.get("k") != "" {
					t.Error("the other database has the key")
				}
			})
		})
	}
}
