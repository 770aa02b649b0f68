package redismove

// This file ends a move. It copies and compares the last changes, and makes sure that no further
// one comes. All other keys were compared before, and neither side has reported them since.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/raftcask/raftcask/internal/sys/wait"
)

const (
	// quietTime is how long a cut-over looks out for a writer at least.
	quietTime = time.Second
	// maxLastRounds limits the rounds of a cut-over. Only a writer can make it need so many.
	maxLastRounds = 3 * maxTries
)

var (
	errWriter       = errors.New("somebody still writes to the source")
	errTargetWriter = errors.New("somebody writes to the target, or it evicts keys")
)

func (s *session) cutOver(ctx context.Context) (err error) {
	began := time.Now()
	s.show(func() string { return "cutting over" })
	defer func() {
		if err != nil || s.problems.Load() > 0 {
			s.unpause(ctx)
		}
	}()
	if err := s.pause(ctx, s.Pause); err != nil {
		return err
	}
	if err := s.check(ctx); err != nil {
		return err
	}
	expired, watched := s.expired, time.Now()
	if err := s.copyRest(ctx); err != nil {
		return err
	}
	if s.Pause == 0 && !wait.For(ctx, quietTime-time.Since(watched)) {
		return ctx.Err()
	}
	if err := s.checkQuiet(ctx, expired); err != nil {
		return err
	}
	if err := s.checkUntouched(ctx); err != nil {
		return err
	}
	if err := s.conclude(ctx); err != nil {
		return err
	}
	if err := s.awaitReplicas(ctx); err != nil {
		return err
	}
	if err := s.redis.confirm(ctx, s.master); err != nil {
		return err
	}
	if s.Pause > 0 && time.Since(began) >= s.Pause {
		return errors.New("the pause of the source has ended before the cut-over")
	}
	if err := s.release(ctx); err != nil || s.problems.Load() > 0 { // the user may take it as it is
		return err
	}
	s.shown.Say("the target is equal to the source; the cut-over took %.2f s", time.Since(began).Seconds())
	return nil
}

// pause makes the source hold all writes, if the user has asked for that.
func (s *session) pause(ctx context.Context, d time.Duration) error {
	for i := 0; i < len(s.source.nodes) && s.Pause > 0; i++ {
		n := s.source.nodes[i]
		if n.first.isRaftcask() {
			return errors.New("--pause-source: a node of raftcask holds only the writes of its own clients")
		}
		if err := s.checkPausable(ctx, n); err != nil {
			return fmt.Errorf("--pause-source: %w", err)
		}
		if _, err := redisServer(n.control).one(ctx, "CLIENT", "PAUSE", d.Milliseconds(), "WRITE"); err != nil {
			return fmt.Errorf("--pause-source: %w", err)
		}
	}
	return nil
}

// checkPausable refuses a server that has Sentinels. A pause holds their PUBLISH, and the PINGs
// behind it, so they take the server for lost.
func (s *session) checkPausable(ctx context.Context, n *node) error {
	now, err := readState(ctx, n.control)
	if err != nil {
		return err
	}
	watched, err := isWatched(ctx, n.options, now)
	if watched || s.redis.sentinels != nil {
		return errors.New("the Sentinels would take a paused master for lost, and promote a replica that accepts writes; leave the option out, or stop the Sentinels first")
	}
	if s.redis.flags.noSentinels {
		return unlessProblem(err)
	}
	return err
}

// awaitReplicas waits until the replicas of an export's target have all that it has. Otherwise the
// Sentinels could promote one that lacks a part.
func (s *session) awaitReplicas(ctx context.Context) error {
	if !s.exports() || s.redis.sentinels == nil {
		return nil
	}
	replicas := int64(len(s.redis.last.followers()))
	// WAIT covers all that precedes the last write of its own connection.
	write := command{"PEXPIRE", markerName, markerLife.Milliseconds()}
	answers, err := s.home.to(ctx, write, command{"WAIT", replicas, verdictTimeout.Milliseconds()})
	switch {
	case err != nil:
		return err
	case answers[1].Err != nil:
		s.shown.Say("warning: the replicas of the target may lag: %v", answers[1].Err)
	case number(answers[1].Value) < replicas:
		return errors.New("a replica of the target does not catch up")
	}
	return nil
}

