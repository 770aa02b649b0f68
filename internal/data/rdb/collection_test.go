package rdb

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/raftcask/raftcask/internal/rig"
)

func packedString(b string) string { return string(appendString(nil, []byte(b))) }

// ziplist wraps items, which lack the length of their predecessor.
func ziplist(items ...string) string {
	var body []byte
	last, previous := 0, 0
	for _, item := range items {
		last = len(body)
		if previous < 0xfe {
			body = append(body, byte(previous))
		} else {
			body = binary.LittleEndian.AppendUint32(append(body, 0xfe), uint32(previous))
		}
		body = append(body, item...)
		previous = len(body) - last
	}
	b := binary.LittleEndian.AppendUint32(nil, uint32(len(body)+11))
	b = binary.LittleEndian.AppendUint32(b, uint32(last+10))
	b = binary.LittleEndian.AppendUint16(b, uint16(len(items)))
	return packedString(string(b) + string(body) + "\xff")
}

func listpackOf(items ...any) string {
	var l listpack
	for _, item := range items {
		if n, ok := item.(int); ok {
			l.number(int64(n))
		} else {
			l.string(fmt.Append(nil, item))
		}
	}
	return string(appendListpack(nil, &l, &listpack{}))
}

func raw(ms, seq uint64) string { return string(appendRawID(nil, ID{ms, seq})) }

func timestamp(ms byte) string { return string([]byte{ms, 0, 0, 0, 0, 0, 0, 0}) }

var (
	long = strings.Repeat("x", 300)
	// The entries 5-0 and 7-1, and a deleted one between them.
	someEntries = "\x01" + packedString(raw(5, 0)) + listpackOf(2, 1, 1, "f", 0, 2, 0, 0, "a", 4, 3, 1, 0, "b", 4, 0, 2, 1, 1, "g", 8, 6) + "\x02\x07\x01"
	onePending  = "\x01" + raw(5, 0) + timestamp(9) + "\x03"
)

// forms has the forms that Redis 7.0 does not write; internal/api/resp tests the others with it.
var forms = []struct {
	name, body, want string
	newer            bool // than Redis 7.0
}{
	{name: "list in a ziplist", want: "[a] [] [" + long + "] [0] [12] [-2] [-300] [-70000] [16777216] [-9223372036854775808]",
		body: "\x0a" + ziplist("\x01a", "\x00", "\x41\x2c"+long, "\xf1", "\xfd", "\xfe\xfe", "\xc0\xd4\xfe", "\xf0\x90\xee\xfe", "\xd0\x00\x00\x00\x01", "\xe0\x00\x00\x00\x00\x00\x00\x00\x80")},
	{name: "quicklist of ziplists", body: "\x0e\x03" + ziplist("\x01a", "\xf2") + ziplist() + ziplist("\x01b"), want: "[a] [1] [b]"},
	{name: "quicklist with a plain node", body: "\x12\x02\x01\x03big\x02" + listpackOf("a", -5), want: "[big] [a] [-5]"},
	{name: "hash in a ziplist", body: "\x0d" + ziplist("\x01f", "\x01v", "\xf2", "\x00"), want: "[f v] [1]"},
	{name: "sorted set in a ziplist", body: "\x0c" + ziplist("\x01a", "\x031.5", "\x01b", "\xf3", "\x01c", "\x03inf"), want: "[a 1.5] [b 2] [c +Inf]"},
	{name: "sorted set with scores as text", body: "\x03\x03\x01c\xfe\x01b\x030.1\x01a\xff", want: "[c +Inf] [b 0.1] [a -Inf]"},
	{name: "set in a listpack", body: "\x14" + listpackOf("a", 70000), want: "[a] [70000]", newer: true},
	{name: "stream 1", body: "\x0f" + someEntries + "\x01\x01g\x05\x00" + onePending + "\x01\x01c" + timestamp(4) + "\x01" + raw(5, 0),
		want: "{5 0}[f a] {7 1}[g 8] {{7 1} {0 0} 2 [{[103] {5 0} 1 [{[99] 4 4}] [{{5 0} 0 9 3}]}]}"},
	{name: "stream 3", body: "\x15" + someEntries + "\x05\x00\x06\x00\x03" + "\x01\x01g\x05\x00\x01" + onePending + "\x01\x01c" + timestamp(4) + timestamp(2) + "\x01" + raw(5, 0),
		want: "{5 0}[f a] {7 1}[g 8] {{7 1} {6 0} 3 [{[103] {5 0} 1 [{[99] 4 2}] [{{5 0} 0 9 3}]}]}", newer: true},
}

