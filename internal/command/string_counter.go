package command

// This file has the commands that treat a value as a number.

import (
	"bytes"
	"math"
	"math/big"
	"strconv"
)

var counterRows = []*Spec{
	row("incr", 2, Write, growFast, oneKey(changes|creates), "string", "1.0.0", "key", "Add one to an integer.", runIncr),
	row("decr", 2, Write, growFast, oneKey(changes|creates), "string", "1.0.0", "key", "Subtract one from an integer.", runDecr),
	row("incrby", 3, Write, growFast, oneKey(changes|creates), "string", "1.0.0", "key increment", "Add to an integer.", runIncrBy),
	row("decrby", 3, Write, growFast, oneKey(changes|creates), "string", "1.0.0", "key decrement", "Subtract from an integer.", runDecrBy),
	row("incrbyfloat", 3, Write, growFast, oneKey(changes|creates), "string", "2.6.0", "key increment", "Add to a floating point number.", runIncrByFloat),
}

func runIncr(tx Tx, args [][]byte) Reply { return addInt(tx, args[1], 1) }

func runDecr(tx Tx, args [][]byte) Reply { return addInt(tx, args[1], -1) }

func runIncrBy(tx Tx, args [][]byte) Reply {
	return addInt(tx, args[1], integer(args[2]))
}

func runDecrBy(tx Tx, args [][]byte) Reply {
	n := integer(args[2])
	if n == math.MinInt64 { // it has no positive counterpart
		return Err("ERR decrement would overflow")
	}
	return addInt(tx, args[1], -n)
}

// addInt adds n to the integer in key; a missing key counts as 0. The expiry stays.
func addInt(tx Tx, key []byte, n int64) Reply {
	value, meta, found := fetch(tx, key)
	var old int64
	if found {
		old = integer(value)
	}
	if (n < 0 && old < math.MinInt64-n) || (n > 0 && old > math.MaxInt64-n) {
		return errOverflow
	}
	sum := old + n
	return putString(tx, "incrby", key, strconv.AppendInt(nil, sum, 10), meta.ExpireAt, Int(sum))
}

const (
	// floatPrecision is 64 bits, as in the x87 long double that Redis uses. So all digits of a
	// result are the same as in Redis.
	floatPrecision = 64
	// Redis prints floatDecimals digits after the point, and then drops trailing zeros.
	floatDecimals = 17
	// maxFloatBytes is Redis's MAX_LONG_DOUBLE_CHARS, 5 KiB: all digits of the largest long double.
	maxFloatBytes = 5 << 10
	// maxFloatExponent is the binary exponent at which a long double becomes infinite.
	maxFloatExponent = 16384
	// A long double rounds numbers up to 2 to the power of minFloatExponent to zero. Adding and
	// printing smaller ones would take time and memory without limit.
	minFloatExponent = -16446
)

func runIncrByFloat(tx Tx, args [][]byte) Reply {
	value, meta, found := fetch(tx, args[1])
	old := new(big.Float).SetPrec(floatPrecision)
	if found {
		var ok bool
		if old, ok = parseFloat(value); !ok {
			return errNotFloat
		}
	}
	n, ok := parseFloat(args[2])
	if !ok {
		return errNotFloat
	}
	if old.IsInf() || n.IsInf() {
		return errNotFinite
	}
	sum := new(big.Float).SetPrec(floatPrecision).Add(old, n)
	if sum.MantExp(nil) > maxFloatExponent {
		return errNotFinite
	}
	text := formatFloat(sum)
	return putString(tx, "incrbyfloat", args[1], text, meta.ExpireAt, Bulk(text))
}

var errNotFinite = Err("ERR increment would produce NaN or Infinity")

// parseFloat reads a number as C's strtold does: decimal, hexadecimal or infinite. Like Redis, it
// refuses NaN, and numbers that are too large or too small for a long double.
func parseFloat(b []byte) (*big.Float, bool) {
	if len(b) == 0 || len(b) >= maxFloatBytes {
		return nil, false
	}
	digits := b
	if b[0] == '-' || b[0] == '+' {
		digits = b[1:]
	}
	if IsWord(digits, "INF") || IsWord(digits, "INFINITY") {
		return new(big.Float).SetInf(b[0] == '-'), true
	}
	base, exponent, notInC := 10, "eE", "_pP" // Go takes 1p3 for 8
	if len(digits) > 1 && IsWord(digits[:2], "0X") {
		base, exponent, notInC = 0, "pP", "_" // ParseFloat finds the base in the prefix
	}
	f, _, err := big.ParseFloat(string(b), base, floatPrecision, big.ToNearestEven)
	if err != nil || f.IsInf() || bytes.ContainsAny(digits, notInC) {
		return nil, false
	}
	if f.Sign() == 0 { // or too small even for a big.Float
		if end := bytes.IndexAny(digits, exponent); end >= 0 {
			digits = digits[:end]
		}
		return f, len(bytes.Trim(digits, "0.xX")) == 0
	}
	tiny := new(big.Float).SetMantExp(big.NewFloat(1), minFloatExponent)
	return f, new(big.Float).Abs(f).Cmp(tiny) > 0 && f.MantExp(nil) <= maxFloatExponent
}

func formatFloat(f *big.Float) []byte {
	text := f.Append(nil, 'f', floatDecimals)
	for text[len(text)-1] == '0' { // the text has a point, with floatDecimals digits after it
		text = text[:len(text)-1]
	}
	if text[len(text)-1] == '.' {
		text = text[:len(text)-1]
	}
	if string(text) == "-0" {
		text = text[1:]
	}
	return text
}
