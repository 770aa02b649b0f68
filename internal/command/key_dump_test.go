package command_test

import (
	"encoding/binary"
	"hash/crc64"
	"math"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/internal/command"
)

var payloadTable = crc64.MakeTable(0x95ac9329ac4bc9b5)

// payloadOf adds the version of Redis 7.4 and the checksum to a value.
func payloadOf(value string) string {
	b := append([]byte(value), 12, 0)
	return string(binary.LittleEndian.AppendUint64(b, ^crc64.Update(math.MaxUint64, payloadTable, b)))
}

func TestRefusedPayloadLeavesTheKeyAlone(t *testing.T) {
	s := newRunner(t)
	s.do("SET", "k", "old")
	const noEntries, noTime = "\x0f\x00\x00\x00\x00", "\x00\x00\x00\x00\x00\x00\x00\x00"
	// 120 KB that unpack to 10 MB.
	bomb := "\xc3\x80\x00\x01\xd4\xc2\x80\x00\xa1\x22\x01\x00a" + strings.Repeat("\xe0\xff\x00", 40_000)
	for value, want := range map[string]string{
		"\x07module":                   "a value of a module is not supported",
		"\x16hash":                     "a hash with fields that expire, in the form of Valkey",
		"\x63what":                     "unknown type 99",
		"\x01\x02\x01a":                "Bad data format",
		"\x02\x02\x01a\x01a":           "Bad data format",
		"\x04\x02\x01f\x01a\x01f\x01b": "Bad data format",
		"\x03\x02\x01m\x011\x01m\x012": "Bad data format",
		"\x03\x02\x01m\x011\x01m\x011": "Bad data format",
		"\x01\x01" + bomb:              "exceeds maximum allowed size",
		noEntries + "\x02" + strings.Repeat("\x01g\x00\x00\x00\x00", 2):                    "Bad data format",
		noEntries + "\x01\x01g\x00\x00\x00\x02" + strings.Repeat("\x01c"+noTime+"\x00", 2): "Bad data format",
	} {
		if reply := s.try("RESTORE", "k", 0, payloadOf(value), "REPLACE"); !reply.IsErr() || !strings.Contains(reply.Text(), want) {
			t.Errorf("%.40q: %v, want %s", value, reply, want)
		}
		if got := s.do("GET", "k"); string(got.Bytes()) != "old" {
			t.Fatalf("%.40q: the key is %v", value, got)
		}
	}
}

// FuzzRestore restores arbitrary values. One that is accepted must survive DUMP and RESTORE, and
// its consumers must be able to go on.
func FuzzRestore(f *testing.F) {
	f.Add("\x04\x01\x01f\x01v")
	f.Add("\x03\x02\x01m\x011\x01n\xfe")
	const id = "\x00\x00\x00\x00\x00\x00\x00\x05\x00\x00\x00\x00\x00\x00\x00\x00"
	const time = "\x09\x00\x00\x00\x00\x00\x00\x00"
	f.Add("\x0f\x01\x10" + id + "\x1d\x1d\x00\x00\x00\x0a\x00\x01\x01\x00\x01\x01\x01\x81f\x02\x00\x01\x02\x01\x00\x01\x00\x01\x81a\x02\x04\x01\xff" +
		"\x01\x05\x00\x01\x01g\x05\x00\x01" + id + time + "\x03\x01\x01c" + time + "\x01" + id)
	f.Fuzz(func(t *testing.T, value string) {
		s := newRunner(t)
		if s.try("RESTORE", "a", 5000, payloadOf(value)).IsErr() {
			return
		}
		dump := string(s.do("DUMP", "a").Bytes())
		s.do("RESTORE", "b", 0, dump)
		if again := string(s.do("DUMP", "b").Bytes()); again != dump || s.do("PTTL", "a").Int() != 5000 {
			t.Fatalf("%q became %q", dump, again)
		}
		if s.do("TYPE", "a").Text() != "stream" {
			return
		}
		for _, g := range s.do("XINFO", "GROUPS", "a").Elems() {
			name := string(g.Elems()[1].Bytes())
			s.do("XREADGROUP", "GROUP", name, "c", "STREAMS", "a", "a", 0, ">")
			s.do("XAUTOCLAIM", "a", name, "d", 0, 0)
			s.do("XGROUP", "DELCONSUMER", "a", name, "d")
		}
		if s.do("XINFO", "STREAM", "a", "FULL").Kind() != command.KindMap {
			t.Error("the stream has no description")
		}
	})
}