// contents returns a text for each part of a collection.
func contents(payload []byte, maxBytes int) (parts []string, err error) {
	_, err = Read(payload, maxBytes, Visitor{
		Member: func(name, value []byte, score float64) {
			text := strings.TrimSuffix(fmt.Sprintf("%s %s", name, value), " ")
			if score != 0 {
				text += fmt.Sprint(" ", score)
			}
			parts = append(parts, "["+text+"]")
		},
		Entry:  func(id ID, fields [][]byte) { parts = append(parts, fmt.Sprintf("%v%s", id, fields)) },
		Stream: func(s *Stream) { parts = append(parts, fmt.Sprint(*s)) },
	})
	return parts, err
}

func TestFormsOfOtherVersions(t *testing.T) {
	for _, f := range forms {
		if parts, err := contents(withFooter([]byte(f.body)), 1<<20); err != nil || strings.Join(parts, " ") != f.want {
			t.Errorf("%s: %s, %v; want %s", f.name, parts, err, f.want)
		}
		for n := range len(f.body) {
			if _, err := contents(withFooter([]byte(f.body[:n])), 1<<20); !errors.Is(err, ErrFormat) {
				t.Errorf("%s, cut after %d bytes: %v", f.name, n, err)
			}
		}
	}
}

// TestRedisReadsTheseFormsAlike checks the payloads above, which no Redis has written: Redis must
// accept them, and dump the contents that the table expects.
func TestRedisReadsTheseFormsAlike(t *testing.T) {
	c := redis.NewClient(&redis.Options{Addr: rig.StartRedis(t, "--sanitize-dump-payload", "yes")})
	defer c.Close()
	for _, f := range forms {
		if f.newer {
			continue
		}
		payload := withFooter([]byte(f.body))
		if err := c.Restore(t.Context(), f.name, 0, string(payload)).Err(); err != nil {
			t.Fatalf("%s: %v", f.name, err)
		}
		want, _ := contents(payload, 1<<20)
		got, err := contents([]byte(c.Dump(t.Context(), f.name).Val()), 1<<20)
		if f.body[0] == 3 { // Redis packs it in the other order
			slices.Reverse(got)
		}
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("%s: %s, %v; want %s", f.name, got, err, want)
		}
	}
}

