package command

import (
	"bytes"
	"strconv"
	"strings"
	"time"

	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// ParseInt accepts only the decimal form that Redis writes: no plus sign, no leading zero, no
// space.
func ParseInt(b []byte) (int64, bool) {
	if len(b) > len("-9223372036854775808") { // do not convert a long value to a string
		return 0, false
	}
	n, err := strconv.ParseInt(string(b), 10, 64)
	var canonical [20]byte
	return n, err == nil && bytes.Equal(b, strconv.AppendInt(canonical[:0], n, 10))
}

// CheckDBIndex returns nil for the databases 0 to 15, and an error reply for anything else.
func CheckDBIndex(b []byte) *Reply {
	n, ok := ParseInt(b)
	switch {
	case !ok:
		return &errNotInteger
	case n < -1<<31 || n > 1<<31-1:
		return &errDBNumber
	case n < 0 || n >= keyspace.Databases:
		return &errDBIndex
	}
	return nil
}

// IsWord reports whether b is the given word, in upper or lower case.
func IsWord(b []byte, word string) bool {
	return len(b) == len(word) && strings.EqualFold(string(b), word) // the lengths differ if b has a letter such as ſ, which EqualFold takes for an s
}

// hasWord reports whether one of args is one of the words.
func hasWord(args [][]byte, words ...string) bool {
	for _, arg := range args {
		for _, word := range words {
			if IsWord(arg, word) {
				return true
			}
		}
	}
	return false
}

// maxStaleness is a day. A higher limit is most likely a mistake in the unit.
const maxStaleness = 24 * time.Hour

// ParseStaleness reads the highest allowed age of the data, in milliseconds.
func ParseStaleness(arg []byte) (time.Duration, bool) {
	ms, err := strconv.ParseInt(string(arg), 10, 64)
	d := time.Duration(ms) * time.Millisecond
	if err != nil || ms < 1 || ms > int64(maxStaleness/time.Millisecond) {
		return 0, false
	}
	return d, true
}
