package command

// This file has the commands that look at all keys: SCAN, KEYS, RANDOMKEY, DBSIZE.
//
// A pattern that begins with plain text uses the sorted index, once that is built. SCAN then
// returns all matches in its first reply if at most 1,000 keys have the prefix, or at most as many
// as its COUNT. Otherwise it goes through all keys, as in Redis.

import (
	"bytes"
	"fmt"
	"math"
	"math/rand/v2"
	"strconv"

	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/sys/glob"
	"github.com/raftcask/raftcask/internal/sys/threshold"
)

var scanRows = []*Spec{
	row("scan", -2, ReadAll, read, noKeys, "generic", "2.8.0", "cursor [MATCH pattern] [COUNT count] [TYPE type]", "Iterate over the keys, some at a time.", runScan, differs("The pattern is limited to 4 KiB, and a reply ends early at 16 MiB of keys.")),
	row("keys", 2, ReadAll, read, noKeys, "generic", "1.0.0", "pattern", "List the keys that match a pattern.", runKeys, in("dangerous"), differs("The keys must fit the limit for a reply, and the pattern is limited to 4 KiB.")),
	row("randomkey", 1, ReadAll, read, noKeys, "generic", "1.0.0", "", "Return a random key.", runRandomKey),
	row("dbsize", 1, ReadAll, readFast, noKeys, "server", "1.0.0", "", "Count the keys.", runDBSize),
}

// defaultScanCount is how many keys a SCAN without COUNT looks at, as in Redis.
const defaultScanCount = 10

type scanOptions struct {
	count   int
	pattern *glob.Pattern // nil matches all
	prefix  []byte        // of all keys that the pattern matches
	kind    []byte        // the argument of TYPE, or nil
}

func parseScanOptions(args [][]byte) (o scanOptions) {
	o.count = defaultScanCount
	for i := 2; i < len(args); i += 2 {
		if i+1 == len(args) {
			panic(errSyntax)
		}
		arg := args[i+1]
		switch {
		case IsWord(args[i], "COUNT"):
			n := integer(arg)
			if n < 1 {
				panic(errSyntax)
			}
			o.count = int(min(n, math.MaxInt))
		case IsWord(args[i], "MATCH"):
			o.pattern, o.prefix = pattern(arg), glob.Prefix(arg)
		case IsWord(args[i], "TYPE"):
			o.kind = notNil(arg)
		default:
			panic(errSyntax)
		}
	}
	return o
}

// pattern prepares the pattern of KEYS or SCAN. It returns nil for "*", which matches every key.
func pattern(arg []byte) *glob.Pattern {
	if len(arg) == 1 && arg[0] == '*' {
		return nil
	}
	g, ok := glob.New(arg)
	if !ok {
		panic(Err(fmt.Sprintf("ERR the pattern is too long, the limit is %d bytes", glob.MaxBytes)))
	}
	return g
}

// runScan returns the next cursor and the keys. COUNT limits the keys that are examined. So a call
// with a pattern may return no keys although the scan is not over.
func runScan(tx Tx, args [][]byte) Reply {
	cursor, err := strconv.ParseUint(string(args[1]), 10, 64)
	if err != nil {
		return Err("ERR invalid cursor")
	}
	o := parseScanOptions(args)
	w := walk{tx: tx, cursor: cursor, pattern: o.pattern, kind: o.kind, step: firstStep}
	most := max(o.count, threshold.Count(scanPrefixKeys))
	inOrder := cursor == 0 && (len(o.prefix) > 0 || fewAmongMany(tx, most)) && w.withPrefix(o.prefix, most, maxScanBytes)
	for left := o.count; !inOrder && left > 0 && len(w.found.packed) < maxScanBytes && w.foreign < maxScanForeign; {
		left -= w.next(left)
		if w.cursor == 0 || len(w.found.packed) > smallReplyBytes && !claimOf(tx).Offers(len(w.found.packed)) {
			break
		}
	}
	return Array(Bulk(strconv.AppendUint(nil, w.cursor, 10)), w.found.Reply())
}

func runKeys(tx Tx, args [][]byte) Reply {
	w := walk{tx: tx, pattern: pattern(args[1]), step: firstStep}
	r, fits := room{tx: tx}, true
	prefix := glob.Prefix(args[1])
	inOrder := len(prefix) > 0 || fewAmongMany(tx, math.MaxInt)
	done := eachInSnapshot(tx, prefix, inOrder, func(key []byte) bool {
		if w.pattern == nil || w.pattern.Match(key) {
			w.found.Add(key)
			fits = r.fits(len(w.found.packed))
		}
		return fits
	})
	done = done || inOrder && w.withPrefix(prefix, math.MaxInt, maxReplyBytes)
	for !done && fits {
		w.next(keysStep)
		done = w.cursor == 0
		fits = done || r.fits(len(w.found.packed))
	}
	if !fits {
		return Err(fmt.Sprintf("ERR the keys are longer than %d bytes together: use SCAN", r.limit))
	}
	return w.found.Reply()
}

