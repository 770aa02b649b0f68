package gossip

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"uuid"

	"github.com/hashicorp/memberlist"

	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/cluster/internal/clustertest"
)

// TestNodeStartsAgainWhenNamesCanBeResolved: after a power failure, the name server came back last.
// Before this was fixed, nodes that advertise a host name ended with the exit code for a mistake in
// the configuration, and systemd did not start them again.
func TestNodeStartsAgainWhenNamesCanBeResolved(t *testing.T) {
	_, err := listConfig(&Options{Bind: ":1", PeerAddr: "n1.example.invalid:2", Logger: clustertest.Quiet()}, "n1")
	if err == nil || errors.Is(err, datadir.ErrConfig) {
		t.Errorf("a name that cannot be resolved now: %v", err)
	}
	_, err = listConfig(&Options{Bind: "127.0.0.1:1", Advertise: "127.0.0.1:99999", Logger: clustertest.Quiet()}, "n1")
	if !errors.Is(err, datadir.ErrConfig) {
		t.Errorf("a port that does not exist: %v", err)
	}
}

// TestNodeWithLongAddressesStartsAgain: before this was fixed, nodes with long host names could
// create a cluster, but not start again. With the cluster's id, the description that each of them
// gossips was too long.
func TestNodeWithLongAddressesStartsAgain(t *testing.T) {
	g := New(clustertest.Quiet(), NewBook("n1"))
	self := Member{ID: "n1", Expect: 3, NonVoter: true}
	longest := 0
	for length := range 1000 {
		self.PeerAddr = strings.Repeat("a", length)
		if g.SetSelf(self) == nil {
			longest = length
		}
	}
	self.PeerAddr, self.ClusterID = strings.Repeat("a", longest), uuid.New().String()
	if err := g.SetSelf(self); err != nil || longest == 0 {
		t.Errorf("an address of %d bytes was accepted before the node was in a cluster, and now: %v", longest, err)
	}
}

// Nodes of release 0.12 learn the addresses for clients only by gossip.
func TestAddressesForClientsAreLeftOutOnlyIfTheyDoNotFit(t *testing.T) {
	g := New(clustertest.Quiet(), NewBook("n1"))
	for length := 1; length < 600; length++ {
		addr := strings.Repeat("a", length)
		self := Member{ID: "n1", ClusterID: "c", RespAddr: addr, HTTPAddr: addr}
		if err := g.SetSelf(self); err != nil {
			t.Fatal(err)
		}
		want, _ := json.Marshal(self)
		if len(want) > memberlist.MetaMaxSize {
			self.HTTPAddr = ""
			want, _ = json.Marshal(self)
		}
		if got := *g.meta.Load(); len(got) > memberlist.MetaMaxSize || (len(want) <= memberlist.MetaMaxSize && string(got) != string(want)) {
			t.Fatalf("with addresses of %d bytes: %s", length, got)
		}
	}
}
