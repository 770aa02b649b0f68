package redismove

// This file brings keys of the target up to date. A round takes each key once, and ends before the
// next one begins. A large key would hold it up, so the round hands it on (large.go). Only one of
// the two writes a key at any time.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/raftcask/raftcask/cmd/internal/cli"
)

// maxFailing is the number of keys that cannot be copied at which a move gives up.
const maxFailing = 1000

// longKeyBytes is near the limit of a cluster, which refuses even to look for a longer key.
const longKeyBytes = 65_000

// task is what a round does with a key. Each one includes those before it.
type task int

const (
	dropIfGone task = iota + 1 // delete it if the source lacks it
	compareKey                 // copy it if it differs
	copyKey
)

type tasks map[place]task

func (t tasks) add(what task, places ...place) {
	for _, at := range places {
		t[at] = max(t[at], what)
	}
}

func namesOf(places []place) []string {
	names := make([]string, len(places))
	for i, at := range places {
		names[i] = at.name
	}
	return names
}

func (s *session) round(ctx context.Context, work tasks) error {
	maps.DeleteFunc(work, func(at place, what task) bool { return s.large.has(at, what > dropIfGone) })
	if err := s.inBatches(ctx, work, func(batchCtx context.Context, p *pair, what task, places []place) error {
		large, err := s.update(batchCtx, p, what, places)
		for _, at := range large {
			s.large.add(ctx, *p, at)
		}
		return err
	}); err != nil {
		return err
	}
	return cmp.Or(s.large.failure(), s.failures.report(s.shown, s.wasReady))
}

// inBatches passes the keys of one server and database that have the same task to several workers.
func (s *session) inBatches(ctx context.Context, work tasks, do func(context.Context, *pair, task, []place) error) error {
	type kind struct {
		route
		task
	}
	kinds := map[kind][]place{}
	for at, what := range work {
		k := kind{route{s.source.owner(at.name), at.db}, what}
		kinds[k] = append(kinds[k], at)
	}
	workers, ctx := errgroup.WithContext(ctx)
	workers.SetLimit(s.target.Workers)
	for k, all := range kinds {
		for places := range slices.Chunk(all, scanCount) {
			p, err := s.pairAt(k.node, k.db)
			if err != nil {
				return errors.Join(err, workers.Wait())
			}
			workers.Go(func() error { return do(ctx, p, k.task, places) })
		}
	}
	return workers.Wait()
}

// update does a task for some keys, and returns those that are too large for it.
func (s *session) update(ctx context.Context, p *pair, what task, places []place) (large []place, err error) {
	names := namesOf(places)
	switch {
	case p.keys == 0: // the server may not even have the database
		return nil, s.drop(ctx, p, what, names)
	case what == dropIfGone:
		gone, err := p.from.having(ctx, "", names, false)
		if err != nil {
			return nil, err
		}
		return nil, s.drop(ctx, p, what, gone)
	}
	var gone []string
	failed := map[string]error{}
	p.outcome = func(k *key, err error) {
		if errors.Is(err, errGone) {
			gone = append(gone, k.name)
		} else {
			failed[k.name] = cmp.Or(failed[k.name], err)
		}
	}
	keys, err := p.describe(ctx, names)
	if err == nil {
		keys, large, err = s.sortOut(ctx, p, keys)
	}
	for len(keys) > 0 && err == nil {
		n := fitting(keys)
		err, keys = s.updateSmall(ctx, p, what, keys[:n]), keys[n:]
	}
	for _, at := range places {
		if !slices.Contains(large, at) {
			s.failures.note(at, failed[at.name])
		}
	}
	if err != nil {
		return nil, err
	}
	return large, s.drop(ctx, p, what, gone)
}

// sortOut separates small and large keys, and remembers the streams among them.
func (s *session) sortOut(ctx context.Context, p *pair, keys []*key) (small []*key, large []place, err error) {
	var streams []place
	for _, k := range keys {
		at := place{p.number, k.name}
		if k.kind == "stream" && !s.source.nodes[0].first.isRaftcask() { // which reports all changes
			streams = append(streams, at)
		}
		if k.bytes > largeBytes {
			large = append(large, at)
		} else {
			small = append(small, k)
		}
	}
	_, err = s.streams.look(ctx, p, streams)
	return small, large, err
}

func (s *session) updateSmall(ctx context.Context, p *pair, what task, keys []*key) (err error) {
	if what == compareKey {
		var differing []*key
		err = p.compareWith(ctx, &verifier{strict: true}, keys, func(k *key, _ error) { differing = append(differing, k) })
		for _, k := range differing {
			// A key that expires may have done so in the target, and the source reports no groups.
			if s.compared && k.expires.IsZero() && k.kind != "stream" && p.volatileHashes+p.volatileKeys == 0 {
				s.undone.add(k.name)
			}
		}
		if keys = differing; err == nil {
			err = p.lookBeforeReplacing(ctx, keys)
		}
	}
	if err == nil {
		err = importBatch(ctx, p, keys)
	}
	if err != nil {
		return err
	}
	if !s.cutting && !s.untracked { // the target reports these keys, and a later round compares them
		return nil
	}
	return p.compareWith(ctx, new(verifier), keys, func(k *key, err error) {
		if !errors.Is(err, errGone) {
			p.outcome(k, errStillDiffers)
		}
	})
}

