package redismove

// This file looks, about once a second, for what neither side of a move reports as a change.

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"
)

// changedStreams returns the streams that have changed without a report.
func (s *session) changedStreams(ctx context.Context) (changed []place, err error) {
	used := s.usage.groups
	if used != "" && used == s.streams.used {
		return nil, nil
	}
	work := tasks{}
	work.add(compareKey, s.streams.all()...)
	found := make(chan []place, len(work))
	err = s.inBatches(ctx, work, func(ctx context.Context, p *pair, _ task, places []place) error {
		some, err := s.streams.look(ctx, p, places)
		found <- some
		return err
	})
	for close(found); len(found) > 0; {
		changed = append(changed, <-found...)
	}
	s.streams.used = used
	return changed, err
}

// check returns an error if the session cannot go on.
func (s *session) check(ctx context.Context) error {
	s.checked = time.Now()
	now, err := s.readUsage(ctx)
	if err != nil {
		return err
	}
	if now.swaps != s.usage.swaps {
		return errors.New("the source has run SWAPDB")
	}
	s.usage = now
	if err := s.checkSource(ctx); err != nil {
		return err
	}
	if err := s.recheckTarget(ctx); err != nil {
		return err
	}
	return s.renewMarker(ctx)
}

// readUsage looks at the commands that the source has run, and names those that the target lacks.
func (s *session) readUsage(ctx context.Context) (u usage, err error) {
	var all []state
	for _, n := range s.source.nodes {
		stats, err := redisServer(n.control).commandStats(ctx)
		if err != nil {
			return u, err
		}
		u.add(stats)
		all = append(all, stats)
	}
	return u, s.absent.look(ctx, s.home, all)
}

// checkSource returns an error after a restart, a failover, or a move of slots.
func (s *session) checkSource(ctx context.Context) error {
	var runs []string
	var keys int64
	var now state
	s.expired = 0
	for _, n := range s.source.nodes {
		var err error
		now, err = n.recheck(ctx, n.control)
		if err == nil {
			err = n.checkLayout(ctx, n.control)
		}
		if err != nil {
			return n.wrap(err)
		}
		runs = append(runs, cmp.Or(now["raft_cluster_id"], now["run_id"]))
		s.expired += now.number("expired_keys") + now.number("expired_subkeys") + now.number("expired_fields") + now.number("evicted_keys")
	}
	if err := s.readDatabases(ctx); err != nil {
		return err
	}
	for _, n := range s.source.nodes {
		for _, db := range n.databases {
			keys += db.keys
		}
	}
	slices.Sort(runs)
	servers := strings.Join(runs, ",")
	if servers != s.runs && !now.succeeds(s.last) && lostMost(s.keys, keys) {
		return lossError(s.keys, keys)
	}
	s.runs, s.keys, s.last = servers, keys, now
	if !s.exports() {
		s.redis.note(s.source.options.Addr, now)
	}
	return nil
}

// recheckTarget returns an error if the target of an export may have lost keys without a report.
func (s *session) recheckTarget(ctx context.Context) error {
	before := s.redis.last
	if !s.exports() || before == nil {
		return nil
	}
	info, err := s.home.to.one(ctx, "INFO")
	if err != nil {
		return err
	}
	now := parseState(text(info))
	if err := now.checkSince(before); err != nil {
		return failureAt(s.master.options.Addr, err)
	}
	if s.untracked && now["evicted_keys"] != before["evicted_keys"] {
		return errTargetWriter
	}
	s.redis.note(s.master.options.Addr, now)
	return nil
}
