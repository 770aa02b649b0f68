package client

// WATCH and MULTI belong to one connection, so a transaction cannot go on at another node. Each try
// therefore borrows a connection and runs the caller's function from the start. Only EXEC changes
// data, so only EXEC has a ticket. A transaction that writes begins again only if its EXEC was
// certainly not applied.

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

// Transact reads and writes keys as if nobody else used the cluster meanwhile. fn reads keys with
// s, and adds commands to b. The commands are applied together, all of them or none, and only if
// nobody has written to the keys that fn has read. Otherwise fn runs again, so it should have no
// other effects.
//
// As with Run, there is one result for each command. If fn returns an error, Transact applies
// nothing and returns that error. But if others have written to the keys that fn has read, fn may
// have seen values that never existed together, so it runs again. A transaction is applied at most
// once, as any write.
func (c *Client) Transact(ctx context.Context, fn func(s *Snapshot, b *Batch) error) ([]Result, error) {
	end := c.core.begin(ctx, []request{{name: "MULTI"}})
	o := c.operate(ctx)
	defer o.end()
	start := time.Now()
	var e effort
	results, err := o.transact(fn, &e)
	e.elapsed = time.Since(start)
	if e.ended != nil {
		err = &NotAppliedError{Command: theTransaction, Attempts: e.attempts, Elapsed: e.elapsed, Cause: e.ended}
	}
	c.core.end(end, &e, err)
	return results, err
}

const theTransaction = "the transaction" // for errors

// transact runs fn until a try has a final result, or the operation is over.
func (o *operation) transact(fn func(*Snapshot, *Batch) error, e *effort) ([]Result, error) {
	var vain error // why the previous try has to be repeated
	for {
		over := context.DeadlineExceeded
		if !o.gaveUp {
			over = o.again(e.attempts)
		}
		if over != nil {
			e.ended = over
			if vain != nil && !errors.Is(vain, over) {
				e.ended = fmt.Errorf("%w (%w)", vain, over)
			}
			return nil, e.ended
		}
		e.attempts++
		s := Snapshot{o: o, try: e.attempts}
		results, err := s.run(fn)
		if s.conn != nil {
			e.node = s.conn.node.addr
		}
		vain = s.vain
		if vain == nil {
			return results, err
		}
		if login, refused := errors.AsType[loginError](vain); refused {
			return nil, &ServerError{Command: theTransaction, Text: login.Error()}
		}
		if o.core.nodes.useless() {
			e.ended = vain
			return nil, e.ended
		}
	}
}

// A Snapshot reads keys for a transaction; see Transact. It must not be used concurrently, nor
// after fn has returned.
type Snapshot struct {
	o    *operation
	try  int   // The first try has number 1.
	conn *conn // It serves this transaction alone, and is nil until it is needed.
	open bool  // The node may still keep a WATCH or queued commands for the connection.
	vain error // It says why the transaction has to begin again.
}

var errConflict = errors.New("another client wrote to a key that the transaction had read")

// Get returns the value of a key. ErrNotFound means that the key does not exist. After any other
// error, fn should return. Transact runs fn again if that can help.
func (s *Snapshot) Get(key string) ([]byte, error) {
	return s.read(newRequest("GET", key), key).Bytes()
}

// MGet returns the values of keys, in their order; nil for a key that does not exist.
func (s *Snapshot) MGet(keys ...string) ([][]byte, error) {
	if len(keys) == 0 {
		return nil, nil
	}
	return s.read(newRequest("MGET", keys...), keys...).values(len(keys))
}

func (s *Snapshot) read(r request, keys ...string) Result {
	outcomes := s.send(request{name: "WATCH", args: keys, kind: r.kind}, r)
	if s.vain != nil {
		return Result{Err: s.vain}
	}
	for i := range outcomes {
		if outcomes[i].fate == refused {
			return Result{Err: &ServerError{Command: r.describe(), Text: outcomes[i].err.Error()}}
		}
	}
	return Result{Value: outcomes[1].reply}
}

// send sends requests that change nothing. If one of them is not answered, or must be tried again,
// the whole transaction begins again.
func (s *Snapshot) send(requests ...request) []outcome {
	if s.vain != nil {
		return nil
	}
	if s.conn == nil {
		s.conn, s.vain = s.o.core.nodes.lend(s.o, ownConnection)
		if s.vain != nil {
			return nil
		}
	}
	s.open = true
	outcomes := make([]outcome, len(requests))
	s.vain = s.o.exchange(s.conn, requests, outcomes, limits{silence: s.conn.silenceLimitAt(s.try)})
	for i := range outcomes {
		final := outcomes[i].fate == answered || outcomes[i].fate == refused
		if s.vain == nil && !final {
			s.vain = outcomes[i].err
		}
	}
	s.o.core.nodes.report(s.conn.node, outcomes)
	return outcomes
}

