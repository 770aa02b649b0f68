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
	return put(tx, key, strconv.AppendInt(nil, sum, 10), meta.ExpireAt, Int(sum))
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
	sum := new(big.Float).SetPrec(floatPrecision).Add(old, n)
	if sum.MantExp(nil) > maxFloatExponent {
		return Err("ERR increment would produce NaN or Infinity")
	}
	text := formatFloat(sum)
	return put(tx, args[1], text, meta.ExpireAt, Bulk(text))
}

// parseFloat reads a finite decimal number.
func parseFloat(b []byte) (*big.Float, bool) {
	if len(b) >= maxFloatBytes || bytes.ContainsAny(b, "pP") { // Go takes 1p3 for 8
		return nil, false
	}
	f, _, err := big.ParseFloat(string(b), 10, floatPrecision, big.ToNearestEven)
	return f, err == nil && !f.IsInf() && f.MantExp(nil) <= maxFloatExponent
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
