package redeliver

// This file says which commands are protected pops, and reads their replies.

import (
	"bytes"
	"slices"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/joblib"
	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// IsPop reports whether a call takes elements from a list or a sorted set, and has no receipt that
// would keep them. Of all moves, only that of RQ 2 counts.
func IsPop(call *command.Call) bool {
	switch call.Spec.Name {
	case "lpop", "rpop", "lmpop", "blpop", "brpop", "blmpop":
		return !call.IsOnce()
	}
	return (IsSortedPop(call) || isRQMove(call)) && !call.IsOnce()
}

// IsSortedPop reports whether a call takes members from a sorted set.
func IsSortedPop(call *command.Call) bool {
	switch call.Spec.Name {
	case "zpopmin", "zpopmax", "zmpop", "bzpopmin", "bzpopmax", "bzmpop":
		return true
	}
	return false
}

// hasOneSource reports whether a pop can take only from its first argument. The replies to all other
// pops begin with the key.
func hasOneSource(call *command.Call) bool {
	switch call.Spec.Name {
	case "lpop", "rpop", "zpopmin", "zpopmax", "lmove", "blmove":
		return true
	}
	return false
}

// appendPopped appends the elements that a pop has taken, without scores. It also returns their key.
func appendPopped(elements [][]byte, call *command.Call, reply command.Reply) (key []byte, all [][]byte) {
	key = call.Args[1]
	if !hasOneSource(call) {
		parts := reply.Elems()
		if len(parts) < 2 {
			return nil, elements
		}
		key, reply = parts[0].Bytes(), parts[1]
	}
	if reply.Kind() == command.KindBulk {
		return key, append(elements, reply.Bytes())
	}
	sorted, isScore := IsSortedPop(call), false
	for element := range reply.All() {
		switch pair := element.Elems(); {
		case len(pair) > 0:
			elements = append(elements, pair[0].Bytes())
		case isScore:
			isScore = false
		default:
			elements, isScore = append(elements, element.Bytes()), sorted
		}
	}
	return key, elements
}

// mayHideElements reports whether a pop may have taken elements that are not in its reply.
func mayHideElements(reply *command.Reply) bool {
	outcome := reply.Outcome()
	return outcome == command.OutcomeUnknown || outcome == command.OutcomeApplied && reply.IsErr()
}

// Covers reports whether a call is a pop that names a protected key, or may be a poll.
func (t *Tracker) Covers(call command.Call) bool {
	covered, _ := t.match(&call)
	return covered
}

// match is Covers, and also returns the pop's exempt keys.
func (t *Tracker) match(call *command.Call) (covered bool, exempt [][]byte) {
	switch {
	case !IsPop(call):
		return isPoll(call), nil
	case hasOneSource(call):
		return t.protects(call.Args[1]), nil
	}
	for i := range call.Spec.KeysOf(call.Args) {
		if t.protects(call.Args[i]) {
			covered = true
		} else {
			exempt = append(exempt, call.Args[i])
		}
	}
	return covered, exempt
}

func (t *Tracker) protects(key []byte) bool { return !t.keys.Load().atMostOnce.Match(key) }

// IsJob reports whether the rules for jobs apply to an element, and not those for plain elements.
func (t *Tracker) IsJob(key, element []byte) bool {
	return joblib.IsJob(key, element) || t.keys.Load().jobs.Match(key)
}

// mayShare reports whether two pops of a pipeline may share a record. That spares each further pop
// a put and a delete on every node.
func (t *Tracker) mayShare(a, b *command.Call) bool {
	if !hasOneSource(a) || isRQMove(a) || a.Spec != b.Spec || a.DB != b.DB || !slices.EqualFunc(a.Args, b.Args, bytes.Equal) {
		return false
	}
	if joblib.RQJobPrefix(a.Args[1]) != nil { // each job of RQ is confirmed by its own status
		return false
	}
	if !t.shares.Load() && t.cfg.Level() >= keyspace.LevelSharedDeliveries {
		t.shares.Store(true)
	}
	return t.shares.Load()
}