func TestWrongContentsAreRefused(t *testing.T) {
	group := "\x0f" + someEntries + "\x01\x01g\x05\x00"
	for name, body := range map[string]string{
		"an empty list":           "\x01\x00",
		"a field without a value": "\x10" + listpackOf("f"),
		"a score that is NaN":     "\x11" + listpackOf("m", "nan"),
		"a wrong count of items":  "\x14" + strings.Replace(listpackOf("a"), "\x01\x00", "\x02\x00", 1),
		"ids that fall":           "\x0f\x01" + packedString(raw(5, 0)) + listpackOf(2, 0, 1, "f", 0, 2, 1, 0, "a", 4, 2, 0, 0, "b", 4) + "\x02\x07\x01\x00",
		"an entry after the last": strings.TrimSuffix("\x0f"+someEntries, "\x07\x01") + "\x07\x00\x00",
		"a wrong length":          strings.TrimSuffix("\x0f"+someEntries, "\x02\x07\x01") + "\x03\x07\x01\x00",
		"no owner":                group + onePending + "\x00",
		"two owners":              group + onePending + "\x02\x01c" + timestamp(4) + "\x01" + raw(5, 0) + "\x01d" + timestamp(4) + "\x01" + raw(5, 0),
		"owned but not pending":   group + "\x00\x01\x01c" + timestamp(4) + "\x01" + raw(5, 0),
	} {
		if _, err := contents(withFooter([]byte(body)), 1<<20); !errors.Is(err, ErrFormat) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func allocatedBy(fn func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	fn()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

func TestSmallPayloadAllocatesLittle(t *testing.T) {
	const limit = 1 << 20
	const huge = "\x81\x00\x00\x00\x01\x00\x00\x00\x00"
	compressed := func(turns int) string { // 1 + 264*turns bytes
		packed := "\x00a" + strings.Repeat("\xe0\xff\x00", turns)
		return "\xc3" + string(appendLength(appendLength(nil, uint64(len(packed))), uint64(1+264*turns))) + packed
	}
	repeated := []any{4000, 0, 1, strings.Repeat("f", 10_000), 0}
	for i := range 4000 {
		repeated = append(repeated, flagUsualFields, i, 0, 0, 4)
	}
	for name, c := range map[string]struct {
		body string
		want error
	}{
		"members":         {"\x02" + huge + "\x01a", ErrFormat},
		"a string":        {"\x01\x01" + huge, ErrFormat},
		"unpacked bytes":  {"\x01\x01\xc3\x02" + huge + "\x00a", ErrFormat},
		"an intset":       {"\x0b\x08\x08\x00\x00\x00\xff\xff\xff\xff", ErrFormat},
		"pending entries": {"\x0f" + someEntries + "\x01\x01g\x05\x00" + huge, ErrFormat},
		"one long string": {"\x01\x01" + compressed(100_000), ErrTooLarge},
		"many strings":    {"\x01\x3f" + strings.Repeat(compressed(1000), 63), ErrTooLarge},
		"a usual field":   {"\x0f\x01" + packedString(raw(5, 0)) + listpackOf(repeated...), ErrTooLarge},
	} {
		var err error
		payload := withFooter([]byte(c.body))
		if n := allocatedBy(func() { _, err = Read(payload, limit, Visitor{}) }); !errors.Is(err, c.want) || n > 2*limit {
			t.Errorf("%s: %v after %d bytes, want %v", name, err, n, c.want)
		}
	}
}

// FuzzCollection reads arbitrary bytes. What it accepts must stay the same when it is written and
// read again.
func FuzzCollection(f *testing.F) {
	for _, form := range forms {
		f.Add([]byte(form.body))
	}
	f.Add([]byte("\x0b\x0c\x02\x00\x00\x00\x02\x00\x00\x00\xff\xff\x07\x00"))
	f.Add([]byte("\x04\x01\xc0\x07\xc3\x0c\x40\x51\x04abcda\xe0\x41\x03\x01dz"))
	f.Fuzz(func(t *testing.T, body []byte) {
		const limit = 1 << 20
		payload := withFooter(bytes.Clone(body))
		want, err := contents(payload, limit)
		if err != nil {
			return
		}
		of, _ := TypeOf(payload)
		w, again := NewWriter(of, uint64(len(want))), []byte(nil)
		var entries StreamWriter
		size, _ := Read(payload, limit, Visitor{Member: w.Member, Entry: entries.Entry, Stream: func(s *Stream) {
			for _, g := range s.Groups {
				for i := range g.Consumers {
					g.Consumers[i].Active = g.Consumers[i].Seen // which is all that version 2 has
				}
			}
			want[len(want)-1], again = fmt.Sprint(*s), entries.Payload(s)
		}})
		if of != TypeStream {
			again = w.Payload()
		}
		if got, err := contents(again, 2*limit); size > limit || err != nil || !Valid(again) || !slices.Equal(got, want) {
			t.Errorf("%d bytes: %q came back as %q, %v", size, want, got, err)
		}
	})
}
