package command

// This file has the commands that read and write values: GET, SET and their variants, APPEND,
// ranges, MGET, MSET.

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/raftcask/raftcask/internal/data/keyspace"
)

var stringRows = []*Spec{
	row("get", 2, Read, readFast, oneKey(reads), "string", "1.0.0", "key", "Read the value of a key.", runGet, ReturnsValues),
	row("getrev", 2, Read, readFast, oneKey(reads), "string", "7.4.0", "key", "Read the value of a key and its revision, for IFREV.", runGetRev, differs("Redis lacks this command.")),
	row("set", -3, Write, grow, oneKeyBy(setAccess), "string", "1.0.0", "key value [NX|XX|IFEQ comparison-value|IFNE comparison-value|IFREV revision] [GET] [EX seconds|PX milliseconds|EXAT unix-time-seconds|PXAT unix-time-milliseconds|KEEPTTL] [LEASE id]", "Write the value of a key.", runSet, differs("IFREV and LEASE are new, and IFDEQ and IFDNE are missing.")),
	row("getset", 3, Write, growFast, oneKey(changes|creates), "string", "1.0.0", "key value", "Write a value and return the old one.", runGetSet, ReturnsValues),
	row("getdel", 2, Write, writeFast, oneKey(takes), "string", "6.2.0", "key", "Return a value and delete its key.", runGetDel, ReturnsValues),
	row("getex", -2, Write, writeFast, oneKey(changes|logged), "string", "6.2.0", "key [EX seconds|PX milliseconds|EXAT unix-time-seconds|PXAT unix-time-milliseconds|PERSIST]", "Return a value and change its expiry.", runGetEX, ReturnsValues, setsOnlyExpiry),
	row("setex", 4, Write, grow, oneKey(overwrites), "string", "2.0.0", "key seconds value", "Write a value that expires in seconds.", setWithTTL(expiryEX)),
	row("psetex", 4, Write, grow, oneKey(overwrites), "string", "2.6.0", "key milliseconds value", "Write a value that expires in milliseconds.", setWithTTL(expiryPX)),
	row("setnx", 3, Write, growFast, oneKey(inserts), "string", "1.0.0", "key value", "Write a value if the key does not exist.", runMSetNX),
	row("append", 3, Write, growFast, oneKey(appends|logged), "string", "2.0.0", "key value", "Add to the end of a value.", runAppend, cutsStrings),
	row("strlen", 2, Read, readFast, oneKey(looks), "string", "2.2.0", "key", "Return the length of a value.", runStrlen),
	row("getrange", 4, Read, read, oneKey(reads), "string", "2.4.0", "key start end", "Read a part of a value.", runGetRange),
	row("substr", 4, Read, read, oneKey(reads), "string", "1.0.0", "key start end", "Read a part of a value; the old name of GETRANGE.", runGetRange),
	row("setrange", 4, Write, grow, oneKeyBy(setRangeAccess), "string", "2.2.0", "key offset value", "Overwrite a part of a value.", runSetRange, reach{setRangeReach, errTooLong}, cutsStrings),
	row("mget", -2, Read, readFast, allKeys(reads), "string", "1.0.0", "key [key ...]", "Read the values of several keys.", runMGet, ReturnsValues, differs("The values must fit the limit for a reply.")),
	row("mset", -3, Write, grow, pairs(overwrites), "string", "1.0.1", "key value [key value ...]", "Write several keys at once.", runMSet),
	row("msetex", -4, Write, grow, countedPairs(1, overwrites), "string", "8.4.0", "numkeys key value [key value ...] [NX|XX] [EX seconds|PX milliseconds|EXAT unix-time-seconds|PXAT unix-time-milliseconds|KEEPTTL]", "Write several keys at once, with one expiry.", runMSetEx),
	row("msetnx", -3, Write, grow, pairs(inserts), "string", "1.0.1", "key value [key value ...]", "Write several keys at once if none of them exists.", runMSetNX),
}

