package command

import (
	"cmp"
	"encoding/binary"
	"iter"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/raftcask/raftcask/internal/data/refusal"
	"github.com/raftcask/raftcask/internal/sys/buffer"
	"github.com/raftcask/raftcask/internal/sys/threshold"
)

// Kind is the type of a Reply.
type Kind uint8

// The kinds. Their numbers are part of the binary form, see call_codec.go.
const (
	KindNone     Kind = iota // no reply was given, which is a bug; rendered as an error
	KindSimple               // a status, such as OK
	KindError                // text begins with its code: "ERR …"
	KindInt                  // 64-bit integer
	KindBulk                 // string of bytes
	KindNil                  // absent
	KindArray                //
	KindMap                  // keys and values alternate
	KindSet                  //
	KindDouble               //
	KindBool                 //
	KindVerbatim             // plain text for people
	KindStrings              // an array of bulk strings in one piece of memory
	KindNilArray             // absent, where an array is expected; only RESP2 shows it differently from KindNil
	KindPush                 // an array that is no reply to a command; RESP2 shows it as any other array
)

// Reply is the answer of a command. internal/api/resp renders it in RESP2 or RESP3. The
// constructors keep references to the bytes that they get.
type Reply struct {
	kind Kind
	form form // see reply_forms.go

	// Only an error has the next three; see reply_cause.go.
	cause       refusal.Cause
	outcome     Outcome
	beyondLimit bool // the same command would be refused again

	num   int64   // Int; bits of a Double; 1 for true; the number of Strings
	text  string  // Simple, Error, Verbatim
	data  []byte  // Bulk; packed Strings: a uvarint length and the bytes of each
	elems []Reply // Array, Map, Set, Push
}

// OK is the reply of a command that has nothing to report.
func OK() Reply { return Simple("OK") }

// Simple is a status of one line.
func Simple(s string) Reply { return Reply{kind: KindSimple, text: s} }

// Err is an error of one line; its first word is the code that clients branch on.
func Err(s string) Reply { return decodeError(s) }

// Int is an integer.
func Int(n int64) Reply { return Reply{kind: KindInt, num: n} }

// Bulk is a string of bytes. If b is nil, the string is empty; Nil is the reply for a missing
// value.
func Bulk(b []byte) Reply { return Reply{kind: KindBulk, data: b} }

// BulkString is Bulk of a string.
func BulkString(s string) Reply { return Reply{kind: KindBulk, data: []byte(s)} }

// Nil says that there is no value.
func Nil() Reply { return Reply{kind: KindNil} }

// NilArray says that there is no array: the reply of EXEC if a watched key has changed.
func NilArray() Reply { return Reply{kind: KindNilArray} }

// Array is a list of replies.
func Array(elems ...Reply) Reply { return Reply{kind: KindArray, elems: elems} }

// Map takes keys and values in turn. RESP2 shows it as a flat array.
func Map(pairs ...Reply) Reply { return Reply{kind: KindMap, elems: pairs[:len(pairs)&^1]} }

// Set is an unordered list. RESP2 shows it as an array.
func Set(elems ...Reply) Reply { return Reply{kind: KindSet, elems: elems} }

// Push is a message to a subscriber.
func Push(elems ...Reply) Reply { return Reply{kind: KindPush, elems: elems} }

// Double is a floating point number. RESP2 shows it as a bulk string.
func Double(f float64) Reply { return Reply{kind: KindDouble, num: int64(math.Float64bits(f))} }

// Bool is a truth value. RESP2 shows it as 1 or 0.
func Bool(v bool) Reply {
	if v {
		return Reply{kind: KindBool, num: 1}
	}
	return Reply{kind: KindBool}
}

// Verbatim is text that is shown as it is. RESP2 shows it as a bulk string.
func Verbatim(s string) Reply { return Reply{kind: KindVerbatim, text: s} }

// Kind is the type of the reply.
func (r Reply) Kind() Kind { return r.kind }

