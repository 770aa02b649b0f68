package redismove

// This file reads expiry times from the source, and writes them to the target. A time moves as a
// time to live, so that no clocks need to agree. But it then arrives a little late, and a server
// refuses a time beyond its latest one. So a distant time moves as a Unix time.

import (
	"context"
	"math"
	"slices"
	"time"
)

// A time to live is distant from half of the latest time that a server accepts.
const (
	distantKeyMillis   = 1 << 62
	distantFieldMillis = 1 << 45 // about 1,100 years
)

// keyGone is the answer of PTTL for a key that does not exist.
const keyGone = -2

const errNoTTL = problem("the answer to PTTL is no number")

// expiry converts an answer to PTTL to a time on this machine. The zero time is never.
func expiry(ttl any) time.Time {
	ms, now := number(ttl), time.Now()
	switch {
	case ms < 0:
		return time.Time{}
	case ms < time.Duration(math.MaxInt64).Milliseconds():
		return now.Add(time.Duration(ms) * time.Millisecond) // holds even if the clock is set
	}
	return time.Unix(now.Unix()+ms/1000, int64(now.Nanosecond())+ms%1000*1e6)
}

// readExpiry asks the source when a key expires, and returns errGone if the source lacks the key.
// An earlier answer proves nothing, because a client may have renewed the key since.
func (p *pair) readExpiry(ctx context.Context, k *key) error {
	asked := time.Now()
	answer, err := p.from.one(ctx, "PTTL", k.name)
	ttl, isNumber := answer.(int64)
	switch {
	case err != nil:
		return err
	case !isNumber:
		return errNoTTL
	case ttl == keyGone:
		return errGone
	case p.sum.ofFile: // its times never change
		return nil
	}
	k.expires, k.doubt, k.expireAt = expiry(ttl), time.Since(asked), 0
	return p.readDistantTimes(ctx, k)
}

// readDistantTimes sets expireAt for those of the keys whose times are distant.
func (p *pair) readDistantTimes(ctx context.Context, keys ...*key) error {
	var distant []*key
	var commands []command
	for _, k := range keys {
		if k.expires.After(time.UnixMilli(distantKeyMillis)) {
			distant, commands = append(distant, k), append(commands, command{"PEXPIRETIME", k.name})
		}
	}
	if distant == nil {
		return nil
	}
	answers, err := p.from(ctx, commands...)
	for i, answer := range answers {
		switch k := distant[i]; {
		case number(answer.Value) > 0:
			k.expireAt = number(answer.Value)
		case k.expires.Before(time.UnixMilli(math.MaxInt64)): // Redis 6 lacks the command
			k.expireAt = k.expires.UnixMilli()
		default:
			k.expireAt = math.MaxInt64
		}
	}
	return err
}

// ttl returns the milliseconds that the key has left, at least 1; or 0 if it does not expire. It is
// for a key without expireAt.
func (k *key) ttl() int64 {
	if k.expires.IsZero() {
		return 0
	}
	if left := time.Until(k.expires); left < math.MaxInt64 {
		return max((left-1).Milliseconds()+1, 1) // rounded up
	}
	return k.expires.UnixMilli() - time.Now().UnixMilli() // a Duration holds only 292 years
}

// isDueWithin reports whether the key will have expired after d, unless it was renewed.
func (k *key) isDueWithin(d time.Duration) bool {
	return !k.expires.IsZero() && time.Until(k.expires) <= d
}

// expireCommand returns what gives the expiry of k to a key of the target.
func (k *key) expireCommand(name string) command {
	switch {
	case k.expireAt != 0:
		return command{"PEXPIREAT", name, k.expireAt}
	case k.expires.IsZero():
		return command{"PERSIST", name}
	}
	return command{"PEXPIRE", name, k.ttl()}
}

// fieldExpiry is the command that gives a field its time, and the command's argument.
type fieldExpiry struct {
	verb   string
	millis int64 // or fieldLasts, or fieldGone
}

// fieldExpiries converts the result of fieldTimes. It returns an element for each field.
func (p *pair) fieldExpiries(ctx context.Context, k *key, page []member, times []any) (expiries []fieldExpiry, err error) {
	isDistant := func(left any) bool { return number(left) >= distantFieldMillis }
	var unixTimes any
	if slices.ContainsFunc(times, isDistant) {
		unixTimes, err = p.from.one(ctx, withNames(command{"HPEXPIRETIME", k.name, "FIELDS", len(page)}, page)...)
		if unlessProblem(err) != nil {
			return nil, err
		}
	}
	for i := range page {
		e := fieldExpiry{"HPEXPIRE", number(timeAt(times, i))}
		if unix := number(at(unixTimes, i)); unix > 0 && isDistant(e.millis) {
			e = fieldExpiry{"HPEXPIREAT", unix}
		} else if e.millis == 0 {
			e.millis = 1
		}
		expiries = append(expiries, e)
	}
	return expiries, nil
}
