package executor

// This file answers reads on the leader, from its store. Two things could make such a read wrong:
//
//   - Another node may lead already. So a reply counts only under a lease, or if a majority has
//     confirmed this leader since the read arrived.
//   - The next leader's clock may be behind, and would bring an expired key back. So a read that
//     meets such a key puts the expiry into the log first, and then runs again (logExpiry).

import (
	"context"
	"encoding/binary"
	"errors"
	"slices"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/cluster"
	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// read evaluates a run of reads on the store, until there are maxBytes of replies. If this node has
// a lease that still holds after the last read, the replies are valid. Otherwise the node must
// confirm that it leads before it reads, and must still lead afterwards. If it does not, read
// returns no replies, and the caller may try again: at the next leader, or here when a majority
// answers again.
func (l local) read(ctx context.Context, calls []command.Call, maxBytes int, limit *try) []command.Reply {
	if held := l.lease(ctx, limit); held != nil {
		replies := l.evaluateReads(ctx, calls, maxBytes, limit)
		if held() {
			return replies
		}
	}
	term := l.group.LeaderTerm()
	if term == 0 {
		return nil
	}
	err := l.confirm(ctx, limit)
	if err != nil {
		return nil
	}
	replies := l.evaluateReads(ctx, calls, maxBytes, limit)
	if l.group.LeaderTerm() != term {
		return nil
	}
	return replies
}

func (l local) lease(ctx context.Context, limit *try) (held func() bool) {
	ctx, cancel := limit.forReads(ctx)
	defer cancel()
	return l.group.Lease(ctx)
}

func (l local) confirm(ctx context.Context, limit *try) error {
	ctx, cancel := limit.forReads(ctx)
	defer cancel()
	return l.group.ConfirmLeader(ctx)
}

func (l local) evaluateReads(ctx context.Context, calls []command.Call, maxBytes int, limit *try) []command.Reply {
	l.cpu.Pace() // one confirmation round may have answered thousands
	tx := l.reader(l.group.ReadTx())
	replies := make([]command.Reply, 0, len(calls))
	timed := false // whether an empty entry has brought the time in the log up to date
	for len(replies) < len(calls) && maxBytes > 0 {
		call := &calls[len(replies)]
		l.readAhead(ctx, tx, calls, len(replies))
		reply := l.evaluate(tx, call)
		if tx.sawDamage() {
			break // the rest goes to the next leader
		}
		if tx.SawExpired() {
			lists := call.Spec.Class != command.Read
			var err error
			again := !lists || !timed
			if again {
				var done bool
				done, err = l.logExpiry(ctx, tx, calls[len(replies):], limit)
				if lists && done {
					timed = true
				}
			}
			tx.use(l.group.ReadTx()) // resets SawExpired
			switch {
			case errors.Is(err, engine.ErrNoSpace):
				reply = command.NotAppliedOutOfOrder(Reason(err))
			case err != nil:
				return replies
			case again:
				continue
			}
		}
		replies = append(replies, reply)
		tx.fieldsAt = 0
		maxBytes -= reply.Size()
	}
	return replies
}

// logExpiry makes final what the first of the calls has found expired. It deletes the keys that a
// command names. For KEYS and similar commands, and on disks without room for deletions, it advances
// the time in the log instead. Unless there is an error, the caller reads again; if done is false,
// it may then have to call logExpiry again. A long command may still give a key more time, so
// logExpiry waits for one that holds its proposal up.
func (l local) logExpiry(ctx context.Context, tx *reader, calls []command.Call, limit *try) (done bool, err error) {
	if tx.fieldsAt == 0 && slices.ContainsFunc(tx.ExpiredKeys(), keyspace.IsFieldTimer) {
		tx.fieldsAt = tx.Now()
	}
	env := tx.Env()
	lists := calls[0].Spec.Class != command.Read
	if !lists && !env.KeepsExpired {
		err = l.removeExpired(ctx, calls, tx.ReadTx, limit)
	} else {
		err = l.advanceTime(ctx, env.KeepsExpired, limit)
	}
	switch {
	case (errors.Is(err, engine.ErrNoSpace) || errors.Is(err, cluster.ErrBelowFloor)) && !env.KeepsExpired:
		env.KeepsExpired = true // the time in the log may be late enough already
		return false, nil
	case lists && !env.KeepsExpired: // after a passing failure, a list shows the key a moment longer
		return true, nil
	case !errors.Is(err, cluster.ErrHeld):
	case limit.held != nil:
		limit.held(cluster.HeldBy(err))
	default:
		ended := l.holdClient(ctx, cluster.HeldBy(err), limit.Client, calls[0])
		if ended {
			limit.Renew()
			return false, nil
		}
	}
	return err == nil, err
}

// advanceTime proposes an empty entry.
func (l local) advanceTime(ctx context.Context, onFullDisks bool, limit *try) error {
	return errors.Join(l.group.Offer(ctx, Proposal{N: 1, Deadline: limit.TryDeadline(), Eval: func(tx Tx, _ int) {
		tx.Env().LogsTime = onFullDisks
	}})...)
}

// removeExpired deletes all expired keys that the commands in calls read. Otherwise these keys
// could come back on a leader whose clock is behind. It proposes all keys together, because each
// proposal takes as long as a write. The transaction seen knows the keys that the first command has
// read without naming them, as SORT_RO does.
func (l local) removeExpired(ctx context.Context, calls []command.Call, seen ReadTx, limit *try) error {
	expired := seen.ExpiredKeys()
	size := int64(0)
	tx := l.group.ReadTx()
	for i := range calls {
		if calls[i].Spec.Class != command.Read {
			continue
		}
		for at := range calls[i].Spec.KeysOf(calls[i].Args) {
			key := keyspace.InDatabase(calls[i].DB, calls[i].Args[at])
			tx.Lookup(key)
			if tx.SawExpired() {
				expired = append(expired, key)
				size += int64(len(key))
				tx = l.group.ReadTx() // resets SawExpired
			}
		}
	}
	if len(expired) == 0 { // they are deleted already
		return nil
	}
	errs := l.group.Offer(ctx, Proposal{N: len(expired), Bytes: size, Deadline: limit.TryDeadline(), Eval: func(tx Tx, i int) {
		tx.Lookup(expired[i]) // the proposer deletes an expired key when it is looked up
	}})
	return errors.Join(errs...)
}

// serveReads answers askReads.
func (l local) serveReads(ctx context.Context, req []byte) ([]byte, error) {
	calls, err := parseCalls(req)
	if err != nil {
		return nil, err
	}
	if first(calls, command.Write) < len(calls) {
		return nil, errMalformed
	}
	status := []byte{statusDone}
	limit := onlyTry(forwardedEnd(ctx))
	limit.held = func(id uint64) { status = binary.AppendUvarint([]byte{statusHeld}, id) }
	replies := l.run(ctx, calls, batchBytes, limit)
	return appendReplies(status, replies, l.large), nil
}
