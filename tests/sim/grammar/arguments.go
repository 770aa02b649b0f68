package grammar

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

// value makes up an argument that a syntax has under a name.
func (d *draft) value(name string) string {
	for _, kind := range []func(string) (string, bool){d.ofKeys, d.ofStreams, d.ofBits, d.ofMembers, d.ofTimes, d.ofPlaces} {
		if value, known := kind(name); known {
			return value
		}
	}
	panic(fmt.Sprintf("the syntax of %s has the argument %q: say in package grammar what that may be", d.name, name))
}

func (d *draft) pick(words ...string) string { return oneOf(d.rng, words...) }

// between returns a number from least to most.
func (d *draft) between(least, most int) string {
	return strconv.Itoa(least + d.rng.IntN(most-least+1))
}

func (d *draft) ofKeys(name string) (string, bool) {
	switch name {
	case "key", "newkey", "source", "destination", "destkey", "sourcekey", "src", "dst":
		if d.group != lexKeys && d.rng.IntN(40) == 0 { // perhaps of another type
			return d.Key(), true
		}
		return d.keyOf(d.group), true
	case "prefix":
		return d.pick(d.Prefix+d.group, d.keyOf(d.group), d.keyOf(d.group)), true
	case "pattern":
		if d.name == "keys" || d.name == "scan" || strings.HasPrefix(d.name, "sort") {
			return d.Prefix + d.pick("*", "*0", "string*", "hash*->1"), true
		}
		return d.pick("*", "1*", "?", "*[0-4]"), true
	case "db", "destination-db":
		return strconv.Itoa(oneOf(d.rng, d.Databases...)), true
	case "serialized-value":
		return d.Dump(d.keyOf(d.group)), true
	case "type":
		return d.pick("string", "hash", "zset"), true
	case "text":
		return d.pick("0", "t"), true
	case "cursor", "frequency":
		return "0", true
	case "revision": // no key has it
		return "1", true
	}
	return "", false
}

func (d *draft) ofMembers(name string) (string, bool) {
	switch name {
	case "member", "member1", "member2", "field", "element", "pivot":
		return d.member(), true
	case "value", "comparison-value":
		return d.text(), true
	case "score":
		if d.group == lexKeys {
			return "0", true
		}
		return d.between(0, d.Size) + d.pick("", "", ".5"), true
	case "increment", "decrement", "weight":
		if strings.Contains(d.name, "float") {
			return d.pick("0.5", "-2.25", "1e2"), true
		}
		return d.between(-5, 20), true
	case "min", "max", "start", "stop", "end", "index":
		return d.bound(name), true
	case "count", "limit", "num-matches", "len", "min-match-len":
		return d.pick("1", "2", d.between(0, 5), d.between(1, 1+d.Size/2)), true
	case "offset":
		return d.between(0, d.Size), true
	case "rank":
		return d.pick("1", "2", "-1"), true
	}
	return "", false
}

// member returns one of about twice as many names as a collection has members. A few are long.
func (d *draft) member() string {
	n := d.rng.IntN(2 * d.Size)
	if n%97 == 5 {
		return strconv.Itoa(n) + "." + strings.Repeat("0", 600)
	}
	return strconv.Itoa(n)
}

// text returns a value. The longest ones have 32 bytes for each member of a collection.
func (d *draft) text() string {
	if d.rng.IntN(6) == 0 && (d.group == "string" || d.rng.IntN(8) == 0) {
		return d.member() + strings.Repeat(d.pick("abcd", "\x00\xff"), d.rng.IntN(8*d.Size))
	}
	return d.pick(d.between(0, 3), d.between(0, 3), d.member(), "", "text")
}

// bound returns one end of a range. Most ranges are not empty.
func (d *draft) bound(name string) string {
	low := name == "min" || name == "start"
	byScore := strings.Contains(d.name, "score") || d.name == "zcount"
	switch {
	case d.group == lexKeys && d.rng.IntN(3) > 0:
		return d.pick("[", "(") + d.member()
	case d.group == lexKeys:
		return d.pick("-", "+")
	case byScore && d.rng.IntN(4) == 0:
		return d.pick("-inf", "+inf", "("+d.between(0, d.Size))
	case low:
		return d.pick("0", d.between(0, d.Size/2), d.between(-d.Size, d.Size))
	}
	return d.pick("-1", d.between(0, 3), d.between(d.Size/3, d.Size), d.between(-d.Size, d.Size))
}

func (d *draft) ofBits(name string) (string, bool) {
	if d.group != "bitmap" {
		return "", false
	}
	switch name {
	case "offset": // few, so that bits are cleared again; from 150 members on, a node cuts the string
		return strconv.Itoa(min(d.Size, 200)*oneOf(d.rng, 0, 1000, 3600, 4000) + oneOf(d.rng, 0, 0, 0, 7)), true
	case "value", "bit":
		if d.name == "bitfield" {
			return d.pick("0", d.between(0, 300)), true
		}
		return d.pick("0", "1"), true
	case "encoding":
		return d.pick("u1", "u8", "i13", "i64"), true
	}
	return "", false
}

func (d *draft) ofStreams(name string) (string, bool) {
	if !d.onStream {
		return "", false
	}
	switch name {
	case "id", "last-id", "max-deleted-id":
		return d.id(name), true
	case "start", "end":
		return d.pick("-", "+", d.between(0, d.newest), map[string]string{"start": "-", "end": "+"}[name]), true
	case "threshold", "entries-read", "entries-added":
		return d.between(d.Size/2, 2*d.Size), true
	case "group":
		return d.pick("g", "g", "g", "h"), true
	case "consumer":
		return d.pick("ann", "bob"), true
	case "min-idle-time": // these times are far apart
		return d.pick("0", "0", strconv.Itoa(10*daySeconds*1000)), true
	case "ms":
		return d.pick("0", strconv.Itoa(100*daySeconds*1000)), true
	case "milliseconds": // of BLOCK
		return "20", true
	}
	return "", false
}

func (d *draft) id(name string) string {
	switch {
	case d.name == "xadd", name == "last-id":
		d.newest++
		return strconv.Itoa(d.newest)
	case d.name == "xreadgroup":
		return d.pick(">", ">", "0")
	}
	return d.pick(d.between(1, 1+d.Size/3), d.between(1, d.newest))
}

const daySeconds = 24 * 60 * 60

// ofTimes gives each time to live another number of days, so that GT and LT need no exact clock.
func (d *draft) ofTimes(name string) (string, bool) {
	var from, unit int64
	switch name {
	case "timeout":
		return "0.02", true
	case "id": // of a lease, which fits refuses
		return "0", true
	case "seconds":
		unit = 1
	case "milliseconds", "ttl":
		unit = 1000
	case "unix-time-seconds":
		from, unit = time.Now().Unix(), 1
	case "unix-time-milliseconds":
		from, unit = time.Now().Unix(), 1000
	default:
		return "", false
	}
	if d.rng.IntN(8) == 0 {
		return strconv.FormatInt(min(from, 1), 10), true // it has passed
	}
	d.times++
	return strconv.FormatInt(unit*(from+daySeconds*int64(1+d.times*7919%10_007)), 10), true
}

func (d *draft) ofPlaces(name string) (string, bool) {
	switch name {
	case "longitude", "latitude":
		return "13." + d.between(100, 999), true
	case "radius", "width", "height":
		return d.between(1, 60), true
	}
	return "", false
}
