package rdb

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"
)

// recorded returns the files that real servers have written; see testdata/record.sh.
func recorded(t testing.TB) map[string][]byte {
	paths, _ := filepath.Glob("testdata/*.rdb") // the pattern is valid
	if len(paths) == 0 {
		t.Fatal("no files")
	}
	files := map[string][]byte{}
	for _, path := range paths {
		data, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		files[filepath.Base(path)] = data
	}
	return files
}

func scan(data []byte, visit func(*Key) error) (Rest, error) {
	return NewFile(bytes.NewReader(data), int64(len(data))).Scan(visit)
}

func ignore(*Key) error { return nil }

// fileOf ends a file, with its checksum.
func fileOf(records ...string) []byte {
	b := []byte(strings.Join(records, "") + "\xff")
	return binary.LittleEndian.AppendUint64(b, dumpSum(b))
}

var placeInFile = regexp.MustCompile(`^byte \d+ of \d+, `)

func TestCutOrDamagedFileIsRefusedWithItsPlace(t *testing.T) {
	for name, whole := range recorded(t) {
		if _, err := scan(whole, ignore); err != nil {
			t.Fatal(name, err)
		}
		for i := range whole {
			if _, err := scan(whole[:i], ignore); !placeInFile.MatchString(fmt.Sprint(err)) || !strings.Contains(err.Error(), "cut off") {
				t.Fatalf("%s, cut at byte %d: %v", name, i, err)
			}
			damaged := bytes.Clone(whole)
			damaged[i] ^= 1 << (i % 8)
			if _, err := scan(damaged, ignore); !placeInFile.MatchString(fmt.Sprint(err)) {
				t.Fatalf("%s, damaged at byte %d: %v", name, i, err)
			}
		}
	}
	_, err := scan([]byte("REDIS0011\xfe\x02\x00\x04jobs\x3fonly a part of it"), ignore)
	if want := `byte 11 of 35, database 2, key "jobs": `; !strings.HasPrefix(fmt.Sprint(err), want) {
		t.Errorf("got %v, want %s", err, want)
	}
}

// describe shows the keys of a file, and its warnings or its error.
func describe(data []byte) string {
	var words []string
	rest, err := scan(data, func(k *Key) error {
		words = append(words, k.Name+":"+k.Unsupported)
		if k.Unsupported != "" {
			return nil
		}
		for group := range k.groups {
			words = append(words, fmt.Sprint(k.ReadPending(group).Next(9)))
		}
		return k.Each(func(m Member) error {
			if k.Type == TypeStream {
				words = append(words, fmt.Sprintf("%v%s", m.ID, m.Fields))
			} else {
				words = append(words, string(m.Name)+"="+string(m.Value))
			}
			return nil
		})
	})
	if err != nil {
		return err.Error()
	}
	return strings.Join(append(words, rest.Warnings...), " ")
}

// laterForms has what the recorded files lack. Those of Redis 8.8 and later follow descriptions.
func laterForms() map[string][]byte {
	const redis, text = "REDIS0015", "\x00\x01k\x01v"
	const template = "\xf2\x05\x02\x01a\x01b"
	group := "\x01g\x07\x01\x02" + "\x02" + raw(5, 0) + timestamp(1) + "\x01" + raw(6, 0) + timestamp(0) + "\x02" +
		"\x01\x01c" + timestamp(1) + timestamp(1) + "\x01" + raw(5, 0) + "\x01" + raw(6, 0)
	return map[string][]byte{
		"k: a=1 b=x l: a=y b=z":                      fileOf(redis, template, "\x1e\x01k", listpackOf(5, 1, "x"), "\x20\x01l\x05\x01y\x01z"),
		`type "array" k: v=`:                         fileOf(redis, "\x1c\x01a\x02\x01\x07\x00\x00\x01x\x09\x01", timestamp(3), text),
		"[{{5 0} 0 1 1} {{6 0} -1 0 2}] <nil> {5 0}": fileOf(redis, "\x1b\x01s", someEntries, "\x05\x00\x06\x00\x03\x01", group, "\x01\x01\x00\x00\x00"),
		"k: v= what modules have attached":           fileOf(redis, "\xf3\x01name\x02\x05\x00", text),
		"k: v= what the module AAAAAAAAA keeps":      fileOf(redis, "\xf7\x01\x02\x02\x05\x01x\x00", text),
		"k: v= the file has no checksum":             []byte(redis + text + "\xff\x00\x00\x00\x00\x00\x00\x00\x00"),
		"k: v=":                                      append(fileOf(redis, text), strings.Repeat("a1", 20)...),
		"14 more bytes follow the end":               append(fileOf(redis, text), "*1\r\n$4\r\nPING\r\n"...),
		"its type 25 is unknown":                     fileOf("VALKEY083\x19\x01k"),
		"its type 33 is unknown":                     fileOf(redis, "\x21\x01k"),
		"kept: v= k: v=":                             fileOf(redis, "\xf1\x00\x04kept\x01v", text),
		`type "path hash" k: v=`:                     fileOf("VALKEY081\x17\x01p\x02\x01a\x01\x01f\x01v\x03a/b\x02\x01f\xc0\x07\x01g\x00", text),
		`type "set with members that expire" k: v=`:  fileOf("VALKEY082\x18\x01s\x02\x01a", timestamp(3), "\xc0\x07", timestamp(4), text),
		"taking over slots":                          fileOf("VALKEY080\xf3"),
		"before 2.6":                                 []byte("REDIS0003\xff"),
	}
}

