package disk

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"github.com/raftcask/raftcask/internal/data/keyspace"
)

const (
	// MaxKeyBytes is 64 KiB - 1: a record keeps the key's length in a uint16.
	MaxKeyBytes = 64<<10 - 1
	// MaxValueBytes is the size of the largest value that any store can hold.
	MaxValueBytes = 64 << 20
)

// Sizes in bytes, and the format of a batch.
const (
	BatchHeaderBytes  = 24
	RecordHeaderBytes = 12
	VersionBytes      = 8 // in a record with FlagVersion

	batchFormat = 1
)

// Flags say what a record does.
type Flags uint8

// The flags of a record.
const (
	FlagDelete  Flags = 1 << iota // deletes the key
	FlagExpiry                    // an 8-byte expiry time follows the header
	FlagClear                     // deletes all older keys; a record with this flag has no key and comes first in its batch
	FlagVersion                   // an 8-byte version follows; only in merged segments

	// FlagsOfKind are the upper four bits, which hold the keyspace.Kind of a put.
	FlagsOfKind Flags = 0xf0
)

// KindFlags returns the flags that stand for a kind.
func KindFlags(kind keyspace.Kind) Flags { return Flags(kind) << 4 }

// Kind returns what the record holds.
func (f Flags) Kind() keyspace.Kind { return keyspace.Kind(f >> 4) }

// Known reports whether any version writes these flags.
func (f Flags) Known() bool {
	kind := f.Kind()
	if kind == keyspace.String {
		return true
	}
	if f&(FlagDelete|FlagClear) != 0 {
		return false
	}
	return kind.Collection() || kind == keyspace.Trash || kind == keyspace.Node
}

// Castagnoli is the table of every CRC on disk.
var Castagnoli = crc32.MakeTable(crc32.Castagnoli)

// PutBatchHeader encodes the header of a batch. The batch is valid only in the given term; 0 means
// any term. leaderTime is in ms since 1970.
func PutBatchHeader(b []byte, count uint32, term uint64, leaderTime int64) {
	clear(b[:BatchHeaderBytes])
	b[0] = batchFormat
	binary.LittleEndian.PutUint32(b[4:], count)
	binary.LittleEndian.PutUint64(b[8:], term)
	binary.LittleEndian.PutUint64(b[16:], uint64(leaderTime))
}

// BatchTerm returns the term in which an encoded batch is valid, 0 for any. ok is false if data is
// not a batch.
func BatchTerm(data []byte) (term uint64, ok bool) {
	if len(data) < BatchHeaderBytes || data[0] != batchFormat {
		return 0, false
	}
	return binary.LittleEndian.Uint64(data[8:]), true
}

func batchTime(data []byte) int64   { return int64(binary.LittleEndian.Uint64(data[16:])) }
func batchCount(data []byte) uint32 { return binary.LittleEndian.Uint32(data[4:]) }

// Record is one decoded record. Key and Value alias the encoded bytes.
type Record struct {
	Flags    Flags
	Key      []byte
	Value    []byte
	ExpireAt int64
	version  uint64 // only with FlagVersion
	Size     int    // of the encoding, in bytes
}

// AppendRecord appends an encoded record to dst.
func AppendRecord(dst []byte, flags Flags, key, value []byte, expireAt int64, version uint64) []byte {
	start := len(dst)
	dst = append(dst, 0, 0, 0, 0, byte(flags), 0, 0, 0, 0, 0, 0, 0)
	binary.LittleEndian.PutUint16(dst[start+6:], uint16(len(key)))
	binary.LittleEndian.PutUint32(dst[start+8:], uint32(len(value)))
	if flags&FlagExpiry != 0 {
		dst = binary.LittleEndian.AppendUint64(dst, uint64(expireAt))
	}
	if flags&FlagVersion != 0 {
		dst = binary.LittleEndian.AppendUint64(dst, version)
	}
	dst = append(dst, key...)
	dst = append(dst, value...)
	binary.LittleEndian.PutUint32(dst[start:], crc32.Checksum(dst[start+4:], Castagnoli))
	return dst
}

// ParseRecord checks and decodes the record at the start of b.
func ParseRecord(b []byte) (Record, error) {
	if len(b) < RecordHeaderBytes {
		return Record{}, fmt.Errorf("record header cut off after %d bytes", len(b))
	}
	flags := Flags(b[4])
	if !flags.Known() || b[5] != 0 {
		return Record{}, fmt.Errorf("unknown record flags %#x", b[4])
	}
	at, keyLen, size := recordLengths(b)
	if size > len(b) {
		return Record{}, fmt.Errorf("record of %d bytes is longer than the %d there are", size, len(b))
	}
	if got, want := crc32.Checksum(b[4:size], Castagnoli), binary.LittleEndian.Uint32(b); got != want {
		return Record{}, fmt.Errorf("record checksum is %08x, should be %08x", got, want)
	}
	r := Record{Flags: flags, Size: size, Key: b[at : at+keyLen : at+keyLen], Value: b[at+keyLen : size : size]}
	at = RecordHeaderBytes
	if flags&FlagExpiry != 0 {
		r.ExpireAt = int64(binary.LittleEndian.Uint64(b[at:]))
		at += 8
	}
	if flags&FlagVersion != 0 {
		r.version = binary.LittleEndian.Uint64(b[at:])
	}
	if (keyLen == 0) != (flags&FlagClear != 0) {
		return Record{}, fmt.Errorf("record has a key of %d bytes and flags %#x", keyLen, flags)
	}
	return r, nil
}

// ValueLen returns the length of the value in a record of the given size. merged says whether the
// record is in a merged segment.
func ValueLen(size uint32, keyLen int, expireAt int64, merged bool) int {
	n := int(size) - RecordHeaderBytes - keyLen
	if expireAt != 0 {
		n -= 8
	}
	if merged {
		n -= 8
	}
	return n
}

// EachRecord calls fn for each record of an encoded batch. off is the record's offset in data.
func EachRecord(data []byte, fn func(off int, r Record)) error {
	if len(data) < BatchHeaderBytes {
		return fmt.Errorf("batch header cut off after %d bytes", len(data))
	}
	if data[0] != batchFormat || data[1]|data[2]|data[3] != 0 {
		return fmt.Errorf("unknown batch format % x", data[:4])
	}
	return eachRecord(data, BatchHeaderBytes, batchCount(data), fn)
}

// eachRecord calls fn for each record in data[off:]. It fails if data[off:] is not exactly count
// records.
func eachRecord(data []byte, off int, count uint32, fn func(off int, r Record)) error {
	for n := range count {
		r, err := ParseRecord(data[off:])
		if err != nil {
			return fmt.Errorf("record %d of %d: %w", n, count, err)
		}
		if r.Flags&FlagClear != 0 && n != 0 {
			return fmt.Errorf("record %d of %d: a clear must come first", n, count)
		}
		fn(off, r)
		off += r.Size
	}
	if off != len(data) {
		return fmt.Errorf("there are %d bytes after %d records", len(data)-off, count)
	}
	return nil
}

// recordLengths returns the offset and length of the key, and the size of the whole record, as the
// record's header says. It does not check the CRC.
func recordLengths(b []byte) (at, keyLen, size int) {
	at = RecordHeaderBytes
	if Flags(b[4])&FlagExpiry != 0 {
		at += 8
	}
	if Flags(b[4])&FlagVersion != 0 {
		at += 8
	}
	keyLen = int(binary.LittleEndian.Uint16(b[6:]))
	return at, keyLen, at + keyLen + int(binary.LittleEndian.Uint32(b[8:]))
}
