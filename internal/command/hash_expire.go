package command

// This file has the expiry of hash fields. Package members stores their times, which are by the
// clock of Tx.Now, as those of keys are.
//
// A hash with such fields has a timer: an empty record that expires no later than the next field
// (keyspace.FieldTimer). Whoever removes that record calls ExpireFields. So the sweep of expired
// keys finds the hash. And a command that would show a field as expired looks the timer up first,
// so that the log has the expiry before a client learns of it.

import (
	"slices"

	"github.com/raftcask/raftcask/internal/command/internal/members"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/tree"
)

const (
	fieldList       = "FIELDS numfields field [field ...]"
	conditionFields = " [NX|XX|GT|LT] " + fieldList
)

var hashExpireRows = []*Spec{
	fieldsRow("hexpire", -6, Write, growFast, updates, "key seconds"+conditionFields, "Let fields expire in seconds.", expireFieldsIn(inSeconds, true)),
	fieldsRow("hpexpire", -6, Write, growFast, updates, "key milliseconds"+conditionFields, "Let fields expire in milliseconds.", expireFieldsIn(inMillis, true)),
	fieldsRow("hexpireat", -6, Write, growFast, updates, "key unix-time-seconds"+conditionFields, "Let fields expire at a Unix time in seconds.", expireFieldsIn(inSeconds, false)),
	fieldsRow("hpexpireat", -6, Write, growFast, updates, "key unix-time-milliseconds"+conditionFields, "Let fields expire at a Unix time in milliseconds.", expireFieldsIn(inMillis, false)),
	fieldsRow("hpersist", -5, Write, writeFast, updates, "key "+fieldList, "Remove the expiry of fields.", runHPersist),
	fieldsRow("httl", -5, Read, readFast, reads, "key "+fieldList, "Tell in how many seconds fields expire.", fieldTimes(inSeconds, true)),
	fieldsRow("hpttl", -5, Read, readFast, reads, "key "+fieldList, "Tell in how many milliseconds fields expire.", fieldTimes(inMillis, true)),
	fieldsRow("hexpiretime", -5, Read, readFast, reads, "key "+fieldList, "Return the Unix times in seconds at which fields expire.", fieldTimes(inSeconds, false)),
	fieldsRow("hpexpiretime", -5, Read, readFast, reads, "key "+fieldList, "Return the Unix times in milliseconds at which fields expire.", fieldTimes(inMillis, false)),
}

func fieldsRow(name string, arity int, class Class, flags string, access Access, syntax, summary string, run func(Tx, [][]byte) Reply) *Spec {
	return row(name, arity, class, flags, oneKey(access), "hash", "7.4.0", syntax, summary, run)
}

// The answers for one field.
const (
	fieldMissing = -2
	fieldLasts   = -1 // it has no time
	fieldKept    = 0  // the condition does not hold
	fieldChanged = 1
	fieldDeleted = 2 // the time has passed
)

// maxFieldTime is the latest Unix time in milliseconds that Redis accepts for a field.
const maxFieldTime = 1<<46 - 1

// expireFieldsIn is expireIn for the fields of a hash. As in Redis, a wrong type comes before wrong
// arguments.
func expireFieldsIn(unit int64, fromNow bool) func(Tx, [][]byte) Reply {
	return func(tx Tx, args [][]byte) Reply {
		h := openHash(tx, args[1])
		when := parseFieldTime(tx, args[0], args[2], unit, fromNow)
		flags, rest := expireFlags{}, args[3:]
		if hasWord(rest[:1], "NX", "XX", "GT", "LT") {
			flags, rest = parseExpireFlags(args[:4]), rest[1:]
		}
		names := parseFields(rest, "Parameter `numFields` should be greater than 0")
		if h.hasPassed(when) {
			return h.change(names, "hdel", func(name []byte) int64 {
				if !flags.allow(h.Time(name), when.at) {
					return fieldKept
				}
				h.Remove(name)
				return fieldDeleted
			})
		}
		return h.change(names, "hexpire", func(name []byte) int64 {
			if flags != (expireFlags{}) && !flags.allow(h.Time(name), when.at) {
				return fieldKept
			}
			h.SetTime(name, when.at)
			return fieldChanged
		})
	}
}

