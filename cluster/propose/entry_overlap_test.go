package propose

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/internal/rig/vtime"
	"github.com/raftcask/raftcask/internal/sys/flow"
)

const testGap = 5 * time.Millisecond

// farProposer returns a proposer whose entries overlap, and stay in flight until release.
func farProposer(t *testing.T) (*Proposer, *fakeRaft) {
	p, r := testProposer(t, func(o *Options) { o.Gap = func() time.Duration { return testGap } })
	r.setHold(true)
	return p, r
}

// proposeApart proposes n operations, each one gap after the last one.
func proposeApart(p *Proposer, n int, size int64, eval func(tx *Tx, i int)) (results []chan error) {
	for i := range n {
		results = append(results, doSized(p, 1, size, func(tx *Tx, _ int) { eval(tx, i) }))
		time.Sleep(testGap)
		p.NoteStored()
		synctest.Wait()
	}
	return results
}

func TestFarWritesWaitForTheGapAndNotForTheAnswer(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		p, r := farProposer(t)
		results := []chan error{r.fly(p, put("a", "x"))}
		p.NoteStored()
		results = append(results, do(p, put("b", "x")), do(p, put("c", "x")))
		for _, step := range []struct {
			pause   time.Duration
			entries int
		}{{testGap - 1, 1}, {1, 2}} {
			time.Sleep(step.pause)
			if synctest.Wait(); r.count() != step.entries {
				t.Errorf("%d entries have left, want %d", r.count(), step.entries)
			}
		}
		r.release(nil)
		mustAll(t, results...)
	})
}

func TestOverlappingEntriesAreLimitedAndSeeEachOther(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		p, r := farProposer(t)
		results := proposeApart(p, 50, 1, func(tx *Tx, i int) {
			old, _, _, _ := tx.Get([]byte("k"))
			put("k", string(old)+"x")(tx, i)
		})
		if r.count() != maxOverlapping {
			t.Errorf("%d entries are in flight, want %d", r.count(), maxOverlapping)
		}
		r.release(nil)
		mustAll(t, results...)
		if got, _ := r.get("k"); len(got) != 50 {
			t.Errorf("50 appends have left %q", got)
		}
	})
}

func TestRenewalWaitsForNoThirdSyncWhenDistantDisksBecomeSlow(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		var gap atomic.Int64
		gap.Store(int64(testGap))
		p, r := testProposer(t, func(o *Options) {
			o.Gap = func() time.Duration { return time.Duration(gap.Load()) }
			o.Slack = func() time.Duration { return time.Second }
		})
		r.setHold(true)
		value := strings.Repeat("x", 70<<10) // two fill the window
		results := proposeApart(p, 1, int64(len(value)), put("k", value))
		gap.Store(0)
		results = append(results, proposeApart(p, 2, int64(len(value)), put("k", value))...)
		before, renewed := r.count(), make(chan error, 1)
		go func() {
			renewed <- errors.Join(p.Offer(t.Context(), Proposal{N: 1, Eval: put("lock", "x"), Renews: true})...)
		}()
		if synctest.Wait(); before != 2 || r.count() != 3 {
			t.Errorf("%d entries have left before the renewal, and %d with it; want 2 and 3", before, r.count())
		}
		r.release(nil)
		mustAll(t, append(results, renewed)...)
	})
}

func TestManyRenewalsOnSlowDisksShareFewEntries(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		const syncTime, pause = time.Second, 40 * time.Millisecond
		var gap atomic.Int64
		gap.Store(int64(testGap))
		p, r := testProposer(t, func(o *Options) {
			o.Gap = func() time.Duration { return time.Duration(gap.Load()) }
			o.Slack = func() time.Duration { return 4 * syncTime }
		})
		r.setHold(true)
		results := proposeApart(p, 1, 1, put("k", "x"))
		gap.Store(0)
		results = append(results, proposeApart(p, 1, 1, put("k", "x"))...)
		entriesIn := func(d time.Duration) int {
			before := r.count()
			for range d / pause {
				renewed := make(chan error, 1)
				go func() {
					renewed <- errors.Join(p.Offer(t.Context(), Proposal{N: 1, Eval: put("lock", "x"), Renews: true})...)
				}()
				results = append(results, renewed)
				time.Sleep(pause)
				p.NoteStored()
				r.releaseOlder(syncTime)
			}
			return r.count() - before
		}
		entriesIn(3 * syncTime)
		if n := entriesIn(5 * syncTime); n > 5*passesPerCommit+1 {
			t.Errorf("%d entries have left in the time of five syncs", n)
		}
		r.release(nil)
		mustAll(t, results...)
	})
}

func TestFewLargeEntriesOverlap(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		p, r := farProposer(t)
		p.window.Note(flow.Flight{Bytes: mostFlightBytes, Took: time.Millisecond})
		large := strings.Repeat("x", mostFlightBytes/3+1)
		results := proposeApart(p, 5, int64(len(large)), func(tx *Tx, i int) { put(fmt.Sprint(i), large)(tx, i) })
		if r.count() != 3 {
			t.Errorf("%d large entries are in flight, want 3", r.count())
		}
		r.release(nil)
		mustAll(t, results...)
	})
}

func TestLostLeadershipLeavesAllOverlappingWritesUnknown(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		p, r := farProposer(t)
		results := proposeApart(p, 5, 1, put("k", "v"))
		r.release(raft.ErrLeadershipLost)
		for i, result := range results {
			if err := <-result; !errors.Is(err, ErrUnknown) {
				t.Errorf("write %d ends with %v", i, err)
			}
		}
	})
}
