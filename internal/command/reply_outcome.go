package command

import (
	"slices"
	"strings"
)

// A write has one of three outcomes: applied, certainly not applied, or unknown. The first word of
// an error decides what client libraries do: go-redis and others automatically retry after TRYAGAIN
// and CLUSTERDOWN. So these two words are used only for commands that were certainly not applied.
// If the outcome is unknown, the first word is UNKNOWN. Libraries do not retry after this word, so
// an INCR cannot count twice.

const (
	codeTryAgain = "TRYAGAIN"
	codeNoLeader = "CLUSTERDOWN"
	codeRedirect = "REDIRECT"
)

// Outcome says what became of a command.
type Outcome uint8

// The outcomes. A script that returns an error, instead of raising it, keeps what it has written;
// its outcome is OutcomeFailed or OutcomeDenied. It cannot pretend to have any other outcome.
const (
	OutcomeApplied    Outcome = iota // the command has run, although its condition may not have held
	OutcomeFailed                    // the command is wrong, or does not suit the value; it had no effect
	OutcomeDenied                    // the client is not logged in, or the user lacks the right
	OutcomeRefused                   // certainly not applied: beyond a limit, or not to be sent again unchanged
	OutcomeNotApplied                // certainly not applied; it may be sent again
	OutcomeNoLeader                  // like OutcomeNotApplied, because this node knows no leader
	OutcomeUnknown                   // a write that may or may not have been applied
)

// Outcome returns what became of the command.
func (r Reply) Outcome() Outcome {
	if r.kind == KindNone {
		return OutcomeUnknown
	}
	return r.outcome
}

// replyTooLong begins the error that replaces a reply which does not fit into a message between
// nodes.
const replyTooLong = "ERR executed, "

// NotApplied is the reply to a command that was certainly not applied and may be sent again.
func NotApplied(reason string) Reply {
	return Err(codeTryAgain + " not applied: " + reason)
}

// Farewell is the last reply that a stopping node sends on a connection. The node has not applied
// the command that gets this reply, or any later one. Package client recognizes the text.
func Farewell() Reply { return NotApplied("this node is stopping and reads no more commands") }

// askAgain has the first words of errors after which nodes or client libraries send a command
// again. After NOAUTH and WRONGPASS, redis-py opens a new connection first.
var askAgain = strings.Fields("ASK CLUSTERDOWN EXECABORT LOADING MASTERDOWN MOVED NOAUTH NORECEIPT NOREPLICAS NOSCRIPT " +
	"READONLY REDIRECT TRYAGAIN UNKNOWN WRONGPASS")

// scriptSays is put before a script's error if clients would misunderstand the error.
const scriptSays = "ERR the script says: "

// ScriptErr is an error that a script returns. What the script wrote stays, so the reply must not
// make a client send the script again.
func ScriptErr(text string) Reply {
	text = plain.Replace(text)
	if rest, found := strings.CutPrefix(text, "ERR not applied: "); found {
		text = scriptSays + "not applied: " + rest
	}
	return RaisedErr(text)
}

// RaisedErr is an error that ended a script. Nothing of the script was applied, but other commands
// of its pipeline or transaction may have been. So the reply must not look like an error after
// which libraries send the whole pipeline again.
func RaisedErr(text string) Reply {
	text = plain.Replace(text)
	rest := strings.TrimPrefix(text, "ERR ") // go-redis and rueidis do the same before they look for the word
	word, _, _ := strings.Cut(rest, " ")
	if slices.Contains(askAgain, word) || strings.HasPrefix(text, notAnswered) || strings.HasPrefix(text, tooManyClients) ||
		strings.HasPrefix(text, replyTooLong) || text == outOfMemory {
		text = scriptSays + rest
	}
	return Err(text)
}

// plain replaces line breaks by spaces, as internal/api/resp does when it sends an error. So
// RaisedErr finds the same first word as the client. plain also removes the hyphen of -READONLY,
// because go-redis looks for -READONLY anywhere in an error.
var plain = strings.NewReplacer("\r", " ", "\n", " ", "-READONLY", "READONLY")

// tooManyClients is the error with which Redis refuses a connection. After it, go-redis sends the
// command again.
const tooManyClients = "ERR max number of clients reached"

// NoLeader is the reply while no leader is known. Nothing was applied.
func NoLeader() Reply {
	return Err(codeNoLeader + " not applied: no leader is known; try again (an election needs a majority of the nodes)")
}

// Redirect is the reply to a client that wants to connect to the leader itself. Nothing was
// applied.
func Redirect(addr string) Reply { return Err(codeRedirect + " " + addr) }

// IsNotApplied reports whether r says that the command was not applied and may be sent again.
func IsNotApplied(r *Reply) bool {
	o := r.Outcome()
	return o == OutcomeNotApplied || o == OutcomeNoLeader
}

// NotAppliedOutOfOrder is the reply to a command that was not applied, although a later one on its
// connection may have been. This happens when a disk is full for a moment, and in elections. The
// reply must not look like an error after which a library sends the whole pipeline again. Package
// client recognizes the beginning and the end of the text.
func NotAppliedOutOfOrder(reason string) Reply {
	return Err("ERR not applied: " + reason + outOfOrder)
}

const outOfOrder = "; later commands of the pipeline may have been applied"

// NotAnswered is the reply to a read that was lost together with later writes on its connection.
// The reply must not look like an error after which a library sends the whole pipeline again.
// Package client recognizes the beginning of the text.
func NotAnswered(reason string) Reply {
	return Err(notAnswered + reason + "; the outcome of the writes after it is unknown")
}

const notAnswered = "ERR not answered: "

// Unknown is the reply to a write whose outcome this node could not learn. The node sends the reply
// only when the outcome is final: either a linearizable read that begins later shows the write, or
// the write will never be applied.
func Unknown(reason string) Reply {
	return Err("UNKNOWN the write may or may not have been applied: " + reason + "; read the key before you retry, what it shows is final")
}
