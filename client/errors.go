package client

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/raftcask/raftcask/client/internal/handover"
)

// Callers can branch on these errors with errors.Is.
var (
	// ErrNotFound: the key does not exist.
	ErrNotFound = errors.New("client: the key does not exist")
	// ErrConditionFailed: the condition of a Set did not hold, nothing was written.
	ErrConditionFailed = errors.New("client: the condition did not hold, nothing was written")
	// ErrOutcomeUnknown: a write may or may not have been applied.
	ErrOutcomeUnknown = errors.New("client: the outcome is unknown")
	// ErrNotApplied: a write was certainly not applied.
	ErrNotApplied = errors.New("client: not applied")
	// ErrUnavailable: no node answered a read.
	ErrUnavailable = errors.New("client: no answer")
	// ErrOtherCluster: a node belongs to another cluster than the first node that was reached. If
	// the other cluster has replaced the first one, as after a recovery, make a new Client.
	ErrOtherCluster = errors.New("client: a node of another cluster")
	// ErrClosed: the Client was closed.
	ErrClosed = errors.New("client: closed")
)

// UnknownError reports a write whose outcome the client could not learn. It matches
// ErrOutcomeUnknown. The package comment says how to find out the outcome.
type UnknownError struct {
	Command string // the command and its key
	Cause   error  // error of the connection or context, or the server's UNKNOWN answer
}

// Error says that the write may have been applied, why that is unknown, and what to do.
func (e *UnknownError) Error() string {
	text := fmt.Sprintf("client: %s may or may not have been applied: %v", e.Command, e.Cause)
	advice, again := keyAdvice, " write again"
	if strings.HasPrefix(e.Command, "RAFTCASK ") { // the request was about members, not keys
		advice, again = membersAdvice, " try again"
	}
	if strings.Contains(text, advice) {
		return text // the server's answer contains the advice already
	}
	return text + "; it may still be on its way: wait a few seconds, and " + advice + again
}

// The advice after an unknown outcome begins with these words. Servers use the same words.
const (
	keyAdvice     = "read the key before you"
	membersAdvice = `look at "raftcask cluster members" before you`
)

// Is makes errors.Is(err, ErrOutcomeUnknown) true.
func (*UnknownError) Is(target error) bool { return target == ErrOutcomeUnknown }

// Unwrap returns the cause.
func (e *UnknownError) Unwrap() error { return e.Cause }

// NotAppliedError reports a write that was given up and certainly not applied. It matches
// ErrNotApplied.
type NotAppliedError struct {
	Command  string
	Attempts int
	Elapsed  time.Duration
	Cause    error // why the call ended, and the error of its last try
}

// Error says that nothing was applied, how long the client tried, and why it failed.
func (e *NotAppliedError) Error() string {
	advice := "; it is safe to try again"
	if errors.Is(e.Cause, ErrClosed) || handover.IsMistake(e.Cause) {
		advice = ""
	}
	effort := efforts(e.Attempts, e.Elapsed)
	return fmt.Sprintf("client: %s was not applied: gave up %s: %v%s", e.Command, effort, e.Cause, advice)
}

// Is makes errors.Is(err, ErrNotApplied) true.
func (*NotAppliedError) Is(target error) bool { return target == ErrNotApplied }

// Unwrap returns the cause.
func (e *NotAppliedError) Unwrap() error { return e.Cause }

// UnavailableError reports a read that was given up. It matches ErrUnavailable.
type UnavailableError struct {
	Command  string
	Attempts int
	Elapsed  time.Duration
	Cause    error // why the call ended, and the error of its last try
}

// Error says how long the read was tried and why it failed.
func (e *UnavailableError) Error() string {
	advice := "; check that a majority of the nodes is up and reachable, and that the client has the addresses of all nodes"
	switch {
	case errors.Is(e.Cause, errProtocol):
		advice = "; connect to the address that the nodes have as --resp-addr"
	case strings.Contains(fmt.Sprint(e.Cause), full):
		advice = "; the node is full (--max-clients): an administrator still gets in with \"raftcask do CLIENT LIST\""
	case errors.Is(e.Cause, ErrClosed), errors.Is(e.Cause, context.Canceled), isTLS(e.Cause):
		advice = ""
	}
	effort := efforts(e.Attempts, e.Elapsed)
	return fmt.Sprintf("client: %s was not answered: gave up %s: %v%s", e.Command, effort, e.Cause, advice)
}

// Is makes errors.Is(err, ErrUnavailable) true.
func (*UnavailableError) Is(target error) bool { return target == ErrUnavailable }

// Unwrap returns the cause.
func (e *UnavailableError) Unwrap() error { return e.Cause }

func efforts(attempts int, elapsed time.Duration) string {
	switch attempts {
	case 0:
		return "before the first try"
	case 1:
		return fmt.Sprintf("after 1 try in %v", elapsed.Round(time.Millisecond))
	default:
		return fmt.Sprintf("after %d tries in %v", attempts, elapsed.Round(time.Millisecond))
	}
}

// ServerError is an error answer that trying again would not change: a wrong type of value, a
// syntax error, missing rights. Nothing was applied, with two exceptions. If a script returns an
// error instead of raising it, what the script has written stays. And a text that begins with "ERR
// executed" means that only the reply was too long.
type ServerError struct {
	Command string
	Text    string // the answer as it came
}

// Error returns the command and the answer.
func (e *ServerError) Error() string { return fmt.Sprintf("client: %s: %s", e.Command, e.Text) }

// Code returns the first word of the answer, such as ERR, WRONGTYPE or NOAUTH.
func (e *ServerError) Code() string { return code(e.Text) }

// code returns the first word of an error answer.
func code(text string) string {
	word, _, _ := strings.Cut(text, " ")
	return word
}
