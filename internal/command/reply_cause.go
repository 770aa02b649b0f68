package command

import (
	"strings"

	"github.com/raftcask/raftcask/internal/data/mvcc"
	"github.com/raftcask/raftcask/internal/data/refusal"
)

// Cause says why a command has failed, as far as a front end answers differently because of it.
// Outcome says what became of the command.
type Cause uint8

// The causes.
const (
	CauseOther       Cause = iota // no error, or none of the following
	CauseNoSpace                  // the disks are full
	CauseTooLarge                 // the request or its answer is beyond a limit of size
	CauseTooManyKeys              // a prefix has too many keys to delete in one step
	CauseWrongType                // the key holds another type
	CauseNoLease                  // the lease has ended, or never existed
	CauseTooOld                   // this node's log no longer has the cursor
	CauseNoLogin                  // the client has not logged in, or its password is wrong
	CauseNoRight                  // the user lacks a right
	CauseRedirect                 // the client has asked to be sent to the leader
	CauseUnordered                // the node is still sorting its keys
	CauseEtcd                     // package mvcc has refused the request; see EtcdError
	CauseSlow                     // the time of one try was over before the leader came to the command
	CauseNoMemory                 // the keys fill the memory
)

// causeTag is embedded in Reply, so that refusal.Of finds the cause.
type causeTag = refusal.Tag

// publicCauses has the causes of package refusal that this package names.
var publicCauses = map[refusal.Cause]Cause{
	refusal.NoSpace: CauseNoSpace, refusal.TooLarge: CauseTooLarge, refusal.TooManyKeys: CauseTooManyKeys,
	refusal.WrongType: CauseWrongType, refusal.NoLease: CauseNoLease, refusal.TooOld: CauseTooOld,
	refusal.NoLogin: CauseNoLogin, refusal.NoRight: CauseNoRight, refusal.Redirect: CauseRedirect,
	refusal.Unordered: CauseUnordered, refusal.Etcd: CauseEtcd, refusal.Slow: CauseSlow,
	refusal.NoMemory: CauseNoMemory,
}

// Cause returns why the command has failed.
func (r Reply) Cause() Cause {
	if r.kind != KindError {
		return CauseOther
	}
	return publicCauses[refusal.Of(r.causeTag)]
}

// decodeError turns the text of an error into a reply with its outcome and cause. It is the only
// function that reads them from a text. A node's own errors pass through it like those of a peer,
// so that a client gets the same treatment at the leader and at a follower.
func decodeError(text string) Reply {
	r := Reply{kind: KindError, text: text, causeTag: refusal.Decode(text), outcome: OutcomeFailed}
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
	switch cause := refusal.Of(r.causeTag); {
	case strings.HasPrefix(text, replyTooLong):
		r.outcome = OutcomeApplied
	case strings.HasPrefix(text, notAnswered), cause == refusal.Settled:
		r.outcome = OutcomeRefused
	case strings.HasPrefix(text, "ERR not applied: "), cause == refusal.NoMemory:
		r.outcome, r.beyondLimit = OutcomeRefused, !strings.HasSuffix(text, outOfOrder)
	}
	return r
}

// Message returns the text of an error without its first word, the code.
func (r Reply) Message() string {
	_, message, _ := strings.Cut(r.text, " ")
	return message
}

// EtcdError returns the refusal in a reply whose cause is CauseEtcd.
func EtcdError(r *Reply) mvcc.Error { return mvcc.Error(r.Message()) }
