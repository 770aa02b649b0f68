package executor

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/refusal"
	"github.com/raftcask/raftcask/internal/rig/vtime"
)

func TestWriteThatIsTriedAgainKeepsItsPlace(t *testing.T) {
	for _, through := range []string{"leader", "follower"} {
		t.Run(through, func(t *testing.T) {
			vtime.Test(t, func(t *testing.T) {
				r := newRig(t, 1000)
				e := map[string]*Executor{"leader": r.leader, "follower": r.follower}[through]
				write := func(e *Executor, letter string, n int) command.Reply {
					return tryFor(t, e, time.Minute, calls(t, "APPEND log "+strings.Repeat(letter, n)))[0]
				}
				if err := r.proposer.Pause(t.Context()); err != nil {
					t.Fatal(err)
				}
				if reply := write(e, "x", 601); reply.Cause() != refusal.Slow {
					t.Fatalf("the first try got %v", reply)
				}
				var all sync.WaitGroup
				for i := range 9 {
					all.Go(func() { write(r.leader, fmt.Sprint(i), 600) })
					time.Sleep(time.Millisecond)
				}
				time.AfterFunc(time.Second, r.proposer.Resume)
				if reply := write(e, "x", 601); reply.IsErr() || reply.Int() > 2*600+601 {
					t.Errorf("the second try got %v, so more than two later writes went first", reply)
				}
				all.Wait()
			})
		})
	}
}