// IsErr reports whether the reply is an error.
func (r Reply) IsErr() bool { return r.kind == KindError || r.kind == KindNone }

// Int is the value of an Int, and 1 or 0 for a Bool.
func (r Reply) Int() int64 { return r.num }

// Float is the value of a Double.
func (r Reply) Float() float64 { return math.Float64frombits(uint64(r.num)) }

// Text is the text of a Simple, Error or Verbatim reply.
func (r Reply) Text() string { return r.text }

// Bytes is the value of a Bulk.
func (r Reply) Bytes() []byte { return r.data }

// Len is the number of elements of an Array, Set, Map (keys and values) or Strings.
func (r Reply) Len() int {
	if r.kind == KindStrings {
		return int(r.num)
	}
	return len(r.elems)
}

// Elems returns the elements of an Array, Set or Map. They must not be modified. For Strings, use
// All.
func (r Reply) Elems() []Reply { return r.elems }

// All yields the elements in order.
func (r Reply) All() iter.Seq[Reply] {
	return func(yield func(Reply) bool) {
		for rest := r.data; r.kind == KindStrings && len(rest) > 0; {
			n, w := binary.Uvarint(rest)
			if !yield(Bulk(rest[w : w+int(n)])) {
				return
			}
			rest = rest[w+int(n):]
		}
		for i := range r.elems {
			if !yield(r.elems[i]) {
				return
			}
		}
	}
}

// Strings builds an array of bulk strings. It packs them into one piece of memory, because KEYS may
// return millions of them. The zero value is ready to use.
type Strings struct {
	n      int64
	packed []byte
}

// Add appends a copy of b.
func (s *Strings) Add(b []byte) {
	if s.n++; len(s.packed) > threshold.Bytes(largeStrings) {
		s.packed = buffer.Grow(s.packed, binary.MaxVarintLen32+len(b))
	}
	s.packed = binary.AppendUvarint(s.packed, uint64(len(b)))
	s.packed = append(s.packed, b...)
}

// largeStrings is the size from which copying an array to fresh memory would hold the process up.
const largeStrings = 1 << 20

// Reply returns the array. Do not call Add afterwards.
func (s *Strings) Reply() Reply { return Reply{kind: KindStrings, num: s.n, data: s.packed} }

// Size returns the approximate length of the reply's binary form.
func (r *Reply) Size() int {
	const head = 12
	n := head + len(r.text) + len(r.data)
	for i := range r.elems {
		n += r.elems[i].Size()
	}
	return n
}

// String returns the reply as redis-cli shows it, for logs, tests and tools.
func (r Reply) String() string {
	separator := ") "
	switch r.kind {
	case KindNone:
		return "(no reply)"
	case KindSimple, KindVerbatim:
		return r.text
	case KindError:
		return "(error) " + r.text
	case KindInt:
		return "(integer) " + strconv.FormatInt(r.num, 10)
	case KindBulk:
		return strconv.Quote(string(r.data))
	case KindNil, KindNilArray:
		return "(nil)"
	case KindDouble:
		return "(double) " + strconv.FormatFloat(r.Float(), 'g', -1, 64)
	case KindBool:
		return "(" + strconv.FormatBool(r.num != 0) + ")"
	case KindSet:
		separator = "~ "
	case KindMap:
		separator = "# "
	}
	var lines []string
	for elem := range r.All() {
		number := strconv.Itoa(len(lines)+1) + separator
		indent := strings.Repeat(" ", len(number))
		lines = append(lines, number+strings.ReplaceAll(elem.String(), "\n", "\n"+indent))
	}
	return cmp.Or(strings.Join(lines, "\n"), "(empty)")
}

// Time answers TIME: seconds and microseconds.
func Time(now time.Time) Reply {
	return Array(
		Bulk(strconv.AppendInt(nil, now.Unix(), 10)),
		Bulk(strconv.AppendInt(nil, int64(now.Nanosecond()/1000), 10)),
	)
}