// eachInSnapshot calls fn for the keys with a prefix as they were at one moment, until fn returns
// false. It does nothing, and returns false, in a transaction whose keys nobody else can change.
func eachInSnapshot(tx Tx, prefix []byte, inOrder bool, fn func(key []byte) (more bool)) (done bool) {
	keys := tx.Env().Keys
	if keys == nil {
		return false
	}
	db, rule := databaseOf(tx), ruleOf(tx)
	if db == 0 && rule.Whole && keyspace.Reserved(prefix) {
		return true
	}
	stored := keyspace.InDatabase(db, prefix)
	must(keys.EachKey(stored, inOrder, func(key []byte) bool {
		key = key[len(stored)-len(prefix):]
		return rule.Hides(key) || fn(key)
	}))
	return true
}

// fewAmongMany reports whether the database has at most so many keys, and most records of the store
// are something else: nodes of collections, or keys of other databases. Then walking in order is
// faster than looking at all records.
func fewAmongMany(tx Tx, most int) bool {
	all := tx.Len()
	if all <= threshold.Count(keysStep) {
		return false
	}
	own := visibleLen(tx)
	return own <= most && own < all/4
}

const (
	// Writers wait while the store copies keys. So SCAN and KEYS request at most keysStep keys at a
	// time, and fewer after a step with more than keysStepBytes bytes. The first step is small,
	// because the keys may be long.
	keysStep      = 1024
	firstStep     = 32
	keysStepBytes = 64 << 10
	// A SCAN ends early when the keys in its reply have maxScanBytes bytes together.
	maxScanBytes = 16 << 20
	// A SCAN whose pattern has a prefix ends with its first call if at most scanPrefixKeys keys
	// have that prefix, or at most as many as its COUNT.
	scanPrefixKeys = 1000
	// COUNT does not count the records that are no keys of the database, beyond the first freeForeign.
	// A SCAN ends early after maxScanForeign of them, which take about 2 ms.
	freeForeign    = 32
	maxScanForeign = 32 << 10
)

// walk goes through the keys from a cursor on, and collects those that match a pattern. It matches
// them after the store has released its locks.
type walk struct {
	tx      Tx
	cursor  uint64
	pattern *glob.Pattern
	kind    []byte // if not nil, the type that keys must have
	step    int
	foreign int // records that Scan has passed over
	page    Strings
	found   Strings
	untimed int // bytes of keys since late looked at the clock
}

// late is called before slow work on a key. It reports whether a transaction or script has run out
// of time, and ends the walk then. One step can have all keys that are not applied yet, and a long
// pattern takes 0.1 s for each megabyte of them.
func (w *walk) late(key []byte) bool {
	b := w.tx.Bounds()
	if w.untimed += len(key); b == nil || w.untimed < keysStepBytes {
		return false
	}
	w.untimed = 0
	b.Spend(keysStepBytes / 256)
	if b.checkTime(); b.refusal != nil {
		w.cursor = 0
	}
	return b.refusal != nil
}

// withPrefix finds all matching keys by their order, without a look at keys that lack the prefix.
// It gives up, and finds nothing, if the keys are not in order, if more than maxKeys have the
// prefix, or if those that match have more than maxBytes.
func (w *walk) withPrefix(prefix []byte, maxKeys, maxBytes int) (done bool) {
	var from []byte
	for more := true; more; {
		more = false
		seen := 0
		w.page.n, w.page.packed = 0, w.page.packed[:0]
		_, _, err := walkVisible(w.tx, prefix, from, func(key []byte, m Meta) Step {
			if more = seen == threshold.Count(keysStep) || len(w.page.packed) > keysStepBytes; more {
				from = bytes.Clone(key)
			} else if seen++; w.wants(m) {
				w.page.Add(key)
			}
			return Step{Stop: more}
		})
		for key := range w.page.Reply().All() {
			if w.late(key.data) {
				return true // the transaction is refused
			}
			if w.pattern == nil || w.pattern.Match(key.data) {
				w.found.Add(key.data)
			}
		}
		if maxKeys -= seen; err != nil || maxKeys < 0 || len(w.found.packed) > maxBytes {
			w.found = Strings{}
			return false
		}
		needMemory(claimOf(w.tx).Fits(len(w.found.packed)))
	}
	return true
}

func (w *walk) wants(m Meta) bool { return w.kind == nil || IsWord(w.kind, m.Kind.String()) }

