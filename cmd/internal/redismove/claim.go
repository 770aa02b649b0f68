package redismove

// This file keeps a move from harming other data. A move deletes what the source lacks, so it takes
// only a target that is empty, or that has the marker of an unfinished move from the same source.

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

const (
	// markerName is the key by which a target shows that it holds an unfinished move, and whose.
	markerName = "raftcask:move"
	// markerLife is how long the marker outlasts a command that was killed.
	markerLife = 24 * time.Hour
)

// markerShared ends the marker of a move with --exclude: the target may have keys that are not its
// own.
const markerShared = " shared"

// origin names the source in the marker, if the user has given its address.
func (s *session) origin(addr string) string {
	name := cmp.Or(s.source.nodes[0].first["raft_cluster_id"], addr)
	if s.source.named {
		name += fmt.Sprint("/", s.source.options.DB)
	}
	return name + " "
}

// hasLeft reports whether a move from this source has left a marker. After a failover, the user may
// name another server of the same Sentinels.
func (s *session) hasLeft(marker string) bool {
	addrs := append([]string{s.seeds[0]}, s.redis.members...)
	return slices.ContainsFunc(addrs, func(addr string) bool { return strings.HasPrefix(marker, s.origin(addr)) })
}

// claim marks the target, unless it has data that no move from this source has left there. It
// reports whether the target is empty.
func (s *session) claim(ctx context.Context) (empty bool, err error) {
	if err := s.pause(ctx, 0); err != nil { // a refusal must not wait until the application is stopped
		return false, err
	}
	if err := s.checkTarget(ctx); err != nil {
		return false, err
	}
	name := s.target.Prefix + markerName
	old, err := s.home.to.one(ctx, "GET", name)
	if err != nil {
		return false, err
	}
	other, err := s.findData(ctx)
	if err != nil {
		return false, err
	}
	if other != "" && !s.Replace && !s.hasLeft(text(old)) {
		return false, fmt.Errorf("the target has other data, such as %s; nothing was written. With --replace, the move deletes all that the source lacks", other)
	}
	if err := s.checkLoss(ctx); err != nil {
		return false, err
	}
	marker := s.origin(s.seeds[0]) + rand.Text()
	if s.target.Exclude.Any() {
		marker += markerShared
	}
	if err := s.home.applyAll(ctx, command{"SET", name, marker, "PX", markerLife.Milliseconds()}); err != nil {
		return false, err
	}
	p, err := s.pairAt(s.source.owner(name), s.source.options.DB)
	if err != nil {
		return false, err
	}
	if seen, _ := p.from.one(ctx, "GET", name); seen == marker { // after a failure, the next read fails too
		return false, cmp.Or(s.release(ctx), errors.New("the source and the target are the same"))
	}
	s.marker = marker
	return other == "", s.checkExcluded(ctx, s.hasLeft(text(old)) && !strings.HasSuffix(text(old), markerShared))
}

// checkExcluded looks for keys of the target that --exclude matches. If they are copies that an
// earlier move has left, it deletes them, because nothing would keep them up to date.
func (s *session) checkExcluded(ctx context.Context, areCopies bool) error {
	if !s.target.Exclude.Any() {
		return nil
	}
	return s.targetPages(ctx, func(page []place) error {
		page = slices.DeleteFunc(page, func(at place) bool { return !s.isExcluded(at) })
		if len(page) == 0 {
			return nil
		}
		if !areCopies {
			s.shown.Say("warning: the target has keys that --exclude matches, such as %.100q; they are left as they are", s.target.Prefix+page[0].name)
			return errEnough
		}
		p, err := s.pairAt(s.source.nodes[0], page[0].db)
		if err != nil {
			return err
		}
		return s.drop(ctx, p, dropIfGone, namesOf(page))
	})
}

