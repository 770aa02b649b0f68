package executor

import (
	"fmt"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/cluster"
	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/mvcc"
	"github.com/raftcask/raftcask/internal/data/refusal"
	"github.com/raftcask/raftcask/internal/rig/vtime"
)

// TestCauseOfAnErrorSurvivesTheWayFromTheLeader also shows that a client's own text is no cause.
func TestCauseOfAnErrorSurvivesTheWayFromTheLeader(t *testing.T) {
	full := fmt.Errorf("%w: store entry 7: %w", cluster.ErrNotApplied, engine.ErrNoSpace)
	for _, c := range []struct {
		reply command.Reply
		want  refusal.Cause
	}{
		{errorReply(full), refusal.NoSpace},
		{command.NotAppliedOutOfOrder(Reason(full)), refusal.NoSpace},
		{command.NotApplied(command.ErrUnordered.Error()), refusal.Unordered},
		{errorReply(fmt.Errorf("%w: %w", cluster.ErrNotApplied, raft.ErrEnqueueTimeout)), refusal.Slow},
		{errorReply(refusal.Slow.Wrap(fmt.Errorf("%w: in other words", cluster.ErrNotApplied))), refusal.Slow},
		{command.Redirect("there:1"), refusal.Redirect},
		{command.Err("ERR " + string(mvcc.ErrCompacted)), refusal.Etcd},
		{command.NoLeader(), refusal.NoLeader},
		{command.Simple("NOLEASE here"), refusal.Other},
		{command.UnknownCommand([][]byte{[]byte("x is too large: the disks are full")}), refusal.Other},
		{command.ScriptErr("ERR not applied: the disks are full"), refusal.Other},
		{command.ScriptErr("MINE not applied: the disks are full"), refusal.Other},
	} {
		got, err := command.ParseReplies(appendReplies(nil, []command.Reply{c.reply}, nil))
		if err != nil || got[0].Cause() != c.want {
			t.Errorf("%v has the cause %d, want %d (%v)", c.reply, got[0].Cause(), c.want, err)
		}
	}
}

// The dispatcher holds a command with this cause, although the cluster has a leader.
func TestWriteThatASlowLeaderLeavesInItsQueueMayBeTriedAgain(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		r := newRig(t, 1<<20)
		if err := r.proposer.Pause(t.Context()); err != nil {
			t.Fatal(err)
		}
		for name, e := range map[string]*Executor{"leader": r.leader, "follower": r.follower} {
			if got := e.Exec(t.Context(), calls(t, "INCR n"))[0]; got.Cause() != refusal.Slow {
				t.Errorf("at the %s, %v has the cause %d", name, got, got.Cause())
			}
		}
	})
}