const errStillDiffers = problem("it differs although it was just copied; \"raftcask verify\" tells how")

// compareWith passes each key that is not equal to found.
func (p pair) compareWith(ctx context.Context, v *verifier, keys []*key, found func(*key, error)) error {
	p.outcome = found
	return v.compareBatch(ctx, &p, keys)
}

// drop deletes keys in the target. Most of them are not there, because a report names no database.
func (s *session) drop(ctx context.Context, p *pair, what task, names []string) error {
	for _, name := range names {
		s.streams.forget(place{p.number, name})
		s.failures.note(place{p.number, name}, nil)
	}
	names, err := p.to.having(ctx, s.target.Prefix, names, true)
	if err != nil || len(names) == 0 {
		return err
	}
	del := command{"DEL"}
	for _, name := range names {
		del = append(del, s.target.Prefix+name)
		_, isDraft := stemOfDraft(name) // the move itself has written it
		if what == compareKey && s.compared && !isDraft {
			s.undone.add(name)
		}
	}
	return p.applyAll(ctx, del)
}

// having returns the keys that a side has, or those that it lacks.
func (s server) having(ctx context.Context, prefix string, names []string, has bool) (found []string, err error) {
	var commands []command
	for _, name := range names {
		commands = append(commands, command{"EXISTS", prefix + name})
	}
	answers, err := s(ctx, commands...)
	for i, a := range answers {
		if a.Err != nil && len(prefix+names[i]) <= longKeyBytes {
			return nil, a.Err
		}
		if number(a.Value) > 0 == has {
			found = append(found, names[i])
		}
	}
	return found, err
}

// failures has the keys whose last copy has failed. A key that changes while it is read may fail in
// any way, so a failure counts only if it comes again.
type failures struct {
	mu     sync.Mutex
	failed map[place]*failedCopy
	again  tasks // for the next round
}

type failedCopy struct {
	err   error
	tries int
	said  bool
}

// maxTries is how often a key is copied before it counts as failing.
const maxTries = 3

// note records the outcome of a copy.
func (b *failures) note(at place, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if err == nil {
		delete(b.failed, at)
		return
	}
	f := cmp.Or(b.failed[at], &failedCopy{})
	f.err = err
	f.tries++
	b.failed[at] = f
	if f.tries < maxTries {
		b.again.add(copyKey, at)
	}
}

func (b *failures) repeat(at place) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.again.add(copyKey, at)
}

// repeatAll gives each key that has failed all of its tries again.
func (b *failures) repeatAll() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for at, f := range b.failed {
		f.tries, b.again[at] = 0, copyKey
	}
}

func (b *failures) takeInto(work tasks) {
	b.mu.Lock()
	defer b.mu.Unlock()
	maps.Copy(work, b.again)
	b.again = tasks{}
}

// counts returns how many keys have failed and not yet had their tries and their warning, and how
// many still fail after report has named them.
func (b *failures) counts() (undecided, warned int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, f := range b.failed {
		if f.said {
			warned++
		} else if !errors.Is(f.err, errChanged) {
			undecided++
		}
	}
	return undecided, warned
}

// lasting returns the keys that have had all their tries.
func (b *failures) lasting() map[place]error {
	b.mu.Lock()
	defer b.mu.Unlock()
	keys := map[place]error{}
	for at, f := range b.failed {
		if f.tries >= maxTries {
			keys[at] = f.err
		}
	}
	return keys
}

// report warns once of each key that cannot be copied, so that the user learns of it before the
// application is stopped. Too many end the move. If it has been ready, they end only the session:
// then something has changed, such as the user's rights, and may be changed back.
func (b *failures) report(shown *cli.Progress, wasReady bool) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	failing := maps.Clone(b.failed)
	maps.DeleteFunc(failing, func(_ place, f *failedCopy) bool { return f.tries < maxTries || errors.Is(f.err, errChanged) })
	for at, f := range failing {
		switch {
		case len(failing) > maxFailing && wasReady:
			return fmt.Errorf("more than %d keys cannot be copied: %w", maxFailing, f.err)
		case len(failing) > maxFailing:
			return fatalf("more than %d keys cannot be copied, such as %.200q in database %d: %w; --exclude leaves keys out", maxFailing, at.name, at.db, f.err)
		case !f.said:
			shown.Say("warning: database %d, key %.200q: %v", at.db, at.name, f.err)
			f.said = true
		}
	}
	return nil
}
