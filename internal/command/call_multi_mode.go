package command

// MULTI may have an argument, which says what EXEC does with the commands. The mode travels at the
// end of the transaction's header. It needs no feature level, because it leaves nothing new in the
// log, and a leader that does not know it refuses the longer header.

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// TxMode is the argument of MULTI.
type TxMode uint8

// The modes. Their numbers travel between nodes.
const (
	TxPlain   TxMode = iota // as in Redis, the other commands are applied if one fails
	TxAtomic                // if a command fails, none is applied
	TxPreview               // the commands are answered and taken back, and their keys are watched
	// txReadPreview is TxPreview for commands that any node can answer from a read snapshot.
	txReadPreview
)

// ParseTxMode reads the arguments of MULTI.
func ParseTxMode(args [][]byte) (TxMode, *Reply) {
	switch {
	case len(args) == 1:
		return TxPlain, nil
	case len(args) == 2 && IsWord(args[1], "ATOMIC"):
		return TxAtomic, nil
	case len(args) == 2 && IsWord(args[1], "PREVIEW"):
		return TxPreview, nil
	}
	return TxPlain, new(WrongArgs("multi")) // as in Redis
}

// Refuses returns the reply to a command that cannot be queued in this mode, or nil.
func (m TxMode) Refuses(spec *Spec) *Reply {
	if m == TxPlain {
		return nil
	}
	undoable := spec.Name == "select" || spec.Class.Data() && !spec.Is(changesLeader)
	unnamedKeys := spec.Class == ReadAll && !spec.Is(fillsPatterns) || spec.Class == Read && !spec.HasKeys()
	var why string
	switch {
	case !undoable:
		why = "in MULTI ATOMIC or MULTI PREVIEW: only commands on data and SELECT can be taken back"
	case m == TxPreview && unnamedKeys:
		why = "in MULTI PREVIEW: what it reads cannot be watched"
	default:
		return nil
	}
	return new(Err("ERR " + strings.ToUpper(strings.ReplaceAll(spec.Name, "|", " ")) + " is not allowed " + why))
}

// Call is TransactionCall for a transaction in this mode. If a command fails, the reply is a
// Rollback, unless the mode is TxPlain. ParsePreview reads the reply to a preview.
func (m TxMode) Call(watched []Watched, calls []Call) Call {
	c := TransactionCall(watched, calls)
	if m == TxPreview && !slices.ContainsFunc(calls, needsProposer) {
		m, c.Spec = txReadPreview, readPreview
	}
	if m != TxPlain {
		c.Args[1] = append(c.Args[1], byte(m))
	}
	return c
}

func needsProposer(c Call) bool { return c.Spec.Class != Read || c.Spec.Is(Walks|Computes) }

// modeOf returns the mode in the header of a transaction.
func modeOf(header []byte) TxMode {
	d := decoder{rest: header}
	for range 2 { // the keys, and the commands
		for range d.count(1) {
			d.uvarint()
		}
	}
	if len(d.rest) == 0 {
		return TxPlain
	}
	return TxMode(d.rest[0])
}

// ExplainOldLeader replaces the refusals of a leader that knows no modes. The new ones say what
// to do.
func ExplainOldLeader(calls []Call, replies []Reply) {
	for i := range replies {
		if calls[i].IsTransaction() && replies[i].IsErr() && replies[i].text == errTransaction+"1 bytes too many" {
			replies[i] = *refuse("the leader is too old for MULTI ATOMIC and MULTI PREVIEW: upgrade the cluster first")
		}
	}
}

const codeRollback = "ROLLBACK "

// Rollback is the reply to a transaction that was taken back because its command i has failed. The
// first command has number 0.
func Rollback(i int, failure Reply) Reply {
	return Err(fmt.Sprintf("%s%d %s", codeRollback, i, failure.Text()))
}

// ParseRollback is the inverse of Rollback.
func ParseRollback(r *Reply) (i int, failure Reply, ok bool) {
	if !r.IsErr() || !strings.HasPrefix(r.Text(), codeRollback) {
		return 0, Reply{}, false
	}
	number, text, _ := strings.Cut(r.Text()[len(codeRollback):], " ")
	i, err := strconv.Atoi(number)
	return i, Err(text), err == nil
}
