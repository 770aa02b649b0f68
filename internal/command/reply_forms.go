package command

// This file has the replies of collections. RESP2 shows them as arrays of strings, and RESP3 as
// sets, maps or pairs. A command does not know the client's protocol, so it builds the array, and
// names the form that RESP3 gives it.

import (
	"bytes"
	"fmt"
	"iter"
	"math"
	"strconv"
)

// form says how RESP3 shows an array. The numbers are part of the binary form, see call_codec.go.
type form uint8

const (
	formPlain    form = iota
	formSet           // Strings: a set
	formMap           // Strings: a map; keys and values alternate
	formPairs         // Strings: an array of two-element arrays
	formScores        // Strings: like formPairs, and each second element is a double
	formNamed         // an Array of two-element arrays: a map
	formDecimals      // a Double, in both protocols: 17 places after the point
)

// formShift is where the form begins in the byte that has a reply's kind.
const formShift = 5

// as returns the reply with a form.
func (r Reply) as(f form) Reply {
	r.form = f
	return r
}

// wellFormed reports whether the reply has the elements that its form needs.
func (r *Reply) wellFormed() bool {
	switch r.form {
	case formPlain:
		return true
	case formSet:
		return r.kind == KindStrings
	case formMap, formPairs, formScores:
		return r.kind == KindStrings && r.num%2 == 0
	case formNamed:
		for i := range r.elems {
			if len(r.elems[i].elems) != 2 {
				return false
			}
		}
		return r.kind == KindArray
	case formDecimals:
		return r.kind == KindDouble
	}
	return false
}

// RESP3 returns the kind, the length and the elements that an array has in RESP3, where they differ
// from what Kind, Len and All return. Otherwise elems is nil.
func (r Reply) RESP3() (kind Kind, n int, elems iter.Seq[Reply]) {
	if r.form == formPlain || r.form == formDecimals {
		return r.kind, r.Len(), nil
	}
	return r.formed() // a method of its own, so that only a reply with a form is moved to the heap
}

func (r Reply) formed() (kind Kind, n int, elems iter.Seq[Reply]) {
	switch r.form {
	case formSet:
		return KindSet, r.Len(), r.All()
	case formMap:
		return KindMap, r.Len(), r.All()
	case formNamed:
		return KindMap, 2 * r.Len(), func(yield func(Reply) bool) {
			for _, pair := range r.elems {
				if !yield(pair.elems[0]) || !yield(pair.elems[1]) {
					return
				}
			}
		}
	}
	return KindArray, r.Len() / 2, func(yield func(Reply) bool) {
		var pair []Reply
		for elem := range r.All() {
			if pair == nil {
				pair = append(make([]Reply, 0, 2), elem)
				continue
			}
			if r.form == formScores {
				score, _ := strconv.ParseFloat(string(elem.data), 64) // AppendDouble has written it
				elem = Double(score)
			}
			if !yield(Array(append(pair, elem)...)) {
				return
			}
			pair = nil
		}
	}
}

// listing builds an array of strings. It ends the command if the array becomes too long.
type listing struct {
	Strings
	room room
}

func newListing(tx Tx) listing { return listing{room: room{tx: tx}} }

func (l *listing) add(b []byte) {
	if l.n > 0 {
		l.room.need(len(l.packed) + len(b))
	}
	l.Add(b)
}

func (l *listing) addScore(score float64) {
	var text [32]byte
	l.add(AppendDouble(text[:0], score))
}

// AppendFloat appends the text of a Double.
func (r Reply) AppendFloat(dst []byte) []byte {
	if r.form != formDecimals {
		return AppendDouble(dst, r.Float())
	}
	dst = strconv.AppendFloat(dst, r.Float(), 'f', 17, 64)
	return bytes.TrimSuffix(bytes.TrimRight(dst, "0"), []byte("."))
}

// AppendDouble appends the text of a score, as Redis 7.2 writes it: the fewest digits that
// identify the number, with an exponent if there are many zeros or many digits after the point.
func AppendDouble(dst []byte, f float64) []byte {
	switch {
	case math.IsNaN(f):
		return append(dst, "nan"...)
	case math.IsInf(f, 1):
		return append(dst, "inf"...)
	case math.IsInf(f, -1):
		return append(dst, "-inf"...)
	case f == 0:
		return strconv.AppendFloat(dst, f, 'f', -1, 64) // with its sign
	case f == math.Trunc(f) && math.Abs(f) <= 1<<62:
		return strconv.AppendInt(dst, int64(f), 10)
	}
	var buf [32]byte
	mantissa, tail, _ := bytes.Cut(strconv.AppendFloat(buf[:0], f, 'e', -1, 64), []byte("e"))
	exponent, _ := strconv.Atoi(string(tail)) // such as +07
	_, decimals, _ := bytes.Cut(mantissa, []byte("."))
	zeros := exponent - len(decimals) // after the digits; if negative, the digits after the point
	if zeros > -7 && zeros < 8 || zeros < 0 && exponent > -4 && exponent < 4 {
		return strconv.AppendFloat(dst, f, 'f', -1, 64)
	}
	return fmt.Appendf(dst, "%se%+d", string(mantissa), exponent)
}