// checkUnmarked refuses a source that is the target of a move: it may lack any key. That includes
// the target of this move, if the address of the source has come to lead there.
func (s *session) checkUnmarked(ctx context.Context) error {
	for _, name := range []string{markerName, s.target.Prefix + markerName} {
		p, err := s.pairAt(s.source.owner(name), s.source.options.DB)
		if err != nil {
			return err
		}
		switch seen, err := p.from.one(ctx, "GET", name); {
		case unlessProblem(err) != nil:
			return err
		case seen == nil:
		case seen == s.marker:
			return fatalf("%s now leads to the target, so the last changes of the source may be missing; run the command again with the source's own address", s.seeds[0])
		default:
			return fatalf("the source is the target of a move that has not ended, so it may lack keys; finish that move, or delete the key %s there", name)
		}
	}
	return nil
}

// checkLoss refuses to go on with an earlier move if the source has lost most keys since.
func (s *session) checkLoss(ctx context.Context) error {
	databases, err := s.targetDatabases(ctx)
	var ours int64
	for _, db := range databases {
		ours += db.lasting
	}
	if err != nil || s.Replace || s.target.Prefix != "" || !lostMost(ours, s.keys) {
		return err
	}
	if s.target.Exclude.Any() { // the move leaves those keys alone
		var included int64
		err := s.targetPages(ctx, func(page []place) error {
			included += int64(len(slices.DeleteFunc(page, s.isExcluded)))
			return nil
		})
		ours = min(ours, included)
		if err != nil || !lostMost(ours, s.keys) {
			return err
		}
	}
	return lossError(ours, s.keys)
}

func lostMost(before, now int64) bool { return 2*now < before }

func lossError(before, now int64) error {
	return fatalf("the source has come back with %d of its %d keys. The target may have the last copy of the others, "+
		"so it is left as it is; --replace would delete them", now, before)
}

// checkTarget refuses a target that the move could not fill, or not watch.
func (s *session) checkTarget(ctx context.Context) error {
	info, err := s.home.to.one(ctx, "INFO")
	now := parseState(text(info))
	switch {
	case err != nil:
		return err
	case now.isShard():
		return errors.New("the target is a Redis Cluster, and must be a single server")
	case now.isReplica():
		return errors.New("the target is a replica; name its master")
	}
	s.job.warnOfClusterMode(now)
	if !s.Follow {
		return nil
	}
	c, err := s.trackTarget(ctx)
	if err == nil {
		c.close()
	}
	return err
}

// findData names a key or a library of the target that the move would replace or delete.
func (s *session) findData(ctx context.Context) (found string, _ error) {
	err := s.targetPages(ctx, func(page []place) error {
		page = slices.DeleteFunc(page, s.isExcluded)
		if len(page) == 0 {
			return nil
		}
		found = fmt.Sprintf("the key %.100q in database %d", s.target.Prefix+page[0].name, s.target.databaseFor(page[0].db))
		return errEnough
	})
	if err != nil || found != "" || !s.whole() {
		return found, err
	}
	codes, err := s.home.to.libraries(ctx)
	for name := range codes {
		return fmt.Sprintf("the library %q", name), nil
	}
	return "", err
}

// whole reports whether all of the target belongs to the move.
func (s *session) whole() bool { return !s.source.named && s.target.Prefix == "" }

// renewMarker ends the move if another one has taken the target, which may be in use by now.
func (s *session) renewMarker(ctx context.Context) error {
	answers, err := s.home.apart(ctx, command{"GETEX", s.target.Prefix + markerName, "PX", markerLife.Milliseconds()})
	switch {
	case err != nil:
		return err
	case answers[0].Err == nil && answers[0].Value != s.marker:
		return fatalf("the target has lost the key %s of this move: it was emptied, or another move has taken it", s.target.Prefix+markerName)
	}
	return answers[0].Err
}

// release deletes the marker. From then on, a move refuses the target unless it is told to replace
// it.
func (s *session) release(ctx context.Context) error {
	return s.home.applyAll(ctx, command{"DEL", s.target.Prefix + markerName})
}
