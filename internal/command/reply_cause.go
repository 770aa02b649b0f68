package command

import (
	"strings"

	"github.com/raftcask/raftcask/internal/data/mvcc"
	"github.com/raftcask/raftcask/internal/data/refusal"
)

// Cause returns why the command has failed. Outcome says what became of it.
func (r Reply) Cause() refusal.Cause { return r.cause }

// decodeError turns the text of an error into a reply with its outcome and cause. It is the only
// function that reads them from a text. A node's own errors pass through it like those of a peer,
// so that a client gets the same treatment at the leader and at a follower.
func decodeError(text string) Reply {
	r := Reply{kind: KindError, text: text, cause: refusal.Decode(text), outcome: OutcomeFailed}
	switch code, _, _ := strings.Cut(text, " "); code {
	case codeTryAgain, codeRedirect:
		r.outcome = OutcomeNotApplied
	case codeNoLeader:
		r.outcome = OutcomeNoLeader
	case "UNKNOWN":
		r.outcome = OutcomeUnknown
	case "EXECABORT", "NORECEIPT":
		r.outcome = OutcomeRefused
	case "NOAUTH", "NOPERM", "WRONGPASS":
		r.outcome = OutcomeDenied
	}
	switch {
	case strings.HasPrefix(text, replyTooLong):
		r.outcome = OutcomeApplied
	case strings.HasPrefix(text, notAnswered), r.cause == refusal.Settled:
		r.outcome = OutcomeRefused
	case strings.HasPrefix(text, "ERR not applied: "), r.cause == refusal.NoMemory:
		r.outcome, r.beyondLimit = OutcomeRefused, !strings.HasSuffix(text, outOfOrder)
	}
	return r
}

// Message returns the text of an error without its first word, the code.
func (r Reply) Message() string {
	_, message, _ := strings.Cut(r.text, " ")
	return message
}

// EtcdError returns the refusal in a reply whose cause is refusal.Etcd.
func EtcdError(r *Reply) mvcc.Error { return mvcc.Error(r.Message()) }