// fieldTime is the time at which a command lets fields expire.
type fieldTime struct {
	at   int64
	base int64 // from which it was counted; 0 for a Unix time
}

// parseFieldTime reads a number of units, which count from now or are a Unix time.
func parseFieldTime(tx Tx, command, arg []byte, unit int64, fromNow bool) (t fieldTime) {
	if fromNow {
		t.base = tx.Latest()
	}
	n := integer(arg)
	switch {
	case n < 0:
		panic(Err("ERR invalid expire time, must be >= 0"))
	case n > maxFieldTime/unit || n*unit > maxFieldTime-t.base:
		panic(badExpire(command))
	}
	t.at = n*unit + t.base
	if !fromNow {
		t.at = min(fromUnix(tx, t.at), members.MaxTime)
	}
	return t
}

// hasPassed reports whether a field that gets this time must be deleted instead.
func (h *hash) hasPassed(t fieldTime) bool { return t.at <= max(t.base, h.Now()) }

const badFieldCount = "Number of fields must be a positive integer"

// parseFields reads "FIELDS numfields field [field ...]", of which at least two words must exist.
func parseFields(args [][]byte, badCount string) (names [][]byte) {
	if !IsWord(args[0], "FIELDS") {
		panic(Err("ERR Mandatory argument FIELDS is missing or not at the right position"))
	}
	if names = args[2:]; atLeast(1, args[1], badCount) != int64(len(names)) {
		panic(Err("ERR The `numfields` parameter must match the number of arguments"))
	}
	return names
}

// each answers with a number for each field. It calls answer for the fields that exist.
func (h *hash) each(names [][]byte, answer func(name []byte) int64) Reply {
	answers := make([]Reply, len(names))
	h.Gather(names, 1)
	for i, name := range names {
		if answers[i] = Int(fieldMissing); h.Has(name) {
			answers[i] = Int(answer(name))
		}
	}
	return Array(answers...)
}

// change is each for a write. It saves the hash if an answer is positive.
func (h *hash) change(names [][]byte, event string, answer func(name []byte) int64) Reply {
	reply := h.each(names, answer)
	if slices.ContainsFunc(reply.elems, func(r Reply) bool { return r.num > 0 }) {
		h.saveAs(event)
	}
	return reply
}

func runHPersist(tx Tx, args [][]byte) Reply {
	h := openHash(tx, args[1])
	return h.change(parseFields(args[2:], badFieldCount), "hpersist", func(name []byte) int64 {
		if h.Time(name) == 0 {
			return fieldLasts
		}
		h.SetTime(name, 0)
		return fieldChanged
	})
}

// fieldTimes is timeLeft for the fields of a hash. As in Redis, seconds are rounded up.
func fieldTimes(unit int64, fromNow bool) func(Tx, [][]byte) Reply {
	return func(tx Tx, args [][]byte) Reply {
		h := openHash(tx, args[1], args[4:]...)
		names, shift := parseFields(args[2:], badFieldCount), -h.Now()
		if !fromNow {
			shift = toUnix(tx, h.Now()) - h.Now()
		}
		return h.each(names, func(name []byte) int64 {
			if at := h.Time(name); at != 0 {
				return (at + shift + unit - 1) / unit
			}
			return fieldLasts
		})
	}
}

// hash is an open hash.
type hash struct {
	members.Fields
	c     *collection
	armed int64 // the timer expires no later than this; 0: there is none
}

// openHash is openCollection for a hash. A read may name the only fields on which its reply
// depends. It then needs no write when other fields have expired.
func openHash(tx Tx, key []byte, only ...[]byte) hash {
	h := hashIn(openCollection(tx, key, keyspace.Hash))
	if h.Died() > 0 && (only == nil || slices.ContainsFunc(only, h.HasDied)) && !h.expiryIsLogged() {
		tx.Lookup(h.timer())
		return hashIn(openCollection(tx, key, keyspace.Hash))
	}
	return h
}

