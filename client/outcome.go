package client

// After a failure, the caller must learn whether its write may have been applied. So each try gives
// each request a fate, which decides whether the request goes again and which error it returns.
//
// A write counts as not applied only with proof: it was never sent, the node has said so, or its
// ticket is settled (once.go). Once a try may have applied it, the failure of a later try does not
// make it "not applied" again.

import (
	"context"
	"errors"
	"fmt"
	"strings"
)

// fate says what one try did to a request.
type fate int

const (
	notApplied fate = iota // certainly nothing happened
	answered
	refused // answered with an error that trying again would not change
	unknown // sent but not answered, or answered with UNKNOWN
)

// outcome is the state of one request after a try.
type outcome struct {
	fate    fate
	reply   any   // It is the answer, if the fate is answered.
	err     error // It is set for all other fates.
	unknown error // It is the error of the first try that may have applied the write, or nil.
}

// definite has the error codes that mean: the command was certainly not applied, and another try
// can help.
var definite = set("TRYAGAIN CLUSTERDOWN MOVED READONLY LOADING")

// farewell is the last answer of a node that stops. The node has not executed the commands that it
// leaves unanswered. The method greet asks for a farewell on idle connections too, because a
// command may be on its way to the node.
const farewell = "TRYAGAIN not applied: this node is stopping and reads no more commands"

// These answers mean that a node has not carried out a command, but may have carried out later ones
// on the connection. The client may still repeat the command: the order of different calls does not
// matter, and the function unsettled keeps the order within a call.
const (
	outOfOrder  = "; later commands of the pipeline may have been applied" // ends the answer to a write that was not applied
	notAnswered = "ERR not answered: "                                     // begins the answer to a read
)

// discarded begins the answer to an EXEC that applied nothing. The keys are no longer watched, so
// the transaction must begin again.
const discarded = "EXECABORT Transaction discarded, "

// classify decides the fate of a request from its answer.
func (c *conn) classify(reply any) outcome {
	text, failed := reply.(errorReply)
	if !failed {
		return outcome{fate: answered, reply: reply}
	}
	word := code(string(text))
	overtaken := strings.HasPrefix(string(text), "ERR not applied: ") && strings.HasSuffix(string(text), outOfOrder)
	switch {
	case definite[word], overtaken, strings.HasPrefix(string(text), discarded):
		return outcome{fate: notApplied, err: c.node.because(text)}
	case word == "UNKNOWN", strings.HasPrefix(string(text), notAnswered):
		return outcome{fate: unknown, err: c.node.because(text)}
	default:
		return outcome{fate: refused, err: text}
	}
}

func fill(outcomes []outcome, with outcome) {
	for i := range outcomes {
		outcomes[i] = with
	}
}

// follow keeps what earlier tries have shown about a request: that a write may have been applied,
// or an error that explains more than a time-out does.
func (o *outcome) follow(before *outcome, write bool) {
	switch {
	case before.unknown != nil:
		o.unknown = before.unknown
	case o.fate == unknown && write:
		o.unknown = o.err
	case before.err != nil && o.err != nil && isTime(o.err):
		o.err = before.err // the caller learns anyway that time is over; the earlier error says why
	}
}

func isTime(err error) bool {
	return errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled)
}

// unsettled returns the index of the first request to try again, or len(requests) if there is none.
// After a write with an unknown outcome, later requests are tried again only together with that
// write. Otherwise the write might be applied after them.
func unsettled(requests []request, outcomes []outcome) int {
	from := len(requests)
	for from > 0 && repeats(&requests[from-1], &outcomes[from-1]) {
		from--
	}
	for i := range from {
		if !requests[i].read && outcomes[i].fate == unknown {
			return len(requests)
		}
	}
	return from
}

// repeats reports whether the client sends a request again after this outcome.
func repeats(r *request, o *outcome) bool {
	switch o.fate {
	case notApplied:
		return true
	case unknown:
		return r.read || r.repeatable
	default:
		return false
	}
}

// conclude turns the last outcome of a request into the result for its caller.
func conclude(r *request, o *outcome, e *effort) Result {
	if o.fate == answered {
		return Result{Value: o.reply}
	}
	if o.fate == refused && o.unknown == nil {
		return Result{Err: &ServerError{Command: r.describe(), Text: o.err.Error()}}
	}
	cause := o.err
	if e.ended != nil {
		cause = e.ended
		if o.err != nil && !errors.Is(o.err, e.ended) {
			cause = fmt.Errorf("%w (%w)", o.err, e.ended)
		}
	}
	switch {
	case o.unknown != nil:
		if !errors.Is(cause, o.unknown) {
			cause = fmt.Errorf("%w; an earlier try: %w", cause, o.unknown)
		}
		return Result{Err: &UnknownError{Command: r.describe(), Cause: cause}}
	case !r.read:
		return Result{Err: &NotAppliedError{Command: r.describe(), Attempts: e.attempts, Elapsed: e.elapsed, Cause: cause}}
	default:
		return Result{Err: &UnavailableError{Command: r.describe(), Attempts: e.attempts, Elapsed: e.elapsed, Cause: cause}}
	}
}
