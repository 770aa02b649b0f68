package redismove

// This file tells a difference from a key or a field that is expiring. The two sides never end one
// at the same instant, so for a moment only one of them has it.

import (
	"context"
	"errors"
	"time"
)

const (
	// expiryTolerance is how much later a key may expire in the target. Each time is measured over
	// the network, and import may have waited for an election.
	expiryTolerance = 30 * time.Second
	// expiryGrace is how long the source may still have a key that the target lacks. It is short,
	// because such a key may be a lock.
	expiryGrace = 2 * time.Second
	// distantTolerance is by how much two times may differ that are over a thousand years away.
	distantTolerance = 365 * 24 * time.Hour
	// clockNoise covers the rounding of times to live.
	clockNoise = 20 * time.Millisecond
)

// sameExpiry compares two times, of which the source's may be up to doubt too late. A move lets
// nothing end earlier in the target, because it may be a lock.
func (j *job) sameExpiry(theirs, ours time.Time, doubt time.Duration) bool {
	early := expiryGrace
	if j.moves {
		early = clockNoise
	}
	return !isLater(ours, theirs, expiryTolerance) && !isLater(theirs, ours, doubt+early)
}

// isLater reports whether a is after b by more than a tolerance. The times to live of a distant
// time differ as much as the clocks of the two servers do.
func isLater(a, b time.Time, tolerance time.Duration) bool {
	if b.After(time.UnixMilli(distantFieldMillis)) {
		tolerance = distantTolerance
	}
	return a.Sub(b) > tolerance
}

// checkStays returns errGone if the source lacks a key. It first waits for a key that is about to
// expire, because a client may keep renewing it.
func (p *pair) checkStays(ctx context.Context, k *key) error {
	if k.isDueWithin(expiryGrace) {
		select {
		case <-time.After(time.Until(k.expires) + clockNoise):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return p.readExpiry(ctx, k)
}

// hasEnded reports whether a key has expired in the source. A hash ends with its last field, but
// Valkey goes on listing it until it has removed the fields in the background.
func (p *pair) hasEnded(ctx context.Context, k *key) bool {
	if err := p.readExpiry(ctx, k); errors.Is(err, errGone) {
		return true
	}
	if !p.fieldsMayExpire(k) {
		return false
	}
	ended, _ := hashAt{p.from, k.name}.isIn(ctx, hashAt{}, clockNoise) // the caller has an error already
	return ended
}

func (p *pair) fieldsMayExpire(k *key) bool {
	return k.kind == "hash" && (p.volatileHashes+p.volatileKeys > 0 || k.isNewForm())
}

// endsWithin reports whether an answer to PTTL or HPTTL says that the key or field has ended, or
// will within d.
func endsWithin(ttl any, d time.Duration) bool {
	ms, isTime := ttl.(int64)
	return isTime && ms != fieldLasts && ms <= d.Milliseconds()
}

// lingering returns those keys of the target that will not expire within the tolerance. The caller
// knows that the source lacks them.
func (p *pair) lingering(ctx context.Context, stored []string) (rest []string, err error) {
	var commands []command
	for _, name := range stored {
		commands = append(commands, command{"TYPE", name}, command{"PTTL", name})
	}
	answers, err := p.to(ctx, commands...)
	if err != nil {
		return nil, err
	}
	for i, name := range stored {
		ends := endsWithin(answers[2*i+1].Value, expiryTolerance)
		if !ends && answers[2*i].Value == "hash" { // it ends with its last field
			if ends, err = (hashAt{p.to, name}).isIn(ctx, hashAt{}, expiryTolerance); err != nil {
				return nil, err
			}
		}
		if !ends {
			rest = append(rest, name)
		}
	}
	return rest, nil
}

// sameButForFields reports whether a hash differs only in fields that are expiring.
func (p *pair) sameButForFields(ctx context.Context, k *key) (bool, error) {
	head, err := p.to.all(ctx, command{"TYPE", k.stored}, command{"PTTL", k.stored})
	switch {
	case err != nil:
		return false, unlessProblem(err)
	case head[0] == "none":
	case head[0] != "hash" || p.compareExpiry(k, head[1]) != nil:
		return false, nil //nolint:nilerr // that error describes a difference, which is the answer
	}
	theirs, ours := hashAt{p.from, k.name}, hashAt{p.to, k.stored}
	if same, err := theirs.isIn(ctx, ours, expiryGrace); !same {
		return false, err
	}
	return ours.isIn(ctx, theirs, expiryTolerance)
}

func unlessProblem(err error) error {
	if isProblem(err) {
		return nil
	}
	return err
}

// hashAt is a hash on one side. The zero value is a hash without fields.
type hashAt struct {
	server
	name string
}

// isIn reports whether other has each field of h, and lacks none for longer than grace.
func (h hashAt) isIn(ctx context.Context, other hashAt, grace time.Duration) (bool, error) {
	for pages := newPager(&key{kind: "hash"}); !pages.done; {
		answer, err := h.one(ctx, pages.next(h.name)...)
		if err != nil {
			return false, unlessProblem(err)
		}
		page := pages.take(answer)
		values, otherTimes, otherErr := other.lookUp(ctx, page)
		_, times, err := h.lookUp(ctx, page) // last, so that a field that has ended there is near its end here
		if err := errors.Join(otherErr, err); err != nil {
			return false, unlessProblem(err)
		}
		for i, m := range page {
			lacks := at(values, i) == nil || otherTimes[i] == int64(fieldGone)
			switch {
			case times[i] == int64(fieldGone), lacks && endsWithin(times[i], grace):
			case lacks, at(values, i) != m[1], isLater(expiry(times[i]), expiry(otherTimes[i]), grace):
				return false, nil
			}
		}
	}
	return true, nil
}

// lookUp returns the values of the fields of a page, and an answer of HPTTL for each.
func (h hashAt) lookUp(ctx context.Context, page []member) (values any, times []any, err error) {
	if h.server == nil || len(page) == 0 {
		return nil, nil, nil
	}
	answers, err := h.server(ctx, withNames(command{"HMGET", h.name}, page), timesCommand(h.name, page))
	if err != nil {
		return nil, nil, err
	}
	unlisted := int64(fieldGone) // Redis 7.4.0 lists nothing if the key is gone
	if err := answers[1].Err; err != nil && !lacksCommand(err) {
		return nil, nil, err
	} else if err != nil {
		unlisted = fieldLasts
	}
	for times = list(answers[1].Value); len(times) < len(page); {
		times = append(times, unlisted)
	}
	return answers[0].Value, times, answers[0].Err
}