// expiryIsLogged reports whether full disks keep the expired fields, and the time in the log has
// passed them all.
func (h *hash) expiryIsLogged() bool {
	env := h.c.tx.Env()
	if !env.KeepsExpired {
		return false
	}
	logged := members.OpenFields(h.c.Tree, env.LoggedTime, (*nodes)(h.c))
	return logged.Died() >= h.Died()
}

func hashIn(c *collection) hash {
	h := hash{Fields: members.OpenFields(c.Tree, c.tx.Now(), (*nodes)(c)), c: c}
	h.armed = h.nextTimer()
	return h
}

func (h *hash) timer() []byte { return keyspace.FieldTimer(databaseOf(h.c.tx), h.c.key) }

// nextTimer returns when the sweep has work to do on the hash, or 0.
func (h *hash) nextTimer() int64 {
	if h.Dead() > 0 {
		return h.c.tx.Now()
	}
	return h.Due()
}

// save is collection.save, and keeps the timer.
func (h *hash) save() {
	h.Close()
	next := h.nextTimer()
	if next != 0 {
		checkTimerFits(h.c.key)
	}
	h.c.save()
	switch {
	case next != 0 && (h.armed == 0 || next < h.armed || h.Died() > 0):
		h.arm(next)
	case next == 0 && h.armed != 0 && h.c.exists: // otherwise it went with the head
		must(h.c.tx.Delete(h.timer()))
	}
}

func (h *hash) saveAs(event string) {
	h.save()
	notifySaved(h.c.tx, h.c, eventHash, event)
}

func (h *hash) arm(at int64) { writeKind(h.c.tx, h.timer(), nil, at, keyspace.String) }

func checkTimerFits(key []byte) {
	if most := MaxKeyBytes - keyspace.FieldTimerOverhead; len(key) > most {
		panic(*refuse("the key of %d bytes is too long, the limit for a hash whose fields expire is %d", len(key), most))
	}
}

// adoptHash gives a timer to a hash that was stored under a new key, if it needs one.
func adoptHash(tx Tx, key []byte) {
	if h := hashIn(openCollection(tx, key, keyspace.Hash)); h.armed != 0 {
		checkTimerFits(key)
		h.arm(h.armed)
	}
}

// retryFieldsAfter is the time in milliseconds after which a hash that cannot be read is tried
// again.
const retryFieldsAfter = 10_000

// ExpireFields must be called when the timer of a hash has expired and was deleted. It stores which
// fields have expired, removes up to limit of these, and starts the timer again if there is more to
// do. It returns how many fields have expired, and how much of the limit it has used. The
// transaction must show keys as they are stored.
func ExpireFields(tx Tx, timer []byte, limit int) (expired, used int) {
	defer func() {
		if reason := recover(); reason != nil {
			if _, ok := reason.(Reply); !ok {
				panic(reason)
			}
			expired = 0
			_ = tx.Write(timer, nil, tx.Now()+retryFieldsAfter, keyspace.String) // the key has been stored before
		}
	}()
	db, key, ok := keyspace.HashOfTimer(timer)
	if !ok || !ruleOf(tx).Whole { // at level 0, the name may be that of a client's key
		return 0, 0
	}
	tx = inDatabase(tx, db)
	head, meta, _ := fetchAny(tx, key)
	if meta.Kind.Type() != keyspace.Hash {
		return 0, 0
	}
	// This may be no command, so nobody would give nodes back to the cache.
	c := &collection{tx: tx, key: key, kind: keyspace.Hash, exists: true, expireAt: meta.ExpireAt, drains: true}
	c.Tree = tree.Open((*nodes)(c), head)
	h := hashIn(c)
	if h.Dead() == 0 { // the timer was early, and watchers must see no write
		if h.armed != 0 {
			h.arm(h.armed)
		}
		return 0, 0
	}
	used, h.armed = h.Purge(limit), 0
	if h.save(); h.Died() > 0 {
		notifySaved(tx, c, eventHash, "hexpired")
	}
	return h.Died(), used
}
