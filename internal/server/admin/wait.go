package admin

import (
	"context"
	"time"

	"github.com/raftcask/raftcask/cluster"
	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// maxWait limits every WAIT. During a WAIT, the node does not notice that the client has gone.
const maxWait = time.Minute

// WAIT asks all nodes repeatedly. The pauses grow from waitPauseMin to waitPauseMax.
const (
	waitPauseMin = 2 * time.Millisecond
	waitPauseMax = time.Second
)

// wait answers WAIT with the number of nodes, except the leader, that have what this connection has
// written. A majority of the voters has every acknowledged write already, so only a client that
// wants more copies has to wait.
func (s *Commands) wait(ctx context.Context, args [][]byte) command.Reply {
	want, ok := command.ParseInt(args[1])
	if !ok {
		return command.Err("ERR value is not an integer or out of range")
	}
	return s.awaitCopies(ctx, want, args[2])
}

// waitAOF answers WAITAOF. The leader has synced every acknowledged write, and so has each node
// that WAIT counts.
func (s *Commands) waitAOF(ctx context.Context, args [][]byte) command.Reply {
	switch local, ok := command.ParseInt(args[1]); {
	case !ok:
		return command.Err("ERR value is not an integer or out of range")
	case local != 0 && local != 1:
		return command.Err("ERR value is out of range, value must between 0 and 1")
	}
	want, ok := command.ParseInt(args[2])
	if !ok || want < 0 {
		return command.Err("ERR value is out of range, must be positive")
	}
	copies := s.awaitCopies(ctx, want, args[3])
	if copies.IsErr() {
		return copies
	}
	return command.Array(command.Int(1), copies)
}

// awaitCopies is copies with a client's timeout.
func (s *Commands) awaitCopies(ctx context.Context, want int64, timeout []byte) command.Reply {
	ms, ok := command.ParseInt(timeout)
	switch {
	case !ok:
		return command.Err("ERR timeout is not an integer or out of range")
	case ms < 0:
		return command.Err("ERR timeout is negative")
	case ms == 0 || ms > maxWait.Milliseconds():
		ms = maxWait.Milliseconds()
	}
	ctx, cancel := context.WithTimeout(ctx, time.Duration(ms)*time.Millisecond)
	defer cancel()
	return command.Int(int64(s.copies(ctx, want)))
}

// copies waits until the wanted number of nodes, except the leader, have every acknowledged write,
// or until ctx ends. It returns how many nodes have them.
func (s *Commands) copies(ctx context.Context, want int64) int {
	copies := max(s.View.Quorum()-1, 0)
	var written uint64
	for pause := waitPauseMin; int64(copies) < want && !s.Stopping(); pause = min(2*pause, waitPauseMax) {
		if written == 0 {
			written, _ = s.Node.ReadIndex(wait.WithAllNodes(ctx)) // 0 while there is no leader
		}
		status := s.Node.ClusterStatus(ctx)
		copies = max(copies, countCopies(&status, written))
		if int64(copies) < want && !wait.For(ctx, pause) {
			break
		}
	}
	return copies
}

// countCopies counts the nodes, except the leader, that have applied an entry.
func countCopies(status *cluster.ClusterStatus, entry uint64) (n int) {
	for i := range status.Nodes {
		if st := &status.Nodes[i]; entry > 0 && st.ID != status.Health.Leader && st.Applied >= entry {
			n++
		}
	}
	return n
}
