package client

import (
	"errors"
	"time"
)

// SetOption changes what Set does.
type SetOption interface{ applySet(*setCommand) }

// setCommand collects the options of one Set.
type setCommand struct {
	ttl          time.Duration
	hasTTL       bool
	keepTTL      bool
	conditions   int
	condition    []string // the arguments of SET for the condition
	lease        string
	retryUnknown bool
	err          error // of an invalid option
}

type setOption func(*setCommand)

func (o setOption) applySet(s *setCommand) { o(s) }

// WithTTL makes the key expire after ttl, which must be at least 1 ms.
func WithTTL(ttl time.Duration) SetOption {
	return setOption(func(s *setCommand) { s.ttl, s.hasTTL = ttl, true })
}

// KeepTTL keeps the expiry that the key already has.
func KeepTTL() SetOption { return setOption(func(s *setCommand) { s.keepTTL = true }) }

// IfAbsent sets the key only if it does not exist.
func IfAbsent() SetOption { return condition("NX") }

// IfPresent sets the key only if it exists.
func IfPresent() SetOption { return condition("XX") }

// IfEquals sets the key only if it exists and has the expected value: compare and set. IfEquals
// does not notice that the key had another value in the meantime; IfRevision does.
func IfEquals(expected []byte) SetOption { return condition("IFEQ", string(expected)) }

// IfNotEquals sets the key only if it does not exist, or has another value than the given one.
func IfNotEquals(value []byte) SetOption { return condition("IFNE", string(value)) }

// IfRevision sets the key only if nobody has written it since GetRevision returned this revision. A
// key that does not exist has the revision 0.
func IfRevision(revision int64) SetOption {
	return setOption(func(s *setCommand) {
		condition("IFREV", number(revision)).applySet(s)
		s.err = checkRevision(revision)
	})
}

var errNoRevision = errors.New("client: a revision is never negative; a key that its transaction has written has none yet, and needs no condition")

func checkRevision(revision int64) error {
	if revision < 0 {
		return errNoRevision
	}
	return nil
}

func condition(words ...string) SetOption {
	return setOption(func(s *setCommand) { s.conditions, s.condition = s.conditions+1, words })
}

// newSet builds the request of a Set.
func newSet(key string, value []byte, opts []SetOption) (request, error) {
	r := newRequest("SET", key, string(value))
	if len(opts) == 0 {
		return r, nil
	}
	var s setCommand
	for _, o := range opts {
		o.applySet(&s)
	}
	if s.err != nil {
		return request{}, s.err
	}
	if s.conditions > 1 {
		return request{}, errors.New("client: only one condition can be given")
	}
	if s.hasTTL && s.keepTTL {
		return request{}, errors.New("client: WithTTL and KeepTTL exclude each other")
	}
	if s.hasTTL {
		ms, err := milliseconds(s.ttl)
		if err != nil {
			return request{}, err
		}
		r.args = append(r.args, "PX", ms)
	}
	if s.keepTTL {
		r.args = append(r.args, "KEEPTTL")
	}
	if s.lease != "" {
		r.args = append(r.args, "LEASE", s.lease)
	}
	r.args = append(r.args, s.condition...)
	r.repeatable = s.retryUnknown && r.onlySets()
	return r, nil
}
