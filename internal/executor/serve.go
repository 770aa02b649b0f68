package executor

// This file takes the requests that other nodes forward.

import (
	"context"
	"fmt"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/sys/buffer"
	"github.com/raftcask/raftcask/transport"
)

// ServeForward answers the batches that other nodes forward. It is a transport.Handler.
func (e *Executor) ServeForward(ctx context.Context, _ transport.Hello, req []byte) ([]byte, error) {
	if kindOf(req) == askPart && e.local.large != nil {
		return e.local.large.servePart(req[1:])
	}
	answer, err := e.serveForward(ctx, req)
	return e.local.large.park(answer), err
}

func (e *Executor) serveForward(ctx context.Context, req []byte) ([]byte, error) {
	if e.closing.Load() {
		return notLeading(req), nil
	}
	open := e.forwarded.TryRLock() // only Close keeps it locked
	if !open {
		return notLeading(req), nil
	}
	defer e.forwarded.RUnlock()
	if kindOf(req) == askRenew { // a leader that was deposed may know the outcome
		return e.local.serveRenew(ctx, req[1:])
	}
	if !e.local.group.IsLeader() {
		return notLeading(req), nil
	}
	switch kindOf(req) {
	case askWrites:
		return e.local.serveWrites(ctx, req[1:], e.places)
	case askAwait:
		return e.local.serveAwait(ctx, req[1:])
	case askReads:
		return e.local.serveReads(ctx, req[1:])
	case askSettle:
		return e.local.serveSettle(ctx, req[1:])
	}
	calls, err := parseCalls(req)
	if err != nil {
		return nil, err
	}
	return appendReplies(nil, e.local.run(ctx, calls, batchBytes, onlyTry(forwardedEnd(ctx))), e.local.large), nil
}

// kindOf returns the first byte of a request.
func kindOf(req []byte) byte {
	if len(req) == 0 {
		return 0
	}
	return req[0]
}

// notLeading is the answer of a node that executes nothing.
func notLeading(req []byte) []byte {
	if kindOf(req) >= askSettle {
		return []byte{statusNotLeader}
	}
	return command.AppendReplies(nil, nil)
}

func parseCalls(b []byte) ([]command.Call, error) {
	calls, err := command.ParseCalls(b, MaxMessageBytes)
	if err != nil {
		return nil, fmt.Errorf("forwarded batch: %w", err) // from a node of another version
	}
	for i := range calls {
		if !calls[i].Spec.Class.Data() {
			return nil, fmt.Errorf("forwarded batch: %s is not for forwarding", calls[i].Spec.Name)
		}
	}
	return calls, nil
}

// appendReplies encodes the answer to a forwarded batch. An error replaces each reply that does not
// fit: without any reply, the command would count as not executed. large may be nil.
func appendReplies(dst []byte, replies []command.Reply, large *largeReplies) []byte {
	size := 0
	room := large.answerRoom(replies)
	for i := range replies {
		n := replies[i].Size()
		if size+n > room {
			replies[i] = command.Err("ERR executed, but the reply is too long for this node to pass on: connect to the leader, or ask for fewer keys at a time")
			n = replies[i].Size()
		}
		size += n
	}
	return command.AppendReplies(buffer.Grow(dst, size), replies)
}
