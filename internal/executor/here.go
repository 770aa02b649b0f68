package executor

import (
	"context"
	"errors"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/sys/wait"
	"github.com/raftcask/raftcask/transport"
)

// readHere executes a run of reads on a node that does not lead. The first read that this node
// cannot answer goes to the leader, with all that follow it.
func (e *Executor) readHere(ctx context.Context, calls []command.Call, maxBytes int, limit *try) (replies []command.Reply) {
	if e.node != nil && anyNodeAnswers(calls[0]) {
		ctx, cancel := limit.forReads(ctx)
		defer cancel()
		tx, err := e.node.ReadHere(ctx)
		if err == nil {
			replies, maxBytes = e.evaluateHere(ctx, tx, calls, maxBytes)
			e.counters.ReadsHere.Add(uint64(len(replies)))
		}
	}
	if len(replies) == len(calls) || maxBytes <= 0 {
		return replies
	}
	rest := e.readThere(ctx, calls[len(replies):], maxBytes, limit)
	e.counters.ReadsForwarded.Add(uint64(len(rest)))
	return append(replies, rest...)
}

// evaluateHere returns the replies to the first reads that this node can answer from tx, and what
// is left of maxBytes. Only the leader may report an expired key as missing: it logs the expiry
// first, so that no later leader shows the key again.
func (e *Executor) evaluateHere(ctx context.Context, tx ReadTx, calls []command.Call, maxBytes int) (replies []command.Reply, room int) {
	e.local.cpu.Pace()
	replies = make([]command.Reply, 0, len(calls))
	r := e.local.reader(tx)
	for i := range calls {
		if maxBytes <= 0 || !anyNodeAnswers(calls[i]) {
			break
		}
		e.local.readAhead(ctx, r, calls, i)
		reply := e.local.evaluate(r, &calls[i])
		needsLeader := r.SawExpired() || reply.IsErr() // an error may be this node's own, such as damage
		if needsLeader {
			break
		}
		replies = append(replies, reply)
		maxBytes -= reply.Size()
	}
	return replies, maxBytes
}

// readThere passes reads to the leader, and returns the replies to a prefix. A read that finds an
// expired key of the long command must wait for that, which may outlast any request. So it waits on
// this node, as a write does.
func (e *Executor) readThere(ctx context.Context, calls []command.Call, maxBytes int, limit *try) []command.Reply {
	req := command.AppendCalls([]byte{askReads}, calls)
	for {
		asking, cancel := context.WithDeadline(ctx, limit.TryDeadline())
		answer, err := e.remote.ask(asking, req, nil)
		cancel()
		if _, refused := errors.AsType[*transport.RemoteError](err); refused { // a plain request reports why
			return e.sendPlain(ctx, calls, maxBytes, limit.TryDeadline())
		}
		if err != nil || answer[0] == statusNotLeader {
			return nil
		}
		f := fields{rest: answer[1:]}
		held := answer[0] == statusHeld
		var hold wait.Hold
		if held {
			hold = wait.DecodeHold(f.number())
		}
		replies, err := command.ParseReplies(f.rest)
		if err != nil || len(replies) > len(calls) {
			return nil
		}
		if len(replies) > 0 || !held {
			return replies
		}
		ended := e.forwarder.awaitLong(ctx, hold, limit.Client, calls[0])
		if !ended {
			return replies
		}
		limit.Renew()
	}
}

// anyNodeAnswers reports whether a read gets the same reply from every node. The cursors of SCAN,
// and the scripts that are known or running, are the leader's own.
func anyNodeAnswers(call command.Call) bool {
	return call.Spec.Class == command.Read || call.Spec.Is(command.Walks)
}
