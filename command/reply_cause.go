package command

import (
	"slices"
	"strings"

	"github.com/raftcask/raftcask/internal/data/mvcc"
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

// slowReasons begin the refusals with CauseSlow: by the proposer, by the executor, and by raft.
var slowReasons = []string{
	"the operation was queued until its time was over", "the deadline passed ", "the command waited too long", "timed out enqueuing",
}

// Cause returns why the command has failed. Replies travel between nodes of different versions as
// text, so the cause is derived from the text. This file is the only place that does so.
func (r Reply) Cause() Cause {
	if r.kind != KindError {
		return CauseOther
	}
	if r.text == outOfMemory {
		return CauseNoMemory
	}
	code, rest, _ := strings.Cut(r.text, " ")
	switch code {
	case "WRONGTYPE":
		return CauseWrongType
	case "NOLEASE":
		return CauseNoLease
	case "TOOOLD":
		return CauseTooOld
	case "NOAUTH", "WRONGPASS":
		return CauseNoLogin
	case "NOPERM":
		return CauseNoRight
	case codeRedirect:
		return CauseRedirect
	}
	// Only the node's own refusals are searched. Other errors may quote what a client has sent.
	reason, refused := strings.CutPrefix(rest, "not applied: ")
	switch _, ofEtcd := mvcc.ParseError(rest); {
	case ofEtcd:
		return CauseEtcd
	case !refused || r.Outcome() == OutcomeFailed:
	case strings.HasPrefix(reason, "the disks are full"), strings.Contains(reason, "bitcask: no space left"):
		return CauseNoSpace
	case reason == ErrUnordered.Error():
		return CauseUnordered
	case slices.ContainsFunc(slowReasons, func(begin string) bool { return strings.HasPrefix(reason, begin) }):
		return CauseSlow
	case r.Outcome() != OutcomeRefused:
	case strings.Contains(reason, tooManyKeys):
		return CauseTooManyKeys
	case strings.Contains(reason, " is too large: "):
		return CauseTooLarge
	}
	return CauseOther
}

// Message returns the text of an error without its first word, the code.
func (r Reply) Message() string {
	_, message, _ := strings.Cut(r.text, " ")
	return message
}

// EtcdError returns the refusal in a reply whose cause is CauseEtcd.
func EtcdError(r *Reply) mvcc.Error { return mvcc.Error(r.Message()) }
