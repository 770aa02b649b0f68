package cluster

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftcask/raftcask/cluster/internal/clustertest"
)

// TestAgeIsNeverLessThanItIs writes at the leader and reads at a follower. The follower says how
// old its data is at most. It must show every write that was acknowledged longer ago than that.
func TestAgeIsNeverLessThanItIs(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		var change atomic.Pointer[func(op string, a answerFields)]
		c, leader, follower, _ := threeNodes(t, func(cfg *Config) { cfg.Peers = answers{cfg.Peers, &change} })
		if _, known := follower.Age(); known {
			t.Error("the age is known before anybody has asked")
		}
		acked := make([]time.Time, 0, 200) // acked[i] is when the write of the number i was acknowledged
		checked := 0
		for i := range 200 {
			must(t, tryPut(leader, "k", fmt.Sprint(i)))
			acked = append(acked, time.Now())
			if i%20 == 0 {
				must(t, follower.Freshen(t.Context()))
			}
			follower.NoteStaleRead()
			age, known := follower.Age()
			asOf := time.Now().Add(-age)
			text, _ := follower.local("k")
			if !known {
				continue
			}
			var shown int
			if _, err := fmt.Sscan(text, &shown); err != nil {
				t.Fatal(err)
			}
			for j := shown + 1; j < len(acked); j++ {
				if acked[j].Before(asOf.Add(-time.Millisecond)) { // some time passes between the two readings of the clock
					t.Fatalf("it shows %d and says that it is at most %s old, but %d was acknowledged %s ago", shown, age, j, time.Since(acked[j]))
				}
			}
			checked++
		}
		if checked == 0 {
			t.Error("the age was never known")
		}

		change.Store(new(func(_ string, a answerFields) { a["cluster_id"] = []byte(`"x"`) }))
		if err := follower.Freshen(t.Context()); err == nil {
			t.Error("it is fresh by the word of another cluster")
		}
		change.Store(nil)

		// The leader's answer takes long, and the follower lacks what was written meanwhile.
		must(t, follower.Freshen(t.Context()))
		leader.conns.redirect(follower.peerAddr, "127.0.0.1:1")
		leader.conns.drop()
		var written time.Time
		change.Store(new(func(op string, _ answerFields) {
			if op == opReadIndex && written.IsZero() {
				c.write("k", "late")
				written = time.Now()
			}
		}))
		err := follower.Freshen(t.Context())
		change.Store(nil)
		age, _ := follower.Age()
		if text, _ := follower.local("k"); err == nil && text != "late" && age < time.Since(written) {
			t.Errorf("it lacks a write of %s ago, and says that it is at most %s old", time.Since(written), age)
		}
	})
}

// TestLeaderThatIsCutOffKnowsNoAge: such a leader may still hold a lease, but no majority confirms
// that it leads.
func TestLeaderThatIsCutOffKnowsNoAge(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c, lone, _, _ := threeNodes(t, nil)
		c.isolate(lone, true)
		if a, err := ask(t.Context(), lone.send, lone.ID(), readIndexRequest{}); err != nil || a.OK {
			t.Errorf("a follower that it still reaches would be told %+v, %v", a, err)
		}
		if err := lone.Freshen(t.Context()); err == nil {
			t.Error("a leader became fresh without a majority")
		}
	})
}
