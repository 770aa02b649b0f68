package executor

import (
	"context"
	"time"

	"github.com/raftcask/raftcask/command"
)

// readHere executes a run of reads on a node that does not lead. The first read that this node
// cannot answer goes to the leader, with all that follow it.
func (e *Executor) readHere(ctx context.Context, calls []command.Call, maxBytes int, deadline time.Time) (replies []command.Reply) {
	if e.node != nil && anyNodeAnswers(calls[0]) {
		if tx, err := e.node.ReadHere(ctx); err == nil {
			replies = make([]command.Reply, 0, len(calls))
			r := e.local.reader(tx)
			for i := 0; i < len(calls) && maxBytes > 0 && anyNodeAnswers(calls[i]); i++ {
				reply := e.local.evaluate(r, &calls[i])
				if r.SawExpired() || reply.IsErr() { // an error may be this node's own, such as damage
					break
				}
				replies, maxBytes = append(replies, reply), maxBytes-reply.Size()
			}
			e.counters.ReadsHere.Add(uint64(len(replies)))
		}
	}
	if len(replies) == len(calls) || maxBytes <= 0 {
		return replies
	}
	rest := e.sendPlain(ctx, calls[len(replies):], maxBytes, deadline)
	e.counters.ReadsForwarded.Add(uint64(len(rest)))
	return append(replies, rest...)
}

// anyNodeAnswers reports whether a read gets the same reply from every node. The cursors of SCAN,
// and the scripts that are known or running, are the leader's own.
func anyNodeAnswers(call command.Call) bool {
	return call.Spec.Class == command.Read || call.Spec.Is(command.Walks)
}
