// Package refusal has the table of the causes for which a command fails. Each row gives a cause its
// text and its rule for retries.
//
//	err := refusal.Slow.Wrap(errQueued)                       // where the refusal arises
//	reply := command.NotApplied(refusal.Explain(err, reason)) // where it becomes a reply
//	if reply.Cause().Retry() == refusal.Wait { … }            // where a node decides
//
// Between nodes and in receipts, an error reply is only its text. So one pattern of the table both
// writes the words that stand for a cause, and recognizes them in Decode. All other words of an
// error may change freely. The patterns may not, because nodes of earlier releases read them too.
package refusal

import (
	"errors"
	"slices"
	"strings"
)

// Cause says why a command has failed.
type Cause uint8

// The causes. Decode takes the first one that fits.
const (
	Other       Cause = iota // no error, or none of the following
	WrongType                // the key holds another type
	NoLease                  // the lease has ended, or never existed
	TooOld                   // this node's log no longer has the cursor
	NoLogin                  // the client has not logged in, or its password is wrong
	NoRight                  // the user lacks a right
	Unblocked                // CLIENT UNBLOCK has ended the wait
	Redirect                 // the client has asked to be sent to the leader
	NoLeader                 // this node knows no leader
	NoMemory                 // the keys fill the memory
	Etcd                     // a refusal in the terms of etcd's API
	NoSpace                  // the disks are full
	Unordered                // the node is still sorting its keys
	Slow                     // the time of one try was over before the leader came to the command
	Unreached                // this node knows a leader, but the command has not got through to it
	Settled                  // the number of ONCE can no longer be used
	TooManyKeys              // a prefix has too many keys to delete in one step
	TooLarge                 // the request or its answer is beyond a limit of size
	BelowFloor               // the data of an old release has not risen to keyspace.FloorLevel yet
)

// Retry says when a node sends a refused command again. It applies only to a command that was
// certainly not applied, and whose reply allows another try.
type Retry uint8

// The rules for retries.
const (
	Never      Retry = iota // the client gets the refusal at once
	NextLeader              // another leader may accept the command; the same leader's refusal is final
	Wait                    // the cause ends by itself, so the node tries until --leader-wait is over
)

// row describes the replies of one cause.
type row struct {
	codes []string // the first word of the reply is one of these
	// texts are patterns for the rest, in which * stands for any text. Text writes the first one.
	// Without patterns, the code alone tells the cause.
	texts []string
	retry Retry
}

// notApplied follows the code in a node's own refusals. Other errors may quote what a client has
// sent, so no pattern searches them.
const notApplied = "not applied: "

var table = [...]row{
	Other:     {retry: NextLeader},
	WrongType: {codes: []string{"WRONGTYPE"}},
	NoLease:   {codes: []string{"NOLEASE"}},
	TooOld:    {codes: []string{"TOOOLD"}},
	NoLogin:   {codes: []string{"NOAUTH", "WRONGPASS"}},
	NoRight:   {codes: []string{"NOPERM"}},
	Unblocked: {codes: []string{"UNBLOCKED"}},
	Redirect:  {codes: []string{"REDIRECT"}},
	NoLeader:  {codes: []string{"CLUSTERDOWN"}, retry: Wait},
	NoMemory: {codes: []string{"OOM"}, texts: []string{
		"command not allowed when used memory > 'maxmemory'. Nothing was applied: delete keys, or raise --max-memory",
	}},
	Etcd: {codes: []string{"ERR"}, texts: []string{"etcdserver: *", "raftcask: *"}},
	NoSpace: {codes: []string{"TRYAGAIN", "ERR"}, retry: NextLeader, texts: []string{
		notApplied + "the disks are full; *",
		notApplied + "the disks are full*",
		notApplied + "*bitcask: no space left*",
	}},
	Unordered: {codes: []string{"TRYAGAIN", "ERR"}, retry: Wait, texts: []string{
		notApplied + "the node is still sorting its keys, as it does after each start; try again in a few seconds",
	}},
	Slow: {codes: []string{"TRYAGAIN", "ERR"}, retry: Wait, texts: []string{
		notApplied + "the command waited too long: *",
		notApplied + "the command waited too long*",
		notApplied + "the operation was queued until its time was over*",
		notApplied + "the deadline passed *",
		notApplied + "timed out enqueuing*",
	}},
	Unreached: {codes: []string{"TRYAGAIN"}, retry: Wait, texts: []string{
		notApplied + "the leader * (*) could not be reached",
	}},
	Settled: {codes: []string{"ERR"}, texts: []string{
		notApplied + "this number was settled; send the command with a higher one",
	}},
	TooManyKeys: {codes: []string{"ERR"}, texts: []string{notApplied + "* of keys, have this prefix, *", notApplied + "* of keys, have this prefix*"}},
	TooLarge:    {codes: []string{"ERR"}, texts: []string{notApplied + "* is too large: *"}},
	BelowFloor: {codes: []string{"TRYAGAIN", "ERR"}, retry: Wait, texts: []string{
		notApplied + "the cluster takes no writes until it has upgraded its data: *",
	}},
}

// Retry returns the cause's rule for retries.
func (c Cause) Retry() Retry { return table[c].retry }

// Text returns the words of a cause that has patterns, without the code and "not applied". Each
// detail replaces one * of the pattern.
func (c Cause) Text(details ...string) string {
	var text strings.Builder
	rest := strings.TrimPrefix(table[c].texts[0], notApplied)
	for _, detail := range details {
		before, after, _ := strings.Cut(rest, "*")
		text.WriteString(before + detail)
		rest = after
	}
	return text.String() + rest
}

// Wrap returns err with a cause, and with the same text. The cause's pattern must have one *.
func (c Cause) Wrap(err error) error { return &causedError{err, c} }

type causedError struct {
	error
	cause Cause
}

func (e *causedError) Unwrap() error { return e.error }

// Explain returns the reason for the reply to err. If err has a cause, and the reason lacks the
// words of that cause, Explain adds them.
func Explain(err error, reason string) string {
	caused, ok := errors.AsType[*causedError](err)
	if !ok || table[caused.cause].describes(notApplied+reason) {
		return reason
	}
	return caused.cause.Text(reason)
}

// Decode returns the cause in the text of an error reply.
func Decode(text string) Cause {
	code, message, _ := strings.Cut(text, " ")
	for cause := range table {
		if r := &table[cause]; slices.Contains(r.codes, code) && r.describes(message) {
			return Cause(cause)
		}
	}
	return Other
}

func (r *row) describes(message string) bool {
	return r.texts == nil || slices.ContainsFunc(r.texts, func(pattern string) bool { return matches(pattern, message) })
}

// matches reports whether the whole text fits a pattern.
func matches(pattern, text string) bool {
	part, pattern, more := strings.Cut(pattern, "*")
	if !more {
		return text == part
	}
	text, found := strings.CutPrefix(text, part)
	for found {
		part, pattern, more = strings.Cut(pattern, "*")
		if !more {
			return strings.HasSuffix(text, part)
		}
		_, text, found = strings.Cut(text, part)
	}
	return false
}
