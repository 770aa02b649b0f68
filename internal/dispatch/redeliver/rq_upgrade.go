package redeliver

// A leader of release 0.11 or earlier writes no record for the move of RQ 2, and leaves the
// joblib.RQTraces of a job that it returns. While such a node may lead, the others make up for both
// with commands that it knows.

import (
	"bytes"
	"context"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/delivery"
	"github.com/raftcask/raftcask/internal/data/joblib"
)

// SetLeadersKnowRQ says whether every node that may lead is of a later release than 0.11. Until the
// first call, the tracker assumes that this is not so.
func (t *Tracker) SetLeadersKnowRQ(all bool) { t.leadersKnowRQ.Store(all) }

// moveScript fails before it pops if the second key is no list.
const moveScript = `#!lua flags=allow-oom
if redis.call("llen", KEYS[1]) == 0 then return false end
redis.call("llen", KEYS[2])
local id = redis.call(ARGV[1], KEYS[1])
redis.call(ARGV[2], KEYS[2], id)
return id`

// scriptedMove returns a transaction that moves the job with a pop, for which any leader writes a
// record. It returns the move itself if that has a mistake for the leader to report.
func scriptedMove(move command.Call) (call command.Call, changed bool) {
	initials := map[string]string{"left": "l", "right": "r"}
	from, to := initials[string(bytes.ToLower(move.Args[3]))], initials[string(bytes.ToLower(move.Args[4]))]
	if from == "" || to == "" {
		return move, false
	}
	script := callOf(move.DB, "eval", []byte(moveScript), []byte("2"), move.Args[1], move.Args[2], []byte(from+"pop"), []byte(to+"push"))
	return command.TransactionCall(nil, []command.Call{script}), true
}

// replyOfScriptedMove returns the reply for the client.
func replyOfScriptedMove(reply command.Reply) command.Reply {
	if parts := reply.Elems(); len(parts) == 1 {
		return parts[0]
	}
	return reply
}

// tracesAge is the age from which a follower expects a job to return. It allows for a missed
// renewal, and leaves three sweeps. If the job is renewed after all, RQ cannot recover it from a
// killed worker.
const tracesAge = returnTime - 1500*time.Millisecond

// assistOldLeader is the sweep of a follower. It removes the traces of the jobs that are about to
// return.
func (s *Sweeper) assistOldLeader(ctx context.Context) {
	if s.Tracker.leadersKnowRQ.Load() {
		s.records = nil
		return
	}
	s.age(ctx)
	var calls []command.Call
	for id, r := range s.records {
		if r.age >= tracesAge {
			calls = append(calls, s.removalsFor(id)...)
		}
	}
	for len(calls) > 0 && ctx.Err() == nil {
		replies := s.Try(ctx, calls[:min(len(calls), maxIDs)]) // the next sweep repeats what fails
		calls = calls[len(replies):]
	}
}

// removalsFor names the attempts one by one, so that a late call spares those of the next worker.
func (s *Sweeper) removalsFor(id delivery.ID) (calls []command.Call) {
	value, _, _, _ := s.Store().Get(id.Key()) // the leader reports a record that is damaged
	record, _ := delivery.ParseRecord(value)
	db, peek := id.DB(), s.Tracker.cfg.Peek
	exists := func(key []byte) bool { return peek(callOf(db, "exists", key)).Int() > 0 }
	for _, job := range record.Elements {
		traces, isRQ := joblib.RQTracesOf(record.List, job)
		if !isRQ {
			continue
		}
		calls = append(calls, callOf(db, "lrem", traces.Intermediate, []byte("1"), job),
			callOf(db, "del", traces.FirstSeen), callOf(db, "zrem", traces.Failed, job))
		started := peek(callOf(db, "zrange", traces.Started, []byte("0"), []byte("-1")))
		for member := range started.All() {
			if traces.IsAttempt(member.Bytes(), exists) {
				calls = append(calls, callOf(db, "zrem", traces.Started, member.Bytes()))
			}
		}
	}
	if _, _, waiting, _ := s.Store().Get(id.Key()); !waiting { // the attempts may be of the next worker
		return nil
	}
	return calls
}
