package redismove

// This file follows the large keys that change. Each has a goroutine, which patches the key in
// passes. A whole pass reads all of the key, so the next one must wait. Meanwhile, short passes keep
// the ends of a queue up to date. A key leaves only after a whole pass that no change has followed.

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/raftcask/raftcask/client"
)

const (
	// largeBytes is the size from which a key is patched, and not replaced at each change.
	largeBytes = 128 << 10
	// maxUnvisited is how many large keys may wait for their first pass before a sweep waits too.
	maxUnvisited = 256
	// passPause is the least time between two passes of a key.
	passPause = 100 * time.Millisecond
	// After a whole pass, the next one waits restFactor times as long, but at most maxRest.
	restFactor, maxRest = 5, 30 * time.Second
)

// errOutdated ends a pass early.
var errOutdated = errors.New("the key has changed again")

// patchLarge is one pass. It returns the key's type, or "" if the rounds must take the key back.
func (s *session) patchLarge(ctx context.Context, p *pair, at place, onlyEnds bool) (kind string, err error) {
	p.outcome = func(*key, error) {} // the next round looks at the key again
	keys, err := p.describe(ctx, []string{at.name})
	if len(keys) == 1 && keys[0].bytes > largeBytes && err == nil {
		kind, err = keys[0].kind, repeated(ctx, func() error { return p.patch(ctx, keys[0], onlyEnds) })
	}
	switch {
	case errors.Is(err, errOutdated):
	case errors.Is(err, errGone), err == nil && kind == "":
		s.failures.repeat(at)
		return "", nil
	case unlessProblem(err) != nil:
		return "", err
	case !onlyEnds:
		s.failures.note(at, err)
	}
	return kind, nil
}

// largeKeys has the large keys that have changed lately.
type largeKeys struct {
	patch   func(_ context.Context, _ *pair, _ place, onlyEnds bool) (kind string, err error)
	slots   chan struct{} // a semaphore, with an element for each key that is being patched
	hurry   chan struct{} // closed at the cut-over: no key rests any more
	running sync.WaitGroup

	mu struct {
		sync.Mutex
		keys map[place]*largeKey
		err  error // ends the session
	}
}

// largeKey is guarded by the lock of its largeKeys.
type largeKey struct {
	changed time.Time // the first change that no pass has begun with; zero if there is none
	copying time.Time // the same for the pass that runs
	visited bool
	kind    string    // in the last pass
	owed    bool      // the last pass was a short one
	due     time.Time // of the next whole pass
}

func newLargeKeys(workers int, patch func(context.Context, *pair, place, bool) (string, error)) *largeKeys {
	l := &largeKeys{patch: patch, slots: make(chan struct{}, workers), hurry: make(chan struct{})}
	l.mu.keys = map[place]*largeKey{}
	return l
}

// has reports whether a key is here. If so, and if it has changed, the key gets another pass.
func (l *largeKeys) has(at place, changed bool) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	k := l.mu.keys[at]
	if k != nil && changed && k.changed.IsZero() {
		k.changed = time.Now()
	}
	return k != nil
}

// add takes a key that is not here.
func (l *largeKeys) add(ctx context.Context, p pair, at place) {
	k, from := &largeKey{changed: time.Now()}, p.from
	p.from = func(ctx context.Context, commands ...command) ([]client.Result, error) {
		if l.outdated(k) {
			return nil, errOutdated
		}
		return from(ctx, commands...)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.keys[at] = k
	l.running.Go(func() {
		for l.next(ctx, &p, at, k) {
			select {
			case <-ctx.Done():
				return
			case <-l.hurry:
			case <-time.After(passPause):
			}
		}
	})
}

func (l *largeKeys) hurried() bool {
	select {
	case <-l.hurry:
		return true
	default:
		return false
	}
}

// outdated reports whether the cut-over waits for a pass that will have to be repeated.
func (l *largeKeys) outdated(k *largeKey) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.hurried() && !k.changed.IsZero()
}

// next gives a key the pass that it needs now, if any. It reports whether the key stays.
func (l *largeKeys) next(ctx context.Context, p *pair, at place, k *largeKey) bool {
	l.mu.Lock()
	changed, rested := !k.changed.IsZero(), l.hurried() || time.Now().After(k.due)
	whole, short := rested && (changed || k.owed), changed && (k.kind == "list" || k.kind == "stream")
	leaves := (rested && !whole) || l.mu.err != nil
	if leaves {
		delete(l.mu.keys, at)
	}
	l.mu.Unlock()
	if !leaves && (whole || short) {
		l.pass(ctx, p, at, k, !whole)
	}
	return !leaves
}

func (l *largeKeys) pass(ctx context.Context, p *pair, at place, k *largeKey, onlyEnds bool) {
	l.slots <- struct{}{} // the other passes end with ctx
	l.mu.Lock()
	k.copying, k.changed = k.changed, time.Time{}
	l.mu.Unlock()
	began := time.Now()
	kind, err := l.patch(ctx, p, at, onlyEnds)
	<-l.slots
	l.mu.Lock()
	defer l.mu.Unlock()
	k.copying, k.visited, k.kind, k.owed, l.mu.err = time.Time{}, true, kind, onlyEnds, cmp.Or(l.mu.err, err)
	if kind == "" {
		k.due, k.owed = time.Time{}, false
	} else if !onlyEnds {
		k.due = time.Now().Add(min(restFactor*time.Since(began), maxRest))
	}
}

func (l *largeKeys) failure() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mu.err
}

// unvisited counts the keys that have come before some time, and whose first pass has not ended.
func (l *largeKeys) unvisited(before time.Time) (n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, k := range l.mu.keys {
		if !k.visited && !cmp.Or(k.copying, k.changed).After(before) {
			n++
		}
	}
	return n
}

// behind counts the keys with changes that the target lacks, and returns the age of the oldest.
func (l *largeKeys) behind() (keys int, lag time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, k := range l.mu.keys {
		if since := cmp.Or(k.copying, k.changed); !since.IsZero() {
			keys, lag = keys+1, max(lag, time.Since(since))
		}
	}
	return keys, lag
}
