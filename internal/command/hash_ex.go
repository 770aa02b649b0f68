package command

// This file has the commands that read or write fields, and change their lifetime in the same step.
// Where Redis 8 and Valkey differ in errors and events, they follow Redis.

import (
	"cmp"
	"math"
)

const timeOptions = "EX seconds|PX milliseconds|EXAT unix-time-seconds|PXAT unix-time-milliseconds"

var hashExRows = []*Spec{
	row("hsetex", -6, Write, growFast, oneKey(updates|creates), "hash", "8.0.0", "key [NX|XX] [FNX|FXX] ["+timeOptions+"|KEEPTTL] FIELDS numfields field value [field value ...]", "Set fields of a hash, and their expiry.", runHSetEx, differs("NX and XX, which concern the key, are Valkey's.")),
	row("hgetex", -5, Write, writeFast, oneKey(changes), "hash", "8.0.0", "key ["+timeOptions+"|PERSIST] "+fieldList, "Return the values of fields, and change their expiry.", runHGetEx),
	row("hgetdel", -5, Write, writeFast, oneKey(takes), "hash", "8.0.0", "key "+fieldList, "Return the values of fields, and remove the fields.", runHGetDel),
}

// fieldExpiry is what HSETEX or HGETEX does to the expiry of its fields.
type fieldExpiry struct {
	kind expiryKind
	time fieldTime // for EX, PX, EXAT and PXAT
}

func (e fieldExpiry) hasTime() bool { return e.kind >= expiryEX }

// parseFieldExpiry reads the number after EX, PX, EXAT or PXAT.
func parseFieldExpiry(tx Tx, command []byte, kind expiryKind, arg []byte) fieldExpiry {
	return fieldExpiry{kind, parseFieldTime(tx, command, arg, kind.unit(), kind.fromNow())}
}

type hsetExOptions struct {
	onKey, onFields condition
	expiry          fieldExpiry
}

// parseHSetEx returns the options of HSETEX, and its fields, each followed by its value.
func parseHSetEx(tx Tx, args [][]byte) (o hsetExOptions, given [][]byte) {
	rest := args[2:]
	for len(rest) > 0 && !IsWord(rest[0], "FIELDS") {
		rest = o.parseOption(tx, args[0], rest)
	}
	if len(rest) < 4 {
		panic(WrongArgs("hsetex"))
	}
	n, ok := ParseInt(rest[1])
	if !ok || n < 1 || n > math.MaxInt32 {
		panic(Err("ERR invalid number of fields"))
	}
	if 2*n != int64(len(rest)-2) {
		panic(WrongArgs("hsetex"))
	}
	return o, rest[2:]
}

// parseOption reads the first option, and returns the arguments after it.
func (o *hsetExOptions) parseOption(tx Tx, command []byte, args [][]byte) (rest [][]byte) {
	word, timed := args[0], timeOption(args[0])
	switch {
	case IsWord(word, "NX"), IsWord(word, "XX"):
		o.onKey = onlyCondition(o.onKey, IsWord(word, "NX"), "XX or NX")
	case IsWord(word, "FNX"), IsWord(word, "FXX"):
		o.onFields = onlyCondition(o.onFields, IsWord(word, "FNX"), "FXX or FNX")
	case timed == expiryNone && !IsWord(word, "KEEPTTL"):
		panic(Err("ERR unknown argument: " + string(quote(word, maxOption))))
	case o.expiry.kind != expiryNone:
		panic(errOnlyOne("EX, PX, EXAT, PXAT or KEEPTTL"))
	case timed == expiryNone:
		o.expiry.kind = expiryKeep
	case len(args) == 1:
		panic(Err("ERR missing expire time"))
	default:
		o.expiry = parseFieldExpiry(tx, command, timed, args[1])
		return args[2:]
	}
	return args[1:]
}

// onlyCondition returns ifAbsent or ifPresent. It ends the command if there is an earlier condition.
func onlyCondition(earlier condition, absent bool, words string) condition {
	switch {
	case earlier != always:
		panic(errOnlyOne(words))
	case absent:
		return ifAbsent
	}
	return ifPresent
}

func errOnlyOne(words string) Reply {
	return Err("ERR Only one of " + words + " arguments can be specified")
}

// allows is for the conditions always, ifAbsent and ifPresent.
func (c condition) allows(exists bool) bool { return c == always || exists == (c == ifPresent) }

// runHSetEx sets all fields or none. FNX and FXX must hold for each of them.
func runHSetEx(tx Tx, args [][]byte) Reply {
	o, given := parseHSetEx(tx, args)
	h := openHash(tx, args[1])
	if !o.onKey.allows(h.Len() > 0) {
		return Int(0)
	}
	h.Gather(given, 2)
	for i := 0; i < len(given) && o.onFields != always; i += 2 {
		if !o.onFields.allows(h.Has(given[i])) {
			return Int(0)
		}
	}
	event := ""
	for i := 0; i < len(given); i += 2 {
		if o.expiry.kind == expiryNone {
			h.Put(given[i], given[i+1])
		} else {
			h.Change(given[i], given[i+1])
		}
		event = h.expireField(given[i], o.expiry)
	}
	h.save()
	if event == "" {
		event = "hset"
	} else {
		notify(tx, eventHash, "hset", args[1])
	}
	notifySaved(tx, h.c, eventHash, event)
	return Int(1)
}

// expireField changes the expiry of a field that exists. It returns the event, or "" if nothing
// has changed.
func (h *hash) expireField(name []byte, e fieldExpiry) (event string) {
	switch {
	case e.hasTime() && h.hasPassed(e.time):
		h.Remove(name)
		return "hdel"
	case e.hasTime():
		h.SetTime(name, e.time.at)
		return "hexpire"
	case e.kind == expiryPersist && h.Time(name) != 0:
		h.SetTime(name, 0)
		return "hpersist"
	}
	return ""
}

func runHGetEx(tx Tx, args [][]byte) Reply {
	h := openHash(tx, args[1])
	e, rest := fieldExpiry{kind: timeOption(args[2])}, args[2:]
	switch {
	case e.hasTime():
		e, rest = parseFieldExpiry(tx, args[0], e.kind, rest[1]), rest[2:]
	case IsWord(rest[0], "PERSIST"):
		e.kind, rest = expiryPersist, rest[1:]
	}
	if len(rest) < 2 {
		return WrongArgs("hgetex")
	}
	names := parseFields(rest, badFieldCount)
	return h.getAndChange(names, func(name []byte) string { return h.expireField(name, e) })
}

func runHGetDel(tx Tx, args [][]byte) Reply {
	h := openHash(tx, args[1])
	return h.getAndChange(parseFields(args[2:], badFieldCount), func(name []byte) string {
		h.Remove(name)
		return "hdel"
	})
}

// getAndChange answers with the values of fields, and calls change for those that exist. It saves
// the hash if change has returned an event.
func (h *hash) getAndChange(names [][]byte, change func(name []byte) (event string)) Reply {
	found, event := newValues(h.c.tx), ""
	h.Gather(names, 1)
	for _, name := range names {
		value, exists := h.Get(name)
		found.add(bulkOrNil(value, exists))
		if exists {
			happened := change(name)
			event = cmp.Or(happened, event)
		}
	}
	if event != "" {
		h.saveAs(event)
	}
	return Array(found.elems...)
}
