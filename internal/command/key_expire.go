package command

// This file has the commands that set and return the expiry of a key. The stored time is always
// absolute, by the clock of Tx.Now. That clock does not follow wall clocks that are set, so it may
// differ from the time of day. Commands that name a Unix time convert between the two.

import (
	"math"
	"strconv"

	"github.com/raftcask/raftcask/internal/data/keyspace"
)

var expireRows = []*Spec{
	row("expire", -3, Write, writeFast, oneKey(updates|logged), "generic", "1.0.0", "key seconds [NX|XX|GT|LT]", "Let a key expire in seconds.", expireIn(inSeconds, true), setsOnlyExpiry),
	row("pexpire", -3, Write, writeFast, oneKey(updates|logged), "generic", "2.6.0", "key milliseconds [NX|XX|GT|LT]", "Let a key expire in milliseconds.", expireIn(inMillis, true), setsOnlyExpiry),
	row("expireat", -3, Write, writeFast, oneKey(updates|logged), "generic", "1.2.0", "key unix-time-seconds [NX|XX|GT|LT]", "Let a key expire at a Unix time in seconds.", expireIn(inSeconds, false), setsOnlyExpiry),
	row("pexpireat", -3, Write, writeFast, oneKey(updates|logged), "generic", "2.6.0", "key unix-time-milliseconds [NX|XX|GT|LT]", "Let a key expire at a Unix time in milliseconds.", expireIn(inMillis, false), setsOnlyExpiry),
	row("persist", 2, Write, writeFast, oneKey(updates|logged), "generic", "2.2.0", "key", "Remove the expiry of a key, and take the key out of its lease.", runPersist, setsOnlyExpiry),
	row("ttl", 2, Read, readFast, oneKey(reads), "generic", "1.0.0", "key", "Tell in how many seconds a key expires.", timeLeft(inSeconds, true)),
	row("pttl", 2, Read, readFast, oneKey(reads), "generic", "2.6.0", "key", "Tell in how many milliseconds a key expires.", timeLeft(inMillis, true)),
	row("expiretime", 2, Read, readFast, oneKey(reads), "generic", "7.0.0", "key", "Return the Unix time in seconds at which a key expires.", timeLeft(inSeconds, false)),
	row("pexpiretime", 2, Read, readFast, oneKey(reads), "generic", "7.0.0", "key", "Return the Unix time in milliseconds at which a key expires.", timeLeft(inMillis, false)),
}

const (
	inSeconds = 1000
	inMillis  = 1
)

// expireIn returns the Run function of EXPIRE, PEXPIRE, EXPIREAT or PEXPIREAT. unit says whether
// the argument is in seconds or milliseconds. If fromNow is set, the argument counts from now;
// otherwise it is a Unix time. As in Redis, a time in the past deletes the key.
func expireIn(unit int64, fromNow bool) func(tx Tx, args [][]byte) Reply {
	return func(tx Tx, args [][]byte) Reply {
		if fromNow {
			return expire(tx, args, tx.Latest(), unit)
		}
		return expire(tx, args, 0, unit)
	}
}

func expire(tx Tx, args [][]byte, base, unit int64) Reply {
	flags, when := parseExpireFlags(args), integer(args[2])
	if when > math.MaxInt64/unit || when < math.MinInt64/unit || when*unit > math.MaxInt64-base {
		return badExpire(args[0])
	}
	if when = when*unit + base; base == 0 {
		when = fromUnix(tx, when)
	}
	meta, found := tx.Lookup(args[1])
	switch {
	case !found || !flags.allow(meta.ExpireAt, when):
		return Int(0)
	case when <= max(base, tx.Now()):
		return deleteFound(tx, args[1], true, Int(1))
	}
	return setExpiry(tx, args[1], when)
}

func runPersist(tx Tx, args [][]byte) Reply {
	meta, found := tx.Lookup(args[1])
	if !found || !setLease(tx, args[1], leaseID{}) && meta.ExpireAt == 0 {
		return Int(0)
	}
	return setExpiry(tx, args[1], 0)
}

// setExpiry stores the present value of an existing key with another expiry.
func setExpiry(tx Tx, key []byte, expireAt int64) Reply {
	value, meta, found := fetchAny(tx, key)
	if !found {
		return Int(0)
	}
	forgetListExpiry(tx, key, meta)
	if stored := renewShortly(tx, key, value, meta, expireAt); !stored {
		renew(tx, key, value, expireAt, meta.Kind)
	}
	notifyExpiry(tx, key, expireAt)
	return Int(1)
}

// renew stores a record again, with another expiry.
func renew(tx Tx, key, record []byte, expireAt int64, kind keyspace.Kind) {
	// Redisson's locks are hashes. Their renewals must not count as growth on full disks.
	if leader := tx.Env().Leader; leader != nil && kind.Collection() && leader.MayRenew(storedKey(tx, key)) {
		writeKind(tx, key, record, expireAt, kind)
		return
	}
	rewrite(tx, key, record, expireAt, kind)
}

// timeLeft returns the Run function of TTL, PTTL, EXPIRETIME or PEXPIRETIME. unit says whether the
// reply is in seconds or milliseconds. Seconds are rounded to the nearest one. If fromNow is set,
// the reply counts from now; otherwise it is a Unix time. The reply is -2 if the key does not
// exist, and -1 if the key does not expire.
func timeLeft(unit int64, fromNow bool) func(tx Tx, args [][]byte) Reply {
	return func(tx Tx, args [][]byte) Reply {
		return aboutKey(tx, args[1], Int(-2), func(m Meta) Reply {
			left := m.ExpireAt
			if left == 0 {
				return Int(-1)
			}
			if fromNow {
				left -= tx.Now()
			} else {
				left = toUnix(tx, left)
			}
			if unit == inSeconds {
				// Round to the nearest second. Redis's (left+500)/1000 could overflow here.
				left = left/inSeconds + (left%inSeconds+inSeconds/2)/inSeconds
			}
			return Int(left)
		})
	}
}

// Correction returns how many milliseconds the time of day is ahead of tx.Now. It is 0 unless most
// wall clocks were set, or the whole cluster was paused.
func Correction(tx Tx) (int64, error) {
	value, _, found, err := tx.Get(ClockKey)
	if !found {
		return 0, err
	}
	return strconv.ParseInt(string(value), 10, 64)
}

// SetCorrection stores the value that Correction returns.
func SetCorrection(tx Tx, ms int64) error {
	return tx.Put(ClockKey, strconv.AppendInt(nil, ms, 10), 0)
}

// fromUnix converts a Unix time in milliseconds to an expiry.
func fromUnix(tx Tx, ms int64) int64 {
	correction, err := Correction(tx)
	must(err)
	return shifted(ms, -correction)
}

// toUnix converts an expiry to a Unix time in milliseconds.
func toUnix(tx Tx, expireAt int64) int64 {
	correction, err := Correction(tx)
	must(err)
	return shifted(expireAt, correction)
}

// shifted adds to a time without an overflow. The result is at least 1, because 0 means never.
func shifted(ms, by int64) int64 {
	if by > 0 {
		return max(1, min(ms, math.MaxInt64-by)+by)
	}
	return max(ms, 1-by) + by
}
