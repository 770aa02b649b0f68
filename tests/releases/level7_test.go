package releases

import (
	"fmt"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
)

// levelSeven is what a release with feature level 7 stores: jobs that were popped, and whose
// delivery is not confirmed. They have a cluster of their own, whose only node was killed.
type levelSeven struct {
	Jobs []string // the queue before its first and last job were popped
}

const deliveringDir, protectedQueue = "delivering", "queue:mail"

func (s *stored) storeLevelSeven(t *testing.T, p program, home string) {
	nodes := newNodes(t, filepath.Join(home, deliveringDir), 1)
	p.serve(t, nodes, "--redeliver", "queue:*")
	n, ctx := nodes[0], t.Context()
	p.run(t, "cluster", "finalize", "--addr", n.resp)
	jobs := []string{"first", "second", "\x00\r\n last"}
	must(t, n.client(t).RPush(ctx, protectedQueue, jobs).Err())
	// A second pop on the same connection would confirm the first.
	must(t, n.client(t).LPop(ctx, protectedQueue).Err())
	must(t, n.client(t).RPop(ctx, protectedQueue).Err())
	n.stop(t, syscall.SIGKILL)
	s.LevelSeven = &levelSeven{Jobs: jobs}
}

func TestUnconfirmedJobsReturnToTheirEndsOfTheQueue(t *testing.T) {
	p := current(t)
	eachArchive(t, func(t *testing.T, home string, want *stored) {
		if want.LevelSeven == nil {
			return
		}
		nodes := newNodes(t, filepath.Join(home, deliveringDir), 1)
		p.serve(t, nodes)
		c := nodes[0].client(t)
		eventually(t, func() error {
			jobs, err := c.LRange(t.Context(), protectedQueue, 0, -1).Result()
			if err == nil && !slices.Equal(jobs, want.LevelSeven.Jobs) {
				return fmt.Errorf("the queue has %q, want %q", jobs, want.LevelSeven.Jobs)
			}
			return err
		})
	})
}