// next examines about limit keys, and returns how many of them count. It takes larger steps while
// it meets mostly other records.
func (w *walk) next(limit int) int {
	n := min(w.step, max(limit, w.foreign-freeForeign))
	w.page.n, w.page.packed = 0, w.page.packed[:0]
	rule, own := ruleOf(w.tx), 0
	w.cursor = w.tx.Scan(w.cursor, n, func(key []byte, m Meta) {
		if rule.Hides(key) {
			return
		}
		if own++; w.wants(m) {
			w.page.Add(key)
		}
	})
	if w.foreign += max(n-own, 0); rule.Whole && own < n {
		n = own
	}
	if len(w.page.packed) > keysStepBytes {
		w.step = max(w.step/2, 1)
	} else {
		w.step = min(2*w.step, keysStep)
	}
	if w.pattern == nil {
		w.found.n += w.page.n
		w.found.packed = append(w.found.packed, w.page.packed...)
		return n
	}
	for key := range w.page.Reply().All() {
		if w.late(key.data) {
			break
		}
		if w.pattern.Match(key.data) {
			w.found.Add(key.data)
		}
	}
	return n
}

const (
	// randomKeySample is how many keys RANDOMKEY chooses from. With a sample of one, keys that
	// follow a large gap between hashes would come up too often.
	randomKeySample = 16
	// cursorBits is the width of the engine's cursors.
	cursorBits = 48
)

// runRandomKey jumps to a random place in the iteration and chooses one of the keys that follow. It
// may return any key, but some are more likely than others.
func runRandomKey(tx Tx, _ [][]byte) Reply {
	var sample [][]byte
	if fewAmongMany(tx, threshold.Count(keysStep)) {
		if keys, _, err := keysWithPrefix(tx, nil, threshold.Count(keysStep)); err == nil {
			return randomOf(keys)
		}
	}
	rule := ruleOf(tx)
	take := func(key []byte, _ Meta) {
		if len(sample) < randomKeySample && !rule.Hides(key) {
			sample = append(sample, append([]byte(nil), key...))
		}
	}
	// If no key follows the random place, the search goes on at the beginning.
	for _, cursor := range []uint64{rand.Uint64N(1 << cursorBits), 0} {
		for more := true; more && len(sample) == 0; more = cursor != 0 {
			cursor = tx.Scan(cursor, randomKeySample, take)
		}
	}
	return randomOf(sample)
}

func randomOf(keys [][]byte) Reply {
	if len(keys) == 0 {
		return Nil()
	}
	return Bulk(keys[rand.IntN(len(keys))])
}

func runDBSize(tx Tx, _ [][]byte) Reply { return Int(int64(visibleLen(tx))) }

// Slots is the number of hash slots into which Redis Cluster divides the keys.
const Slots = 16384

// KeySlot returns the hash slot of a key: the CRC-16/XMODEM of the part between the first pair of
// braces, or of the whole key if there is no such part.
func KeySlot(key []byte) int {
	if _, rest, found := bytes.Cut(key, []byte("{")); found {
		if tag, _, closed := bytes.Cut(rest, []byte("}")); closed && len(tag) > 0 {
			key = tag
		}
	}
	crc := uint16(0)
	for _, b := range key {
		x := byte(crc>>8) ^ b // eight steps of the polynomial 0x1021 at once
		x ^= x >> 4
		crc = crc<<8 ^ uint16(x)<<12 ^ uint16(x)<<5 ^ uint16(x)
	}
	return int(crc) % Slots
}

func runCountKeysInSlot(tx Tx, args [][]byte) Reply {
	slot := integer(args[2])
	if slot < 0 || slot >= Slots {
		return Err("ERR Invalid slot")
	}
	n := 0
	eachInSlot(tx, int(slot), func([]byte) bool {
		n++
		return true
	})
	return Int(int64(n))
}

func runGetKeysInSlot(tx Tx, args [][]byte) Reply {
	slot, limit := integer(args[2]), integer(args[3])
	if slot < 0 || slot >= Slots || limit < 0 {
		return Err("ERR Invalid slot or number of keys")
	}
	var found Strings
	if limit > 0 {
		eachInSlot(tx, int(slot), func(key []byte) bool {
			found.Add(key)
			needMemory(claimOf(tx).Fits(len(found.packed)))
			return found.n < limit && len(found.packed) < maxReplyBytes
		})
	}
	return found.Reply()
}

// eachInSlot calls fn for the keys of one slot until fn returns false. There is no index by slot,
// so eachInSlot looks at all keys.
func eachInSlot(tx Tx, slot int, fn func(key []byte) bool) {
	done := eachInSnapshot(tx, nil, false, func(key []byte) bool { return KeySlot(key) != slot || fn(key) })
	if done {
		return
	}
	w := walk{tx: tx, step: firstStep}
	for {
		w.found.n, w.found.packed = 0, w.found.packed[:0]
		w.next(keysStep)
		for key := range w.found.Reply().All() {
			if w.late(key.data) || KeySlot(key.data) == slot && !fn(key.data) {
				return
			}
		}
		if w.cursor == 0 {
			return
		}
	}
}
