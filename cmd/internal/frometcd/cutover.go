package frometcd

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/raftcask/raftcask/internal/data/mvcc"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// quietTime is how long a cut-over looks for a writer that was not stopped, at least.
const quietTime = 250 * time.Millisecond

// cutOver copies the last changes and the leases, and opens the cluster to etcd's clients. Each
// event since the comparison has continued its key's version, and no revision was missing. So it is
// enough to compare the revision and the number of keys again. etcd cannot count without the
// excluded keys.
func (m *move) cutOver(ctx context.Context) (err error) {
	began := time.Now()
	if m.stopped, err = m.poll(ctx); err != nil {
		return err
	}
	leases, err := m.readLeasesWhenQuiet(ctx, time.Now().Add(quietTime))
	if err != nil {
		return err
	}
	keys, err := m.etcd.count(ctx, m.last)
	if err != nil {
		return err
	}
	ours, err := m.ask(ctx, &mvcc.Request{Verb: mvcc.Inspect, Import: m.id})
	if err != nil {
		return err
	}
	if ours.Count != keys && !m.excluded.Any() {
		return fmt.Errorf("%w, which has %d keys at revision %d, not %d", errDiffers, keys, m.last, ours.Count)
	}
	if err := m.storeLeases(ctx, leases, ours.Leases); err != nil {
		return err
	}
	if err := m.end(ctx); err != nil {
		return err
	}
	m.done.Store(ours.Count)
	m.sum.Revision, m.sum.Leases, m.sum.PauseSeconds = m.last, int64(len(leases)), time.Since(began).Seconds()
	m.shown.Say("the cut-over took %.2f seconds: point the programs to the cluster", m.sum.PauseSeconds)
	m.lookBack(ctx)
	return nil
}

// readLeasesWhenQuiet reads the leases and stores the events until both are of one revision, and
// the quiet time is over. Leases go on ending in etcd. It returns a grant for each.
func (m *move) readLeasesWhenQuiet(ctx context.Context, quiet time.Time) (leases map[int64]mvcc.Request, err error) {
	for before := m.stopped; ; {
		over := !time.Now().Before(quiet)
		if leases, err = m.readLeases(ctx, leases); err != nil {
			return nil, err
		}
		now, err := m.poll(ctx)
		if err == nil {
			err = m.reach(ctx, now)
		}
		if err != nil {
			return nil, err
		}
		if over && m.changed <= before {
			return leases, nil
		}
		before = m.last
		wait.For(ctx, time.Until(quiet))
	}
}

// readLeases returns a grant for each lease of etcd. It asks only about those that are not known.
func (m *move) readLeases(ctx context.Context, known map[int64]mvcc.Request) (map[int64]mvcc.Request, error) {
	ids, err := m.etcd.leases(ctx)
	if err != nil {
		return nil, err
	}
	grants := make([]mvcc.Request, len(ids))
	err = eachLease(ids, func(i int, id int64) error {
		if grants[i] = known[id]; grants[i].Lease != 0 {
			return nil
		}
		l, err := m.etcd.lease(ctx, id)
		if l != nil {
			grants[i] = mvcc.Request{Verb: mvcc.Grant, Lease: id, TTL: l.GrantedTTL, Left: secondsLeft(l.TTL, m.grace)}
		}
		return err
	})
	leases := make(map[int64]mvcc.Request, len(ids))
	for i := range grants {
		if grants[i].Lease != 0 {
			leases[ids[i]] = grants[i]
		}
	}
	return leases, err
}

// storeLeases grants the leases of etcd, and revokes the others that the cluster has.
func (m *move) storeLeases(ctx context.Context, leases map[int64]mvcc.Request, ours []int64) error {
	var ops []mvcc.Request
	for _, id := range ours {
		if _, alive := leases[id]; !alive {
			ops = append(ops, mvcc.Request{Verb: mvcc.Revoke, Lease: id})
		}
	}
	for id := range leases {
		ops = append(ops, leases[id])
	}
	for some := range slices.Chunk(ops, batchBytes/leaseBytes) {
		if _, err := m.ask(ctx, &mvcc.Request{Verb: mvcc.ImportLeases, Import: m.id, Then: some}); err != nil {
			return err
		}
	}
	return nil
}

// end opens the cluster. After a request without an answer, only the cluster's state tells whether
// that has happened.
func (m *move) end(ctx context.Context) error {
	for doubt := false; ; doubt = true {
		_, err := m.ask(ctx, &mvcc.Request{Verb: mvcc.EndImport, Import: m.id, Revision: m.last})
		if doubt && err != nil && !isOutage(err) {
			if now, failure := m.ask(ctx, &mvcc.Request{Verb: mvcc.Status}); isOutage(failure) {
				err = failure
			} else if failure == nil && now.State.Import == 0 {
				return nil
			}
		}
		if !isOutage(err) || !wait.For(ctx, pollTime) {
			return err
		}
		m.report("waiting: %v", err)
	}
}

// lookBack reports a write that has reached etcd while the cluster was being opened.
func (m *move) lookBack(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, quickTimeout)
	defer cancel()
	now, err := m.etcd.present(ctx)
	if err == nil {
		check := func(ctx context.Context, events []mvcc.KeyValue) error {
			return m.checkStopped(ctx, slices.DeleteFunc(events, m.isExcluded))
		}
		err = m.receive(ctx, check, func() bool { return m.through >= now }, nil)
	}
	if err != nil {
		m.problem("the cluster is open, but may lack changes after revision %d: %v", m.last, err)
	}
}

// checkStopped returns an error if events of the cut-over are anything but the ends of leases.
func (m *move) checkStopped(ctx context.Context, events []mvcc.KeyValue) error {
	for i := range events {
		e := &events[i]
		// The end of a lease is a revision of its own, so its first deletion stands for the others.
		if m.stopped == 0 || e.Mod <= m.stopped || e.Version == 0 && i > 0 && events[i-1].Mod == e.Mod {
			continue
		}
		ended := false
		if e.Version == 0 {
			before, err := m.etcd.get(ctx, e.Key, e.Mod-1)
			if err == nil && len(before.Kvs) > 0 {
				ended, err = m.hasEnded(ctx, before.Kvs[0].Lease)
			}
			if err != nil {
				return err
			}
		}
		if !ended {
			return fmt.Errorf("a writer was not stopped: it has changed %.200q in revision %d", e.Key, e.Mod)
		}
	}
	return nil
}
