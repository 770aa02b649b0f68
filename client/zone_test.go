package client

import (
	"testing"

	"github.com/raftcask/raftcask/internal/rig/vtime"
)

func TestReadsStayInTheirZoneWhileANodeThereAnswers(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		nodes := newBubble(t, 4)
		nodes[2].zone, nodes[3].zone = "here", "here"
		c := newClient(t, nodes, func(o *Options) { o.Zone = "here" })
		findAll(t, c, nodes)
		reads := func(c *Client) (got [4]int) {
			for i, n := range nodes {
				got[i] = -n.count("GET")
			}
			for range 10 {
				if _, err := c.Get(t.Context(), "n"); err != nil {
					t.Fatal(err)
				}
			}
			for i, n := range nodes {
				got[i] += n.count("GET")
			}
			return got
		}
		if got := reads(c.With(SpreadReads())); got != [4]int{0, 0, 5, 5} {
			t.Errorf("spread reads went to %v", got)
		}
		if got := reads(c.With(NearestReads())); got[2]+got[3] != 10 {
			t.Errorf("nearest reads went to %v", got)
		}
		if got := reads(c); got[0] != 10 {
			t.Errorf("reads for the leader went to %v", got)
		}
		hangAll(nodes[2])
		hangAll(nodes[3])
		if got := reads(c.With(SpreadReads())); got[0]+got[1] != 10 || got[2]+got[3] > 2 {
			t.Errorf("without the zone, reads went to %v", got)
		}
	})
}