func TestFileIsReadWholeOrSaysWhatItLeavesOut(t *testing.T) {
	for want, data := range laterForms() {
		if got := describe(data); !strings.Contains(got, want) {
			t.Errorf("got %s\nwant %s", got, want)
		}
	}
}

func TestFileSaysThatItMayLackWrites(t *testing.T) {
	const key = "\x00\x01k\x01v"
	for record, want := range map[string]Doubts{
		"\xfa\x08aof-base\xc0\x00":     {},
		"\xfa\x08aof-base\xc0\x01":     {IsBase: true},
		"\xfa\x0caof-preamble\xc0\x01": {IsBase: true},
		"\xf4\x01\x01\x00":             {IsShard: true},
		"\xfa\x09slot-info\x051,1,0":   {IsShard: true},
	} {
		data := fileOf("REDIS0012", record, key)
		rest, err := scan(data, func(*Key) error { return nil })
		if err != nil || rest.Doubts != want || rest.Warnings != nil {
			t.Errorf("%q: %+v, %v", record, rest, err)
		}
		if got := DoubtsOf(data[:signatureBytes+len(record)+1]); got != want {
			t.Errorf("%q: the beginning has %+v", record, got)
		}
	}
}

func liveBytes() int64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

func TestHugeCollectionTakesLittleMemory(t *testing.T) {
	const n = 200_000
	list, entries, value := NewWriter(TypeList, n), new(StreamWriter), []byte(strings.Repeat("v", 30))
	group := Group{Consumers: []Consumer{{Name: []byte("a")}, {Name: []byte("b")}}}
	for i := range uint64(n) {
		list.Member(value, nil, 0)
		entries.Entry(ID{i + 1, 0}, [][]byte{value, value})
		group.Pending = append(group.Pending, Pending{ID: ID{i + 1, 0}, Consumer: int(i % 2)})
	}
	for _, payload := range [][]byte{list.Payload(), entries.Payload(&Stream{Last: ID{n, 0}, Added: n, Groups: []Group{group}})} {
		data := fileOf("REDIS0010", string(payload[:1]), "\x01k", string(payload[1:len(payload)-dumpFooter]))
		before, seen := liveBytes(), 0
		_, err := scan(data, func(k *Key) error {
			var pending *PendingReader
			if k.Type == TypeStream {
				pending = k.ReadPending(0)
			}
			return k.Each(func(m Member) error {
				if pending != nil {
					if next, err := pending.Next(1); len(next) != 1 || next[0].ID != m.ID || next[0].Consumer != seen%2 {
						return fmt.Errorf("entry %v: %v, %w", m.ID, next, err)
					}
				}
				seen++
				if seen == n-1 && liveBytes()-before > 2<<20 {
					return fmt.Errorf("%d bytes are in use", liveBytes()-before)
				}
				return nil
			})
		})
		if err != nil || seen != n {
			t.Errorf("form %d: %d members, %v", payload[0], seen, err)
		}
		runtime.KeepAlive(payload)
	}
}

