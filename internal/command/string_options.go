package command

import "math"

// condition says when SET may write.
type condition uint8

const (
	always     condition = iota
	ifAbsent             // NX
	ifPresent            // XX
	ifEqual              // IFEQ: the present value is the given one
	ifOther              // IFNE: the present value is not the given one, or there is none
	ifRevision           // IFREV: GETREV would return the given revision
)

// expiryKind says what SET and GETEX do to the expiry of the key.
type expiryKind uint8

const (
	expiryNone    expiryKind = iota // SET removes it, GETEX keeps it
	expiryKeep                      // KEEPTTL
	expiryPersist                   // PERSIST
	expiryEX                        // in seconds from now
	expiryPX                        // in milliseconds from now
	expiryEXAT                      // at a Unix time in seconds
	expiryPXAT                      // at a Unix time in milliseconds
)

// timeOption returns the kind that EX, PX, EXAT or PXAT names, and expiryNone for any other word.
func timeOption(word []byte) expiryKind {
	for n, name := range []string{"EX", "PX", "EXAT", "PXAT"} {
		if IsWord(word, name) {
			return expiryEX + expiryKind(n)
		}
	}
	return expiryNone
}

// unit returns the milliseconds for which the number after the option counts one.
func (k expiryKind) unit() int64 {
	if k == expiryEX || k == expiryEXAT {
		return inSeconds
	}
	return inMillis
}

func (k expiryKind) fromNow() bool { return k == expiryEX || k == expiryPX }

type expiry struct {
	kind expiryKind
	arg  []byte // the number after EX, PX, EXAT, PXAT
}

// deadline returns the absolute expiry in ms for EX, PX, EXAT and PXAT, and 0 for the other kinds.
func (e expiry) deadline(tx Tx, name []byte) int64 {
	if e.kind < expiryEX {
		return 0
	}
	n, unit, base := integer(e.arg), e.kind.unit(), tx.Latest()
	if !e.kind.fromNow() {
		base = 0
	}
	if n <= 0 || n > (math.MaxInt64-base)/unit {
		panic(badExpire(name))
	}
	if base == 0 {
		return fromUnix(tx, n*unit)
	}
	return n*unit + base
}

// set accepts an option that changes the expiry. Two different options are a syntax error. As in
// Redis, a command may repeat an option, and the last number counts.
func (e *expiry) set(kind expiryKind, arg []byte) {
	if e.kind != expiryNone && e.kind != kind {
		panic(errSyntax)
	}
	*e = expiry{kind: kind, arg: arg}
}

type setOptions struct {
	condition condition
	expected  []byte // the argument of IFEQ, IFNE or IFREV
	lease     []byte // the argument of LEASE
	get       bool
	expiry    expiry
}

// parseSetOptions reads the arguments after "SET key value" or "DELEX key", in any order.
func parseSetOptions(args [][]byte) (o setOptions) {
	for i := 0; i < len(args); i++ {
		switch arg := args[i]; {
		case IsWord(arg, "NX") && (o.condition == always || o.condition == ifAbsent):
			o.condition = ifAbsent
		case IsWord(arg, "XX") && (o.condition == always || o.condition == ifPresent):
			o.condition = ifPresent
		case IsWord(arg, "IFEQ") && o.condition == always && i+1 < len(args):
			i++
			o.condition, o.expected = ifEqual, args[i]
		case IsWord(arg, "IFNE") && o.condition == always && i+1 < len(args):
			i++
			o.condition, o.expected = ifOther, args[i]
		case IsWord(arg, "IFREV") && o.condition == always && i+1 < len(args):
			i++
			o.condition, o.expected = ifRevision, args[i]
		case IsWord(arg, "LEASE") && o.lease == nil && i+1 < len(args):
			i++
			o.lease = notNil(args[i])
		case IsWord(arg, "GET"):
			o.get = true
		case IsWord(arg, "KEEPTTL"):
			o.expiry.set(expiryKeep, nil)
		default:
			parseDeadline(args, &i, &o.expiry)
		}
	}
	return o
}

// parseGetExOptions reads the arguments after "GETEX key".
func parseGetExOptions(args [][]byte) (e expiry) {
	for i := 2; i < len(args); i++ {
		if IsWord(args[i], "PERSIST") {
			e.set(expiryPersist, nil)
		} else {
			parseDeadline(args, &i, &e)
		}
	}
	return e
}

// parseDeadline reads EX, PX, EXAT or PXAT at args[*i] and the number after it, and moves *i to
// that number.
func parseDeadline(args [][]byte, i *int, e *expiry) {
	kind := timeOption(args[*i])
	if kind == expiryNone || *i+1 == len(args) {
		panic(errSyntax)
	}
	*i++
	e.set(kind, args[*i])
}

// expireFlags are the options of EXPIRE and its variants.
type expireFlags struct{ nx, xx, gt, lt bool }

func parseExpireFlags(args [][]byte) (f expireFlags) {
	for _, arg := range args[3:] {
		switch {
		case IsWord(arg, "NX"):
			f.nx = true
		case IsWord(arg, "XX"):
			f.xx = true
		case IsWord(arg, "GT"):
			f.gt = true
		case IsWord(arg, "LT"):
			f.lt = true
		default:
			panic(Err("ERR Unsupported option " + string(quote(arg, maxOption))))
		}
	}
	if f.nx && (f.xx || f.gt || f.lt) {
		panic(Err("ERR NX and XX, GT or LT options at the same time are not compatible"))
	}
	if f.gt && f.lt {
		panic(Err("ERR GT and LT options at the same time are not compatible"))
	}
	return f
}

// allow reports whether the options permit the change from the present expiry to a new one. Both
// are absolute. A present expiry of 0 means never, so any new one counts as earlier.
func (f expireFlags) allow(old, when int64) bool {
	switch {
	case f.nx && old != 0:
		return false
	case f.xx && old == 0:
		return false
	case f.gt && (old == 0 || when <= old):
		return false
	case f.lt && old != 0 && when >= old:
		return false
	}
	return true
}
