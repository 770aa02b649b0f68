package executor

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/sys/leaderchange"
	"github.com/raftcask/raftcask/transport"
)

const (
	// MaxMessageBytes limits one message between nodes. A command with the largest value that can
	// be configured, 64 MiB, must fit.
	MaxMessageBytes = 80 << 20
	// forwardBytes limits a request to the leader. A longer batch is sent as several requests, one
	// after another. Only a request with a single command may be longer.
	forwardBytes = 4 << 20
	// roomForErrors is the part of an answer that is reserved for errors. They replace the replies
	// that do not fit.
	roomForErrors = 8 << 20
)

// Peers calls the node at addr through the peer port.
type Peers interface {
	Call(ctx context.Context, addr string, kind transport.Kind, group uint32, req []byte) ([]byte, error)
}

// remote executes batches on the leader, if that is another node. It uses no receipts, so it is for
// reads, and for writes below keyspace.FloorLevel.
//
// The request is in the format of command.AppendCalls. The answer, in the format of
// command.AppendReplies, has the replies to a prefix of the calls. The other calls were certainly
// not executed. A node that does not lead returns no replies. It does not forward the request.
type remote struct {
	self    string // self is the id of this node.
	group   Group
	groupID uint32
	peers   Peers
	load    Load
	changes *leaderchange.Signal
}

// run sends calls to the leader, until there are maxBytes of replies. Like local.run, it may return
// the replies to only the first calls.
func (r remote) run(ctx context.Context, calls []command.Call, maxBytes int) []command.Reply {
	id, addr, _, ok := r.group.Leader()
	if !ok || id == r.self { // nobody leads, or this node was elected and is not ready yet
		return nil
	}
	var replies []command.Reply
	for left := calls; len(left) > 0 && maxBytes > 0; {
		n := forwardable(left)
		got := r.send(ctx, addr, left[:n])
		if len(got) == 0 {
			break
		}
		replies = append(replies, got...)
		if command.IsNotApplied(&got[len(got)-1]) { // the commands after a refused one must be refused too
			return fill(replies, len(calls), replies[len(replies)-1])
		}
		left = left[len(got):]
		maxBytes -= repliesBytes(got)
	}
	return replies
}

// forwardable counts the commands of the next request.
func forwardable(calls []command.Call) int {
	bytes := 0
	for i := range calls {
		bytes += callBytes(calls[i])
		if bytes > forwardBytes {
			return max(i, 1)
		}
	}
	return len(calls)
}

// send passes one request to the leader at addr, and returns the replies to a prefix.
func (r remote) send(ctx context.Context, addr string, calls []command.Call) []command.Reply {
	answer, err := r.exchange(ctx, addr, calls)
	if errors.Is(err, transport.ErrNotSent) {
		return nil
	}
	if refusal, ok := errors.AsType[*transport.RemoteError](err); ok {
		// ServeForward returns an error only before it executes anything.
		return fill(nil, len(calls), command.Err("ERR not applied: the leader refused it: "+refusal.Text))
	}
	if err != nil {
		replies := brokenReplies(calls, err)
		if len(replies) > 0 {
			outwait(ctx)
		}
		return replies
	}
	replies, err := command.ParseReplies(answer)
	if err == nil && len(replies) > len(calls) {
		err = fmt.Errorf("%d replies to %d commands", len(replies), len(calls))
	}
	if err != nil {
		return brokenReplies(calls, fmt.Errorf("the leader's answer cannot be read: %w", err))
	}
	return replies
}

// exchange sends calls, and returns the answer. Only reads give up when another node leads, because
// that one can answer them as well.
func (r remote) exchange(ctx context.Context, addr string, calls []command.Call) ([]byte, error) {
	req := command.AppendCalls(nil, calls)
	if first(calls, command.Write) < len(calls) {
		return r.call(ctx, addr, req)
	}
	return r.ask(ctx, req, nil)
}

// outwait returns at the deadline of ctx, or when the client has left. Until then, the leader may
// still execute a request that it has not answered. A client that gets UNKNOWN reads the key to see
// whether its write was applied, so it must not get UNKNOWN earlier.
func outwait(ctx context.Context) {
	<-ctx.Done()
	if errors.Is(context.Cause(ctx), command.ErrGone) {
		return
	}
	deadline, _ := ctx.Deadline()    // sendPlain has set one
	time.Sleep(time.Until(deadline)) // when this node stops, ctx ends before its deadline
}

var errNewLeader = errors.New("another node has begun to lead")

// ask sends a request to the leader, and returns an answer that is not empty. A leader that is
// paused or cut off breaks no connection, so ask gives up when another node leads. If slow is not
// nil, ask calls it after slowMessage, and from then on at each change of the leader.
func (r remote) ask(ctx context.Context, req []byte, slow func()) ([]byte, error) {
	id, addr, _, ok := r.group.Leader()
	if !ok || id == r.self {
		return nil, transport.ErrNotSent
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	// Only a slow request pays for a goroutine, which ends with ctx.
	watch := time.AfterFunc(slowMessage, func() {
		replaced := r.changes.Await(ctx, func() bool {
			if slow != nil {
				slow()
			}
			now, _, _, _ := r.group.Leader()
			// A stalled leader counts too, because the end of its stall is not announced.
			return now != "" && now != id
		})
		if replaced {
			cancel(errNewLeader)
		}
	})
	defer watch.Stop()
	answer, err := r.call(ctx, addr, req)
	if err == nil && len(answer) == 0 {
		err = errMalformed
	}
	return answer, err
}

// brokenReplies returns the replies to a request that the leader did not answer. Its writes may
// have been applied. Reads that follow the last write get no reply, so the caller can try them
// again. Earlier reads cannot be repeated, because they could see writes that follow them in the
// batch.
func brokenReplies(calls []command.Call, err error) []command.Reply {
	last := len(calls)
	for last > 0 && calls[last-1].Spec.Class != command.Write {
		last--
	}
	replies := make([]command.Reply, last)
	text := brokenText(err)
	for i := range replies {
		if calls[i].Spec.Class == command.Write {
			replies[i] = command.Unknown(text)
			continue
		}
		replies[i] = command.NotAnswered(text)
	}
	return replies
}

func brokenText(err error) string {
	if errors.Is(err, context.DeadlineExceeded) {
		return "the leader did not answer in time"
	}
	return "the connection to the leader broke before it answered"
}
