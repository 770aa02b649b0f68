package executor

import (
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/rig/vtime"
	"github.com/raftcask/raftcask/internal/sys/cpulimit"
)

// slowTx takes a second to count keys, and 2 ms for each page of a scan.
type slowTx struct {
	fakeTx
	pages int
}

func (tx *slowTx) Count([][]byte) (int, error) { time.Sleep(time.Second); return 0, nil }

func (tx *slowTx) Scan(uint64, int, func(key []byte, m command.Meta)) uint64 {
	time.Sleep(2 * time.Millisecond)
	if tx.pages--; tx.pages > 0 {
		return 1
	}
	return 0
}

// TestLongReadsNeedACPUSlot: long reads leave processors to others, and a walk through all keys lets
// shorter reads pass.
func TestLongReadsNeedACPUSlot(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		l := local{long: newLongCommands(), group: newFakeGroup(), cpu: cpulimit.New(1)}
		began := time.Now()
		took := func(script string, pages int) time.Duration {
			l.evaluate(l.reader(&slowTx{*newFakeTx(newFakeGroup(), false), pages}), &calls(t, script)[0])
			return time.Since(began)
		}
		var all sync.WaitGroup
		all.Go(func() {
			// KEYS computes for 10 s, and each EXISTS for 1 s. After each EXISTS, its place stays
			// empty for another second.
			if d := took("KEYS *", 5000); d < 14*time.Second {
				t.Errorf("KEYS took %s: the long reads leave too little to others", d)
			}
		})
		time.Sleep(100 * time.Millisecond)
		many := "EXISTS" + strings.Repeat(" k", heavyKeys)
		for range 2 {
			all.Go(func() {
				if d := took(many, 0); d > 5*time.Second {
					t.Errorf("EXISTS took %s behind KEYS", d)
				}
			})
		}
		time.Sleep(100 * time.Millisecond)
		if d := took("GET k", 0); d > 200*time.Millisecond {
			t.Errorf("GET took %s", d)
		}
		all.Wait()
	})
}

// TestLargeValuesNeedACPUSlot: two clients that read large values must not keep both processors
// busy, or the writes of all others wait.
func TestLargeValuesNeedACPUSlot(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		g := newFakeGroup()
		g.data["large"], g.data["small"] = strings.Repeat("x", largeValue+1), "x"
		l := local{long: newLongCommands(), group: g, cpu: cpulimit.New(1)}
		busy := l.cpu.Slot()
		busy.Take()
		began := time.Now()
		var reader sync.WaitGroup
		reader.Go(func() {
			l.evaluate(l.reader(g.ReadTx()), &calls(t, "GET large")[0])
			if time.Since(began) < time.Second {
				t.Error("a large value was read while another reader had the only place")
			}
		})
		for _, modest := range []string{"GET small", "STRLEN large"} {
			if l.evaluate(l.reader(g.ReadTx()), &calls(t, modest)[0]); time.Since(began) > 0 {
				t.Errorf("%s has waited", modest)
			}
		}
		time.Sleep(time.Second)
		busy.End()
		reader.Wait()
	})
}

// TestLongPipelineLetsOtherWritesPass: each command takes the proposer 20 ms. All are executed, in
// order, and in runs between which the proposer can serve other clients.
func TestLongPipelineLetsOtherWritesPass(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		g := newFakeGroup()
		g.fail = func(int) error { time.Sleep(20 * time.Millisecond); return nil }
		l := local{long: newLongCommands(), group: g, cpu: cpulimit.New(1)}
		var batch []command.Call
		for range 8 {
			batch = append(batch, calls(t, "INCR n")...)
		}
		replies := l.run(t.Context(), batch, 1<<20, onlyTry(time.Now().Add(time.Minute)))
		if len(replies) != len(batch) {
			t.Fatalf("%d replies", len(replies))
		}
		for i, r := range replies {
			if r.Int() != int64(i+1) {
				t.Errorf("reply %d is %v", i, r)
			}
		}
		if got := strings.Join(g.runs, ", "); got != "propose 8, propose 5, propose 2" {
			t.Errorf("the runs are %s", got)
		}
	})
}