var ownConnection = way{lane: writeLane}

// run makes one try.
func (s *Snapshot) run(fn func(*Snapshot, *Batch) error) ([]Result, error) {
	defer func() { // also if fn panics
		if s.conn != nil {
			s.o.core.nodes.giveBack(s.conn, ownConnection, !s.open)
		}
	}()
	var b Batch
	err := fn(s, &b)
	if err == nil {
		err = b.err
	}
	switch {
	case s.vain != nil:
		return nil, s.vain
	case !s.open && (err != nil || len(b.requests) == 0):
		return nil, err
	case err != nil:
		_, _ = s.commit(nil) // sets s.vain if others have written to the keys that fn has read
		return nil, err
	}
	return s.commit(b.requests)
}

// commit sends the commands. It sends MULTI first and waits for the answer: if the user may not use
// MULTI, the commands after it would be executed one by one.
func (s *Snapshot) commit(commands []request) ([]Result, error) {
	multi := s.send(request{name: "MULTI", kind: kind{read: true, quick: true}})
	if s.vain != nil {
		return nil, s.vain
	}
	if multi[0].fate == refused {
		return nil, &ServerError{Command: theTransaction, Text: multi[0].err.Error()}
	}
	s.o.beginPop(commands)
	defer s.o.endPop()
	s.vain = s.o.popOver()
	if s.vain != nil {
		return nil, s.vain
	}
	requests := append(slices.Clone(commands), request{name: "EXEC"})
	outcomes := make([]outcome, len(requests))
	writes := slices.ContainsFunc(commands, request.writes)
	last := requests[len(commands):]
	sent := time.Now()
	if writes {
		s.o.core.receipts.stamp(last)
		defer s.o.core.receipts.release(last)
	}
	err := s.o.exchange(s.conn, requests, outcomes, limits{})
	exec := &outcomes[len(commands)]
	s.open = err != nil || exec.fate == refused // if the user may not use EXEC, the transaction stays open
	s.o.core.nodes.report(s.conn.node, outcomes[len(commands):])
	s.o.core.receipts.noteRefusal(&last[0], exec)
	ended := s.o.settle(last, outcomes[len(commands):], sent)
	if ended != nil && !errors.Is(exec.err, ended) {
		exec.err = fmt.Errorf("%w (%w)", exec.err, ended)
	}
	switch {
	case exec.fate == unknown && writes:
		return nil, &UnknownError{Command: theTransaction, Cause: exec.err}
	case exec.fate == unknown, exec.fate == notApplied:
		s.vain = exec.err
		return nil, s.vain
	case exec.fate == refused:
		return nil, s.refusal(commands, outcomes)
	}
	if exec.reply == nil {
		s.vain = errConflict
		return nil, s.vain
	}
	replies, ok := exec.reply.([]any)
	if !ok || len(replies) != len(commands) {
		return nil, &ServerError{Command: theTransaction, Text: fmt.Sprintf("ERR EXEC was answered with %.100v", exec.reply)}
	}
	return conclusions(commands, replies)
}

// refusal returns the reason why EXEC was refused: the first command that was not queued.
func (s *Snapshot) refusal(commands []request, outcomes []outcome) error {
	for i := range commands {
		switch outcomes[i].fate {
		case notApplied:
			s.vain = outcomes[i].err
			return s.vain
		case refused:
			return &ServerError{Command: commands[i].describe(), Text: outcomes[i].err.Error()}
		}
	}
	return &ServerError{Command: theTransaction, Text: outcomes[len(commands)].err.Error()}
}

// conclusions returns the results of commands that were applied together. Some of them may have
// returned an error and changed nothing.
func conclusions(commands []request, replies []any) ([]Result, error) {
	var first error
	results := make([]Result, len(replies))
	for i, reply := range replies {
		if text, failed := reply.(errorReply); failed {
			results[i].Err = &ServerError{Command: commands[i].describe(), Text: string(text)}
			if first == nil {
				first = results[i].Err
			}
			continue
		}
		results[i].Value = export(reply)
	}
	return results, first
}
