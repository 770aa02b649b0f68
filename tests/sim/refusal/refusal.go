// Package refusal checks error replies. A node may refuse a valid command only for a cause that
// docs/guarantees.md names, and only while that cause holds.
//
//	if cause := refusal.CauseOf(text); cause != refusal.None {
//		err := refusal.Case{Cause: cause, Took: took}.Check(conditions)
//	}
//
// An error without a cause is the command's own answer, such as WRONGTYPE. A model must expect it.
package refusal

import (
	"errors"
	"strings"
	"time"
)

// Cause is what an error reply blames.
type Cause uint8

// The causes. The command was not applied, unless a comment says otherwise.
const (
	None       Cause = iota
	NoLeader         // no leader has taken the command in time
	OutOfOrder       // the same, but later commands of the pipeline have gone on
	InDoubt          // the outcome is unknown
	ReplyLost        // the command was applied
	FullMemory
	FullDisks
	Damage
	NoReceipt
	LowLevel // the feature level is too low
	NewUsers // the client's user has lost a right
)

// causes has the words by which a reply is known. The first that a reply contains decides.
var causes = []struct {
	words string
	cause Cause
}{
	{"UNKNOWN the write may or may not", InDoubt},
	{"ERR executed, but the reply was", ReplyLost},
	{"OOM command not allowed", FullMemory},
	{"NORECEIPT ", NoReceipt},
	{"the disks are full", FullDisks},
	{"no space left", FullDisks},
	{"disk quota exceeded", FullDisks},
	{"data is damaged", Damage},
	{"bitcask: corrupt", Damage},
	{"input/output error", Damage},
	{"later commands of the pipeline may have been applied", OutOfOrder},
	{"ERR not answered: ", OutOfOrder},
	{"the reply to this read was lost", OutOfOrder},
	{"still sorting its keys", OutOfOrder}, // a transaction or a script is not held for that
	{"needs feature level", LowLevel},
	{"the users or their permissions have just changed", NewUsers},
	{"TRYAGAIN not applied: ", NoLeader},
	{"CLUSTERDOWN not applied: ", NoLeader},
}

// CauseOf returns what an error reply blames.
func CauseOf(text string) Cause {
	for _, c := range causes {
		if strings.Contains(text, c.words) {
			return c.cause
		}
	}
	return None
}

// Case is a refused command. Each flag allows more objections, so the zero value is always safe.
type Case struct {
	Cause Cause
	Took  time.Duration // from the sending of its pipeline

	Held        bool // its client is one whose commands wait for a leader
	AddsNothing bool // it adds nothing to the index
	Tolerated   bool // Redis takes it at its limit on memory
	OnlyReads   bool // so does its whole pipeline
	OnlyDeletes bool // and nothing before it in its pipeline was refused
}

// Conditions say what was the matter while a command ran, or shortly before.
type Conditions struct {
	LeaderWait time.Duration

	Trouble  bool // a fault, an election, an overload, or a command of the operator
	Leaving  bool // the client's node was being removed
	Damage   bool // a disk had damage, or failed reads
	Upgraded bool // the cluster began below the highest feature level

	FullMemory      bool // the memory had a limit
	FarBeyondMemory bool // the keys may have taken a quarter more than that

	FullDisk      bool // a disk had no room, or failed
	ReserveUsedUp bool // a disk may have had no room for deletions either
	EverFullDisk  bool // at any time of the run
}

// early is how much sooner than --leader-wait a node may give up: it keeps time for the outcome.
const early = 500 * time.Millisecond

// Check returns why the refusal is wrong, or nil.
func (c Case) Check(was Conditions) error {
	switch c.Cause {
	case NoLeader:
		if c.Held && c.Took < was.LeaderWait-early && !was.Leaving && !was.FullDisk && !was.Damage {
			return errors.New("--leader-wait was not over")
		}
		return unless(was.Trouble, "the cluster had no trouble")
	case OutOfOrder, InDoubt, ReplyLost:
		return unless(was.Trouble, "the cluster had no trouble")
	case FullMemory:
		return c.checkMemory(was)
	case FullDisks:
		return c.checkDisks(was)
	case Damage:
		return unless(was.Damage, "no disk had damage")
	case NoReceipt:
		return unless(was.EverFullDisk || was.Damage, "there was room for receipts")
	case LowLevel: // a node that has just started needs a leader to learn the level
		return unless(was.Upgraded || was.Trouble, "the cluster had the highest feature level")
	case NewUsers: // a client that may lose a right expects that, and does not ask
		return errors.New("its user may still run it")
	}
	return errors.New("the guarantees name no such cause")
}

func (c Case) checkMemory(was Conditions) error {
	switch {
	case !was.FullMemory:
		return errors.New("the memory had no limit")
	case c.AddsNothing || c.OnlyReads:
		return errors.New("it adds nothing to the keys")
	case c.Tolerated && !was.FarBeyondMemory:
		return errors.New("the keys were not far beyond the limit, and Redis takes it there")
	}
	return nil
}

func (c Case) checkDisks(was Conditions) error {
	switch {
	case !was.FullDisk:
		return errors.New("all disks had room")
	case c.OnlyReads:
		return errors.New("reads need no room")
	case c.OnlyDeletes && !was.ReserveUsedUp:
		return errors.New("the reserve for deletions was not used up")
	}
	return nil
}

func unless(holds bool, objection string) error {
	if holds {
		return nil
	}
	return errors.New(objection)
}