func runGet(tx Tx, args [][]byte) Reply {
	// GetAll shows nothing but values. So a lock can be renewed beside a long script that has checked
	// it.
	if tx.Timing() == Long {
		if values, err := tx.GetAll(args[1:], maxReplyBytes); err == nil && values[0] != nil {
			return Bulk(values[0])
		}
	}
	return get(tx, args[1])
}

func get(tx Tx, key []byte) Reply {
	value, _, found := fetch(tx, key)
	if !found {
		return Nil()
	}
	return Bulk(value)
}

func runMGet(tx Tx, args [][]byte) Reply {
	values, err := fetchAll(tx, args[1:], maxReplyBytes)
	r := room{tx: tx}
	if errors.Is(err, ErrTooMuch) && r.fits(maxReplyBytes+1) {
		values, err = fetchAll(tx, args[1:], r.limit)
	}
	if errors.Is(err, ErrTooMuch) {
		return Err(fmt.Sprintf("ERR the values are longer than %d bytes together: ask for fewer keys at a time", r.limit))
	}
	must(err)
	replies := make([]Reply, len(values))
	for i, value := range values {
		if value == nil {
			replies[i] = Nil()
		} else {
			replies[i] = Bulk(value)
		}
	}
	return Array(replies...)
}

func runStrlen(tx Tx, args [][]byte) Reply {
	return aboutKey(tx, args[1], Int(0), func(m Meta) Reply {
		if m.Kind != keyspace.String {
			return Int(openString(tx, args[1]).length)
		}
		return Int(int64(m.ValueLen))
	})
}

// anyCollection reports whether one of the keys holds a collection.
func anyCollection(tx Tx, keys [][]byte) bool {
	return slices.ContainsFunc(keys, func(key []byte) bool {
		meta, _ := tx.Lookup(key)
		return !meta.Kind.IsString()
	})
}

// runGetRange also serves SUBSTR, its old name.
func runGetRange(tx Tx, args [][]byte) Reply {
	start, end := integer(args[2]), integer(args[3])
	s := openString(tx, args[1])
	if start < 0 && end < 0 && start > end {
		return Bulk(nil)
	}
	return Bulk(s.read(part(start, end, s.length)))
}

// part converts a client's range to a Go range. The client's range includes its end, the Go range
// does not. The value has n bytes or bits. Negative numbers count from the end of the value.
func part(start, end, n int64) (from, to int64) {
	if start < 0 {
		start = max(n+start, 0)
	}
	if end < 0 {
		end = max(n+end, 0)
	}
	from = min(start, n)
	return from, max(from, min(end, n-1)+1)
}

// setAccess depends on the options: GET and a comparison reveal something about the value, and some
// conditions hold only if the key exists.
func setAccess(args [][]byte) Access {
	a := overwrites
	if hasWord(args[3:], "GET", "IFEQ", "IFNE", "IFREV") {
		a = changes | creates
	}
	if len(args[1]) == 0 && setNeedsKey(args) { // only Check asks, and only about an empty key
		a &^= creates
	}
	return a
}

// setNeedsKey reports whether a SET writes nothing if its key does not exist.
func setNeedsKey(args [][]byte) (needs bool) {
	defer func() { _ = recover() }() // the command itself reports wrong options
	o := parseSetOptions(args[3:])
	return o.condition == ifPresent || o.condition == ifEqual || o.condition == ifRevision && !(Meta{}).hasRevision(o.expected)
}

