package propose

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftcask/raftcask/internal/rig/vtime"
)

// A write that stays in the queue may be tried again. Inside raft, its outcome would be unknown.
func TestWriteBehindALogThatHangsIsRefusedAndNotUnknown(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		p, r := farProposer(t)
		neverStored := r.fly(p, put("a", "x"))
		err := <-do(p, put("b", "x"))
		if !errors.Is(err, ErrNotApplied) {
			t.Errorf("the write has ended with %v", err)
		}
		r.release(nil)
		_ = <-neverStored
	})
}

// Between distant nodes, steady writers always have an entry in flight.
func TestLongCommandEndsBesideSteadyWriters(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		const roundTrip = 3 * testGap
		p, r := farProposer(t)
		r.setHold(false)
		l := beginPaused(p, lines("INCR n"), nil)
		r.setHold(true)
		results := proposeApart(p, 1, 1, put("k", "x"))
		close(l.resume)
		for range 10 * roundTrip / testGap {
			results = append(results, proposeApart(p, 1, 1, put("k", "x"))...)
			r.releaseOlder(roundTrip)
			synctest.Wait()
		}
		if len(l.result) == 0 {
			t.Error("the command still waits after ten round trips")
		}
		r.release(nil)
		mustAll(t, append(results, l.result)...)
	})
}

// A follower needs a round trip to learn that a long command has ended, and to try again.
func TestHeldWriteOfAFollowerGoesBeforeTheNextLongCommand(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		const roundTrip = 10 * time.Millisecond
		p, _ := newLeveled(t)
		first := beginPaused(p, lines("INCR n"), nil)
		second := beginPaused(p, lines("INCR n"), nil)
		if err := offer(p, "INCR n"); !errors.Is(err, ErrHeld) {
			t.Errorf("the first try has ended with %v", err)
		}
		must(t, first.end())
		time.Sleep(roundTrip)
		if err := offer(p, "INCR n"); err != nil {
			t.Errorf("the second try has ended with %v", err)
		}
		must(t, second.end())
	})
}
