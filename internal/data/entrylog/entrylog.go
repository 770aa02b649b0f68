// Package entrylog is the form in which log entries travel to a backup that follows a cluster, and
// lie in its files. Records follow each other without padding:
//
//	index u64 | term u64 | time i64 | length u32 | CRC of the data u32 | CRC of these 32 bytes u32 | data
//
// Numbers are little-endian, and the CRCs are CRC-32C. The header has a CRC of its own, so that a
// damaged length cannot make a file look as if its last write had been interrupted.
package entrylog

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
)

const (
	// HeaderBytes is what a record takes besides its data.
	HeaderBytes = 36
	// MaxDataBytes is the size of the largest entry that an engine stores.
	MaxDataBytes = 80 << 20
)

// ErrDamaged means that bytes are no record, nor the beginning of one.
var ErrDamaged = errors.New("a checksum is wrong")

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Record is one applied entry.
type Record struct {
	Index, Term uint64
	Time        int64  // of day when the leader made the entry, in Unix ms; 0 if it has none
	Data        []byte // an encoded batch of the engine; empty if the entry changes nothing
}

// Append appends a record to dst.
func Append(dst []byte, r Record) []byte {
	le, start := binary.LittleEndian, len(dst)
	dst = le.AppendUint64(le.AppendUint64(le.AppendUint64(dst, r.Index), r.Term), uint64(r.Time))
	dst = le.AppendUint32(le.AppendUint32(dst, uint32(len(r.Data))), crc32.Checksum(r.Data, castagnoli))
	return append(le.AppendUint32(dst, crc32.Checksum(dst[start:], castagnoli)), r.Data...)
}

// Read reads one record. It returns io.EOF at the end, and io.ErrUnexpectedEOF if the input ends
// inside a record.
func Read(in io.Reader) (Record, error) {
	var h [HeaderBytes]byte
	if _, err := io.ReadFull(in, h[:]); err != nil {
		return Record{}, err
	}
	le := binary.LittleEndian
	length := int64(le.Uint32(h[24:]))
	if crc32.Checksum(h[:32], castagnoli) != le.Uint32(h[32:]) || length > MaxDataBytes {
		return Record{}, ErrDamaged
	}
	data := bytes.NewBuffer(make([]byte, 0, min(length, 1<<20)+bytes.MinRead))
	if _, err := io.CopyN(data, in, length); errors.Is(err, io.EOF) {
		return Record{}, io.ErrUnexpectedEOF
	} else if err != nil {
		return Record{}, err
	}
	if crc32.Checksum(data.Bytes(), castagnoli) != le.Uint32(h[28:]) {
		return Record{}, ErrDamaged
	}
	return Record{le.Uint64(h[0:]), le.Uint64(h[8:]), int64(le.Uint64(h[16:])), data.Bytes()}, nil
}