func (s *session) unpause(ctx context.Context) {
	for i := 0; i < len(s.source.nodes) && s.Pause > 0; i++ {
		n := s.source.nodes[i]
		if err := n.control.ClientUnpause(context.WithoutCancel(ctx)).Err(); err != nil {
			s.shown.Say("warning: %v; it holds its writes until CLIENT UNPAUSE, or for %v", n.wrap(err), s.Pause)
		}
	}
}

// copyRest copies and compares all that has changed until now.
func (s *session) copyRest(ctx context.Context) error {
	work := tasks{}
	s.failures.repeatAll()
	if err := s.collect(ctx, work, true); err != nil {
		return err
	}
	maps.DeleteFunc(work, func(at place, _ task) bool { return s.large.has(at, true) })
	close(s.large.hurry)
	streams, err := s.changedStreams(ctx)
	work.add(copyKey, streams...)
	for rounds := 0; err == nil && (rounds == 0 || len(work) > 0); rounds++ {
		if rounds == maxLastRounds {
			return errWriter
		}
		if err := s.round(ctx, work); err != nil {
			return err
		}
		s.large.running.Wait()
		work = tasks{}
		s.failures.takeInto(work)
		err = cmp.Or(s.large.failure(), s.readDatabases(ctx))
	}
	if err != nil {
		return err
	}
	return s.copyLibraries(ctx)
}

// checkQuiet accepts only the changes that both sides make by themselves: keys and fields that
// expire. expired is the source's count of those from the start of the cut-over.
func (s *session) checkQuiet(ctx context.Context, expired int64) error {
	names, err := s.changedNames(ctx, true)
	if err == nil {
		err = s.check(ctx)
	}
	if err != nil {
		return err
	}
	sorted := slices.Sorted(maps.Keys(names))
	if err := s.checkExpired(ctx, sorted, false); err != nil {
		return err
	}
	// Other databases may stay in use. Of the nodes of raftcask, only the leader counts what
	// expires.
	if int64(len(names)) > s.expired-expired && !s.source.named && !s.source.nodes[0].first.isRaftcask() {
		return fmt.Errorf("%w: more keys have changed than have expired, such as %.100q", errWriter, sorted[:min(len(sorted), 3)])
	}
	streams, err := s.changedStreams(ctx)
	if err == nil && len(streams) > 0 {
		return fmt.Errorf("%w: the stream %.100q has a consumer, or has changed", errWriter, streams[0].name)
	}
	return err
}

// checkUntouched compares the keys that have changed in the target since the cut-over began.
func (s *session) checkUntouched(ctx context.Context) error {
	if s.untracked {
		return nil
	}
	names, err := s.ours.take(ctx, true)
	if err != nil || len(names) == 0 || len(s.failures.lasting()) > 0 { // conclude names those
		return err
	}
	return s.checkExpired(ctx, slices.Collect(maps.Keys(names)), true)
}

// checkExpired returns an error if keys that have changed are not equal, or cannot have expired.
// inTarget means that the target has reported them, so most of them were just copied.
func (s *session) checkExpired(ctx context.Context, names []string, inTarget bool) error {
	blamed := errWriter
	if inTarget {
		blamed = errTargetWriter
	}
	numbers, err := s.usedDatabases(ctx)
	if err != nil {
		return err
	}
	work := tasks{}
	for _, db := range numbers {
		for _, name := range names {
			s.streams.forget(place{db, name})
			work.add(compareKey, place{db, name})
		}
	}
	return s.inBatches(ctx, work, func(ctx context.Context, p *pair, _ task, places []place) error {
		written, err := p.written(ctx, places, len(numbers) == 1 && !s.source.named && !inTarget, inTarget)
		if err == nil && len(written) > 0 {
			return fmt.Errorf("%w: the key %.100q has changed during the cut-over", blamed, written[0])
		}
		return err
	})
}