func runSet(tx Tx, args [][]byte) Reply {
	if len(args) == 3 { // the common form does not depend on the old value
		return putString(tx, "set", args[1], args[2], 0, OK())
	}
	o := parseSetOptions(args[3:])
	expireAt := o.expiry.deadline(tx, args[0])
	past := expireAt != 0 && expireAt <= tx.Now() // EXAT, PXAT: the key would expire immediately
	if o.condition == always && !o.get && o.expiry.kind != expiryKeep && !past && o.lease == nil {
		return setString(tx, args[1], args[2], expireAt, OK())
	}
	var id leaseID
	if o.lease != nil {
		id = liveLease(tx, o.lease).id
	}
	old := o.look(tx, args[1])
	reply := OK()
	if o.get {
		reply = old.reply
	}
	switch {
	case !old.holds && o.get:
		return reply
	case !old.holds:
		return Nil()
	case past:
		return deleteFound(tx, args[1], old.found, reply)
	}
	if o.lease != nil {
		setLease(tx, args[1], id)
	}
	if o.expiry.kind == expiryKeep {
		return putString(tx, "set", args[1], args[2], old.meta.ExpireAt, reply)
	}
	return setString(tx, args[1], args[2], expireAt, reply)
}

// setString stores a value, and a new expiry unless expireAt is 0.
func setString(tx Tx, key, value []byte, expireAt int64, reply Reply) Reply {
	putString(tx, "set", key, value, expireAt, reply)
	if expireAt != 0 {
		notifyExpiry(tx, key, expireAt)
	}
	return reply
}

// present describes a key before SET writes it.
type present struct {
	found bool
	meta  Meta
	reply Reply // its value, with the option GET
	holds bool  // whether the condition of the SET is met
}

func (o *setOptions) look(tx Tx, key []byte) (p present) {
	equal := false
	if o.get || o.condition == ifEqual || o.condition == ifOther {
		s := openString(tx, key)
		p.meta, p.found, p.reply = s.meta, s.found, Nil()
		if s.found && (o.get || s.length == int64(len(o.expected))) {
			value := s.read(0, s.length)
			p.reply, equal = Bulk(value), bytes.Equal(value, o.expected)
		}
	} else {
		p.meta, p.found = tx.Lookup(key)
	}
	switch o.condition {
	case ifAbsent:
		p.holds = !p.found
	case ifPresent:
		p.holds = p.found
	case ifEqual:
		p.holds = equal
	case ifOther:
		p.holds = !equal
	case ifRevision:
		if !p.meta.Kind.IsString() {
			panic(errWrongType)
		}
		p.holds = p.meta.hasRevision(o.expected)
	default:
		p.holds = true
	}
	return p
}

// runGetRev returns a value and its revision, which SET and DELEX accept as IFREV. Each write gives
// the key another revision, so SET and DELEX notice every write since GETREV. The revision of a
// missing key is 0. After a write to the key in the same pipeline or transaction, the revision is
// not known yet, and the result is -1.
func runGetRev(tx Tx, args [][]byte) Reply {
	value, meta, found := fetch(tx, args[1])
	if !found {
		return Array(Nil(), Int(0))
	}
	return Array(Bulk(value), Int(int64(meta.Version)))
}

// hasRevision reports whether text is the revision of the key, as GETREV returns it. The Meta of a
// missing key is empty, so its revision is 0. The result -1 of GETREV never matches.
func (m Meta) hasRevision(text []byte) bool {
	revision, ok := ParseInt(text)
	return ok && revision >= 0 && uint64(revision) == m.Version
}

// setWithTTL returns the Run function of SETEX or PSETEX.
func setWithTTL(kind expiryKind) func(tx Tx, args [][]byte) Reply {
	return func(tx Tx, args [][]byte) Reply {
		return setString(tx, args[1], args[3], expiry{kind, args[2]}.deadline(tx, args[0]), OK())
	}
}

func runGetSet(tx Tx, args [][]byte) Reply {
	return putString(tx, "set", args[1], args[2], 0, get(tx, args[1]))
}

func runGetDel(tx Tx, args [][]byte) Reply {
	old := get(tx, args[1])
	return deleteFound(tx, args[1], old.kind != KindNil, old)
}

