package gossip

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/raftcask/raftcask/cluster/internal/clustertest"
	"github.com/raftcask/raftcask/internal/sys/network/simnet"
)

// In the middle of a rotation, all nodes accept both keys, but only some encrypt with the new one.
func TestNewsSpreadsWhileTheSecretIsRotated(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		net := simnet.New(1)
		start := func(i byte, keys ...[]byte) *Gossip {
			id := fmt.Sprint("n", i)
			g := New(clustertest.Quiet(), NewBook(id))
			cfg := &Options{Bind: gossipAddr(i), Keys: keys, Logger: clustertest.Quiet(), Network: net.Start(host(i))}
			if err := g.Start(cfg, Member{ID: id}, nil); err != nil {
				t.Fatal(err)
			}
			return g
		}
		newKey := bytes.Repeat([]byte{1}, len(testKey))
		behind, ahead := start(1, testKey, newKey), start(2, newKey, testKey)
		defer behind.Close()
		defer ahead.Close()
		if err := ahead.Join([]string{gossipAddr(1)}); err != nil {
			t.Fatal(err)
		}

		// The periodic exchange of all state by TCP may deliver one change in time, but not each.
		for i := range 5 {
			zone := fmt.Sprint("zone", i)
			if err := ahead.SetSelf(Member{ID: "n2", Zone: zone}); err != nil {
				t.Fatal(err)
			}
			ahead.Announce()
			time.Sleep(time.Second)
			if !slices.ContainsFunc(behind.book.Alive(), func(m Member) bool { return m.Zone == zone }) {
				t.Fatalf("n1 has not heard that n2 is in %s", zone)
			}
		}
	})
}
