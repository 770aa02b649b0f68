package redeliver

import (
	"bytes"
	"cmp"
	"context"
	"log/slog"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/delivery"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

const (
	// returnTime is the age at which a job returns.
	returnTime = 5 * time.Second
	// From probeAge on, a record ages only by sweeps in which the leader has committed a write.
	probeAge   = 2 * time.Second
	sweepEvery = 500 * time.Millisecond
	// walkKeys limits one walk, because commits wait meanwhile.
	walkKeys = 2000
)

// Sweeper pushes back what nobody has confirmed. Every node runs one.
//
// The age of a record counts sweeps, not time, and begins again with each renewal and each leader.
// So a freeze, an election, slow disks and overload leave a living node the time to renew.
type Sweeper struct {
	Term    func() uint64 // 0 unless this node leads
	Store   func() Store
	Try     Runner
	Tracker *Tracker
	Log     *slog.Logger

	counts
	returned, givenUp atomic.Uint64
	records           map[delivery.ID]record // owned by Run
}

// Store is the node's own data.
type Store interface {
	command.Tx
	Get(key []byte) (value []byte, meta command.Meta, ok bool, err error)
}

type record struct {
	popped, renewed uint64 // versions; without a renewal they are equal
	bytes           int    // of the record
	age             time.Duration
	retryAge        time.Duration // not 0 after a return has failed; such a record needs no more probes
	list            listName
	jobs            int64 // 0 if the record could not be read
}

// Returned counts the elements that this node has pushed back.
func (s *Sweeper) Returned() uint64 { return s.returned.Load() }

// GivenUp counts the elements that have not returned, because their clients always reset.
func (s *Sweeper) GivenUp() uint64 { return s.givenUp.Load() }

// Run sweeps until ctx ends.
func (s *Sweeper) Run(ctx context.Context) {
	var term uint64
	for wait.Tick(ctx, sweepEvery) {
		if now := s.Term(); now != term {
			term, s.records = now, nil
			s.setUnconfirmed(nil)
		}
		if term == 0 {
			continue
		}
		if overdue := s.age(ctx); s.Term() == term {
			s.pushBack(ctx, overdue)
		}
		s.setUnconfirmed(s.records)
	}
}

// age makes the records older, and returns those that must return. The last pop comes first, so
// that the lists regain their order.
func (s *Sweeper) age(ctx context.Context) (overdue []delivery.ID) {
	records, oldest := s.list(), time.Duration(0)
	for id, r := range records {
		before, seen := s.records[id]
		r.list, r.jobs = before.list, before.jobs
		if !seen {
			r.list, r.jobs = s.read(id)
		} else if before.renewed == r.renewed {
			r.age, r.retryAge = before.age+sweepEvery, before.retryAge
		}
		records[id] = r
		if r.retryAge == 0 {
			oldest = max(oldest, r.age)
		}
		if r.age >= max(returnTime, r.retryAge) {
			overdue = append(overdue, id)
		}
	}
	if oldest >= probeAge {
		reply := s.Try(ctx, []command.Call{newCall(delivery.Probe, nil, nil)})[0]
		if reply.IsErr() {
			return nil
		}
	}
	s.records = records
	slices.SortFunc(overdue, func(a, b delivery.ID) int {
		return cmp.Or(cmp.Compare(records[b].popped, records[a].popped), bytes.Compare(b[:], a[:]))
	})
	return overdue
}

// list finds no records while the keys are not in order.
func (s *Sweeper) list() map[delivery.ID]record {
	prefix, records := []byte(keyspace.Deliveries), map[delivery.ID]record{}
	for next := prefix; next != nil; {
		from, walked := next, 0
		next = nil
		_, _, err := s.Store().Walk(prefix, from, func(key []byte, m command.Meta) command.Step {
			walked++
			if walked > walkKeys {
				next = bytes.Clone(key)
				return command.Step{Stop: true}
			}
			if id, _, ok := delivery.IDOf(key); ok { // a renewal follows its record
				records[id] = record{popped: cmp.Or(records[id].popped, m.Version), renewed: m.Version, bytes: cmp.Or(records[id].bytes, m.ValueLen)}
			}
			return command.Step{}
		})
		if err != nil {
			return nil
		}
	}
	return records
}

// read serves only the counts, so it ignores errors. pushBack reports a record that is damaged.
func (s *Sweeper) read(id delivery.ID) (list listName, jobs int64) {
	value, _, _, _ := s.Store().Get(id.Key())
	r, _ := delivery.ParseRecord(value)
	return nameOf(id.DB(), r.List), int64(len(r.Elements))
}

// pushBack returns jobs to their lists. One that fails is tried again later, so that it does not
// hold up the others.
func (s *Sweeper) pushBack(ctx context.Context, ids []delivery.ID) {
	for len(ids) > 0 {
		calls := make([]command.Call, min(len(ids), maxIDs))
		for i := range calls {
			calls[i] = newCall(delivery.Return, ids[i][:], strconv.AppendUint(nil, s.records[ids[i]].renewed, 10))
		}
		replies := s.Try(ctx, calls)
		s.count(ids, replies)
		for i := range replies {
			if !replies[i].IsErr() {
				delete(s.records, ids[i])
				continue
			}
			r := s.records[ids[i]]
			r.retryAge = r.age + returnTime
			s.records[ids[i]] = r
			if command.IsNotApplied(&replies[i]) { // the later ones were refused with it
				return
			}
		}
		ids = ids[len(replies):]
	}
}

func (s *Sweeper) count(ids []delivery.ID, replies []command.Reply) {
	returned := map[listName]int64{}
	for i, reply := range replies {
		parts := reply.Elems()
		if len(parts) != 3 {
			continue
		}
		q := nameOf(ids[i].DB(), parts[0].Bytes())
		if jobs := parts[1].Int(); jobs > 0 {
			returned[q] += jobs
		}
		if jobs := parts[2].Int(); jobs > 0 {
			s.givenUp.Add(uint64(jobs))
			s.Log.Warn("three pops of a job were followed by a reset, so it now counts as delivered: let the client keep its connection, or send QUIT",
				"queue", q.key, "db", q.db, "jobs", jobs)
		}
	}
	for q, jobs := range returned {
		s.returned.Add(uint64(jobs))
		s.addReturned(q, jobs)
		s.Log.Info("popped jobs may not have reached a worker, and are back in their queue", "queue", q.key, "db", q.db, "jobs", jobs)
	}
	if i := slices.IndexFunc(replies, command.Reply.IsErr); i >= 0 {
		s.Log.Warn("popped jobs cannot return to their queue yet, and are kept", "error", replies[i].Text())
	}
}