func runGetEX(tx Tx, args [][]byte) Reply {
	e := parseGetExOptions(args)
	value, meta, found := fetch(tx, args[1])
	if !found {
		return Nil()
	}
	expireAt := e.deadline(tx, args[0])
	switch {
	case e.kind == expiryNone || (e.kind == expiryPersist && meta.ExpireAt == 0):
		return Bulk(value)
	case expireAt != 0 && expireAt <= tx.Now():
		return deleteFound(tx, args[1], true, Bulk(value))
	}
	setExpiry(tx, args[1], expireAt)
	return Bulk(value)
}

func runMSet(tx Tx, args [][]byte) Reply {
	if len(args)%2 == 0 {
		return WrongArgs("mset")
	}
	return putAll(tx, args, OK())
}

// runMSetNX also serves SETNX, which writes one key.
func runMSetNX(tx Tx, args [][]byte) Reply {
	if len(args)%2 == 0 {
		return WrongArgs("msetnx")
	}
	for i := 1; i < len(args); i += 2 {
		if _, found := tx.Lookup(args[i]); found {
			return Int(0)
		}
	}
	return putAll(tx, args, Int(1))
}

// runMSetEx writes all keys or none. NX and XX must hold for each of them.
func runMSetEx(tx Tx, args [][]byte) Reply {
	n, ok := ParseInt(args[1])
	if !ok || n < 1 || n > math.MaxInt32 {
		return Err("ERR invalid numkeys value or out of range")
	}
	if 2*n > int64(len(args)-2) {
		return errSyntax
	}
	given, o := args[2:2+2*n], parseSetOptions(args[2+2*n:])
	if o.get || o.lease != nil || o.condition >= ifEqual {
		return errSyntax
	}
	expireAt := o.expiry.deadline(tx, args[0])
	for pair := range slices.Chunk(given, 2) {
		if !o.look(tx, pair[0]).holds {
			return Int(0)
		}
	}
	for pair := range slices.Chunk(given, 2) {
		key, value := pair[0], pair[1]
		old, found := tx.Lookup(key)
		switch {
		case o.expiry.kind == expiryKeep:
			putString(tx, "set", key, value, old.ExpireAt, OK())
		case expireAt != 0 && expireAt <= tx.Now():
			deleteFound(tx, key, found, OK())
		default:
			setString(tx, key, value, expireAt, OK())
		}
	}
	return Int(1)
}

func putAll(tx Tx, args [][]byte, reply Reply) Reply {
	for i := 1; i < len(args); i += 2 {
		must(tx.Put(args[i], args[i+1], 0))
		notify(tx, eventString, "set", args[i])
	}
	return reply
}

func runAppend(tx Tx, args [][]byte) Reply {
	s := openString(tx, args[1])
	if s.length+int64(len(args[2])) > hardMaxValueBytes {
		return errTooLong
	}
	s.write(s.length, args[2])
	return s.save("append", Int(s.length))
}

func setRangeAccess(args [][]byte) Access {
	if len(args[3]) == 0 { // nothing is written
		return updates
	}
	return updates | creates | logged
}

func setRangeReach(args [][]byte) int64 {
	if offset, ok := ParseInt(args[2]); ok && len(args[3]) > 0 {
		return min(offset, math.MaxInt64-int64(len(args[3]))) + int64(len(args[3]))
	}
	return 0
}

func runSetRange(tx Tx, args [][]byte) Reply {
	offset := integer(args[2])
	if offset < 0 {
		return errOffsetRange
	}
	s, patch := openString(tx, args[1]), args[3]
	if len(patch) == 0 { // nothing to write, not even the padding
		return Int(s.length)
	}
	if offset > int64(hardMaxValueBytes-len(patch)) {
		return errTooLong
	}
	s.write(offset, patch)
	return s.save("setrange", Int(s.length))
}

// deleteFound deletes the key if found is set, and returns reply.
func deleteFound(tx Tx, key []byte, found bool, reply Reply) Reply {
	if found {
		must(tx.Delete(key))
		notify(tx, eventGeneric, "del", key)
	}
	return reply
}
