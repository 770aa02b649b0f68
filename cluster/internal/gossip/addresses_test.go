package gossip

import (
	"errors"
	"net"
	"slices"
	"testing"

	"github.com/hashicorp/memberlist"
	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/cluster/internal/clustertest"
	"github.com/raftcask/raftcask/cluster/internal/saferaft"
	"github.com/raftcask/raftcask/internal/sys/vfs"
)

// TestNodesThatAreGoneForGoodAreNotLookedFor: otherwise gossip would dial every node that was ever
// seen, and take longer and longer to find those that come back.
func TestNodesThatAreGoneForGoodAreNotLookedFor(t *testing.T) {
	book := NewBook("n1")
	for _, id := range []string{"member", "alive", "gone"} {
		book.See(Member{ID: id, GossipAddr: id + ":1"}, id == "alive")
	}
	book.Forget([]raft.Server{saferaft.Voter("member")})
	if known := book.everSeen(); len(known) != 2 || known["gone"].ID != "" {
		t.Errorf("it knows %v", known)
	}
}

// TestMemberThatWasAwayIsFoundAgain, even by a node that was restarted while the member was away.
func TestMemberThatWasAwayIsFoundAgain(t *testing.T) {
	dir, members := t.TempDir(), []raft.Server{saferaft.Voter("away"), saferaft.Voter("here")}
	book := NewBook("n1")
	for _, id := range []string{"away", "here"} {
		book.See(Member{ID: id, PeerAddr: id + ":1", GossipAddr: id + ":2"}, true)
	}
	book.See(Member{ID: "away"}, false)
	again := NewBook("n1")
	if err := errors.Join(book.Save(vfs.OS(), dir, members), again.Load(vfs.OS(), dir)); err != nil {
		t.Fatal(err)
	}
	if addr, err := again.DialAddr("away"); err != nil || addr != "away@away:1" {
		t.Errorf("raft would dial %q: %v", addr, err)
	}
	if seeds := New(clustertest.Quiet(), again).missing(nil); !slices.Contains(seeds, "away:2") {
		t.Errorf("gossip looks for it at %v", seeds)
	}
}

// FuzzGossipedMember: anybody who reaches the gossip port can send a description of a node.
func FuzzGossipedMember(f *testing.F) {
	f.Add("n1", []byte(`{"i":"n1","p":"127.0.0.1:9379","c":"x"}`))
	f.Add("n1~x", []byte(`{"i":"n1~x\n"}`))
	f.Fuzz(func(t *testing.T, name string, meta []byte) {
		m, err := decodeMember(&memberlist.Node{Name: name, Addr: net.IPv4(127, 0, 0, 1), Meta: meta})
		if err == nil && (m.ID != name || datadir.CheckName(name) != nil) {
			t.Errorf("%q passes for %+v", name, m)
		}
	})
}