func TestDamagedStreamTakesLittleMemory(t *testing.T) {
	const stream, endless, empty = "REDIS0010\x13\x01s", "\x80\xff\xff\xff\xff", "\x00\x00\x00\x00\x00\x00\x00\x00\x00"
	zeros := strings.Repeat("\x00", 8<<20)
	var header, names listpack
	header.number(1)
	header.number(0)
	header.number(1 << 32)
	for range len(zeros) / 2 {
		names.number(0)
	}
	for what, data := range map[string][]byte{
		"groups":    fileOf(stream, empty, endless, zeros),
		"consumers": fileOf(stream, empty, "\x01\x01g\x00\x00\x00\x00", endless, zeros),
		"fields":    fileOf(stream, "\x01\x10", raw(1, 0), string(appendListpack(nil, &header, &names))),
	} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, err := scan(data, ignore)
		runtime.ReadMemStats(&after)
		if taken := after.TotalAlloc - before.TotalAlloc; err == nil || taken > 2*uint64(len(data)) {
			t.Errorf("endless %s: %d bytes for a file of %d, and the error %v", what, taken, len(data), err)
		}
	}
}

// FuzzFile reads arbitrary bytes. Each key that Scan passes on must be readable, and its payload
// must have the same members.
func FuzzFile(f *testing.F) {
	for _, files := range []map[string][]byte{recorded(f), laterForms()} {
		for _, data := range files {
			f.Add(data)
		}
	}
	show := func(m Member) string { return fmt.Sprintf("%q %q %v %q", m.Name, m.Value, m.Score, m.Fields) }
	f.Fuzz(func(t *testing.T, data []byte) {
		_, err := scan(data, func(k *Key) error {
			if k.Unsupported != "" || k.Len == 0 || k.Size > 1<<20 {
				return nil
			}
			var want, got []string
			err := k.Each(func(m Member) error {
				want = append(want, show(m))
				return nil
			})
			if err != nil {
				t.Fatal(err)
			}
			payload, err := k.Payload()
			if k.Type == TypeString || payload == nil {
				return err
			}
			_, err = Read(payload, 1<<30, Visitor{
				Member: func(name, value []byte, score float64) {
					got = append(got, show(Member{Name: name, Value: value, Score: score}))
				},
				Entry: func(_ ID, fields [][]byte) { got = append(got, show(Member{Fields: fields})) },
			})
			if err != nil || !Valid(payload) || !slices.Equal(got, want) {
				t.Fatalf("key %q: %q came back as %q, %v", k.Name, want, got, err)
			}
			return nil
		})
		if err != nil && !placeInFile.MatchString(err.Error()) {
			t.Errorf("no place: %v", err)
		}
	})
}

func TestOneBadKeyLeavesTheRestOfTheFileReadable(t *testing.T) {
	const tooLong = "it has a string of 67108865 bytes"
	huge := string(appendString(nil, make([]byte, MaxStringBytes+1)))
	compressed := "\xc3" + string(appendLength(appendLength(nil, 1<<20), MaxStringBytes+1)) + strings.Repeat("x", 1<<20)
	entries, _ := strings.CutSuffix(someEntries, "\x02\x07\x01")
	for _, c := range []struct{ record, value, want string }{
		{"\x04\x01b\x01\x01f", huge, tooLong},
		{"\x04\x01b\x01\x01f", compressed, tooLong},
		{"\x00\x01b", compressed, tooLong},
		{"\x12\x01b\x01\x02", compressed, tooLong},
		{"\x0f\x01b\x01\x10" + raw(5, 0), compressed + "\x01\x05\x00\x00", tooLong},
		{"\x10\x01b", listpackOf("a field without a value"), "b:its value is not consistent"},
		{"\x0f\x01b", entries + "\x09\x07\x01\x00", "counters do not match its 2 entries"},
		{"\x0f\x01b", entries + "\x02\x06\x00\x00", "counters do not match its 2 entries"},
	} {
		data := fileOf("REDIS0010", c.record, c.value, "\x00\x01k\x01v")
		if got := describe(data); !strings.Contains(got, c.want) || !strings.Contains(got, " k: v=") {
			t.Errorf("%q: %s, want %s", c.record, got, c.want)
		}
		_, err := scan(data, func(k *Key) error {
			if k.Type != TypeStream || k.Unsupported != "" {
				return nil
			}
			payload, _ := k.Payload() // Read refuses a missing one
			_, err := Read(payload, 1<<20, Visitor{})
			return err
		})
		if err != nil {
			t.Errorf("%q: RESTORE would refuse the stream: %v", c.record, err)
		}
	}
}
