package command

import (
	"bytes"

	"github.com/raftcask/raftcask/internal/data/joblib"
	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// isCanceledInRQ reports whether an element is a job of RQ that was canceled while it was not in
// its queue. A worker would run it all the same.
func isCanceledInRQ(tx Tx, list, id []byte) bool {
	key := joblib.RQJobKey(list, id)
	if key == nil || !holdsType(tx, key, keyspace.Hash) {
		return false
	}
	return string(runHGet(tx, [][]byte{nil, key, []byte(joblib.RQStatus)}).Bytes()) == joblib.RQCanceled
}

func holdsType(tx Tx, key []byte, kind keyspace.Kind) bool {
	meta, found := tx.Lookup(key)
	return found && meta.Kind.Type() == kind
}

// removeRQTraces is called for each element that returns to a list. If that is a job of RQ, it
// removes the joblib.RQTraces of the worker that had the job. It leaves keys of other types alone.
func removeRQTraces(tx Tx, list, id []byte) {
	traces, isRQ := joblib.RQTracesOf(list, id)
	if !isRQ {
		return
	}
	if holdsType(tx, traces.Intermediate, keyspace.List) {
		runLRem(tx, [][]byte{nil, traces.Intermediate, []byte("1"), id})
	}
	if holdsType(tx, traces.FirstSeen, keyspace.String) {
		runDel(tx, [][]byte{nil, traces.FirstSeen})
	}
	zrem := removing(keyspace.SortedSet, eventZset, "zrem")
	if holdsType(tx, traces.Failed, keyspace.SortedSet) {
		zrem(tx, [][]byte{nil, traces.Failed, id})
	}
	if holdsType(tx, traces.Started, keyspace.SortedSet) {
		zrem(tx, append([][]byte{nil, traces.Started}, attemptsOf(tx, &traces)...))
	}
}

// attemptsOf reads the whole set, which has about one member for each busy worker.
func attemptsOf(tx Tx, traces *joblib.RQTraces) (attempts [][]byte) {
	exists := func(key []byte) bool {
		_, found := tx.Lookup(key)
		return found
	}
	started := sortedOf(openCollection(tx, traces.Started, keyspace.SortedSet))
	for member := range started.Range(0, started.Len(), false) {
		if traces.IsAttempt(member, exists) {
			attempts = append(attempts, bytes.Clone(member))
		}
	}
	return attempts
}
