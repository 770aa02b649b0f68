package propose

import (
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/internal/rig/vtime"
)

// roundTime is how long an entry of distantRaft is in flight.
const roundTime = time.Millisecond

// distantRaft answers each entry after roundTime.
type distantRaft struct{ *fakeRaft }

func (r distantRaft) ApplyLog(log raft.Log, timeout time.Duration) raft.ApplyFuture {
	return distantFuture{r.fakeRaft.ApplyLog(log, timeout), time.Now().Add(roundTime)}
}

type distantFuture struct {
	raft.ApplyFuture
	due time.Time
}

func (f distantFuture) Error() error {
	time.Sleep(time.Until(f.due))
	return f.ApplyFuture.Error()
}

// inSimulatedTime runs a test with a proposer whose entries take roundTime. The function write
// returns how long a write took.
func inSimulatedTime(t *testing.T, test func(t *testing.T, write func() time.Duration)) {
	t.Helper()
	vtime.Test(t, func(t *testing.T) {
		model, r := testProposer(t, nil)
		p := New(distantRaft{r}, r.store, model.opts)
		p.Start()
		defer p.Shutdown(time.Second)
		p.SetTerm(1)
		test(t, func() time.Duration {
			began := time.Now()
			mustAll(t, do(p, put("k", "v")))
			return time.Since(began)
		})
	})
}

// writeInLoops returns the mean time of a write, for clients that write again after a short pause.
func writeInLoops(clients, writes int, write func() time.Duration) time.Duration {
	var total atomic.Int64
	var running sync.WaitGroup
	for i := range clients {
		running.Go(func() {
			for range writes {
				time.Sleep(time.Duration(i+1) * 10 * time.Microsecond)
				total.Add(int64(write()))
			}
		})
	}
	running.Wait()
	return time.Duration(total.Load() / int64(clients*writes))
}

func TestClientsThatWriteAgainWaitForOneEntry(t *testing.T) {
	inSimulatedTime(t, func(t *testing.T, write func() time.Duration) {
		if mean := writeInLoops(8, 50, write); mean > roundTime*5/4 {
			t.Errorf("a write takes %s, and an entry %s", mean, roundTime)
		}
	})
}

func TestLoneClientWaitsForNobody(t *testing.T) {
	inSimulatedTime(t, func(t *testing.T, write func() time.Duration) {
		writeInLoops(8, 10, write)
		if took := write(); took > 2*roundTime {
			t.Errorf("when the others have left, its first write takes %s", took)
		}
		if mean := writeInLoops(1, 10, write); mean != roundTime {
			t.Errorf("its next writes take %s, and an entry %s", mean, roundTime)
		}
	})
}

// TestIndependentClientsDoNotWait: without any wait, a write takes the rest of the entry in flight
// and its own. That is less than two rounds.
func TestIndependentClientsDoNotWait(t *testing.T) {
	for _, perRound := range []float64{0.5, 2, 8} {
		inSimulatedTime(t, func(t *testing.T, write func() time.Duration) {
			const writes = 3000
			var slow atomic.Int64
			var running sync.WaitGroup
			random := rand.New(rand.NewPCG(1, 2))
			for range writes {
				time.Sleep(time.Duration(random.ExpFloat64() / perRound * float64(roundTime)))
				running.Go(func() {
					if write() > 2*roundTime {
						slow.Add(1)
					}
				})
			}
			running.Wait()
			if slow.Load() > writes/100 {
				t.Errorf("at %v writes a round, %d of %d have waited for others", perRound, slow.Load(), writes)
			}
		})
	}
}