// written returns those of some keys whose change is no expiry. sure means that the keys have
// changed in this database, and not in another one. quick compares only the type, the length and
// the expiry of a large key, because a second reading of all of it would double the pause.
func (p *pair) written(ctx context.Context, places []place, sure, quick bool) (written []string, err error) {
	var gone []string
	names := namesOf(places)
	p.outcome = func(k *key, err error) {
		if errors.Is(err, errGone) {
			gone = append(gone, k.stored)
		} else {
			written = append(written, k.name)
		}
	}
	var keys []*key
	if p.keys == 0 {
		for _, name := range names {
			gone = append(gone, p.target.Prefix+name)
		}
	} else if keys, err = p.describe(ctx, names); err != nil {
		return nil, err
	}
	var whole, heads []*key
	for _, k := range keys {
		switch {
		case sure && k.kind != "hash":
			return []string{k.name}, nil
		case quick && k.bytes > largeBytes:
			heads = append(heads, k)
		default:
			whole = append(whole, k)
		}
	}
	if _, err := new(verifier).compareHeads(ctx, p, heads); err != nil {
		return nil, err
	}
	if err := new(verifier).compareBatch(ctx, p, whole); err != nil {
		return nil, err
	}
	lingering, err := p.lingering(ctx, gone)
	return append(written, lingering...), err
}

// conclude counts and names what the target lacks. If it seems to lack nothing, conclude compares
// the numbers of keys, which depend on no report of a change.
func (s *session) conclude(ctx context.Context) error {
	if err := s.job.eachLibrary(ctx, new(verifier).compareLibrary); err != nil {
		return err
	}
	s.problems.Store(s.job.problems.Load())
	for at, err := range s.failures.lasting() {
		s.problems.Add(1)
		s.shown.Say("database %d, key %.1000q: %v", at.db, at.name, err)
	}
	if s.problems.Load() > 0 || s.target.Prefix != "" || s.target.Exclude.Any() {
		return nil
	}
	ours, err := s.targetDatabases(ctx)
	if err != nil {
		return err
	}
	more, unsure := map[int]int64{}, map[int]int64{} // a hash ends with its last field
	count := func(databases []*database, sign int64) {
		for _, db := range databases {
			more[db.number] += sign * db.lasting
			unsure[db.number] += db.volatileHashes + db.volatileKeys
		}
	}
	count(ours, -1)
	for _, n := range s.source.nodes {
		count(n.databases, 1)
	}
	for db, n := range more {
		if max(n, -n) > unsure[db] {
			return fmt.Errorf("in database %d, the source has %+d keys without a time to live, compared with the target", db, n)
		}
	}
	return nil
}

// copyLibraries gives the target the libraries of the source, and no others if it is all ours.
func (s *session) copyLibraries(ctx context.Context) error {
	ours, err := s.home.to.libraries(ctx)
	if unlessProblem(err) != nil {
		return err
	}
	s.job.problems.Store(0)
	err = s.job.eachLibrary(ctx, func(ctx context.Context, to server, name, code string) error {
		old := ours[name]
		delete(ours, name)
		if old != code {
			replace := s.Replace || s.whole() || s.libraries[name]
			if err := s.job.importLibrary(ctx, to, name, code, replace); err != nil {
				return err
			}
		}
		s.libraries[name] = true
		return nil
	})
	if err != nil {
		return err
	}
	problems := s.job.problems.Swap(0) // conclude finds them again
	if problems > 0 || !s.whole() {
		return nil
	}
	for name := range ours {
		if _, err := s.home.to.one(ctx, "FUNCTION", "DELETE", name); err != nil {
			return fmt.Errorf("delete the library %q: %w", name, err)
		}
	}
	return nil
}
