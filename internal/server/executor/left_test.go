package executor

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftcask/raftcask/command"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// TestWriteOfAClientThatLeftDuringAnElectionIsDropped: the client has sent it again elsewhere. But
// netcat closes its side at once, and a transfer of the leadership must not cost it its write.
func TestWriteOfAClientThatLeftDuringAnElectionIsDropped(t *testing.T) {
	for election, want := range map[time.Duration]bool{20 * time.Millisecond: true, 700 * time.Millisecond: false} {
		synctest.Test(t, func(t *testing.T) {
			g := newFakeGroup()
			g.leads, g.leader = false, ""
			time.AfterFunc(election, func() {
				g.mu.Lock()
				defer g.mu.Unlock()
				g.leads = true
			})
			ctx, cut := context.WithCancelCause(t.Context())
			defer cut(nil)
			watching := 0
			ctx = wait.WithClientWatch(wait.WithLeaderWait(ctx, time.Minute), func() func() {
				watching++
				cut(command.ErrGone)
				return func() { watching-- }
			})
			newTestExecutor(g, &fakePeers{}).Exec(ctx, calls(t, "SET a 1"))
			if _, applied := g.data["a"]; applied != want || watching != 0 {
				t.Errorf("after an election of %v: applied is %t, and %d watches are left", election, applied, watching)
			}
		})
	}
}
