package keydir

import (
	"encoding/binary"

	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// record is one key in an arena. The slot that points to it says where the value is on disk. The
// record has the rest:
//
//	0  size on disk u32
//	4  u64: version in the upper 56 bits, then 4 bits of kind, and 4 of flags
//	12 key length u16
//	14 expiry i64, if flagExpires; then the key
//
// The fields are little-endian, and not aligned, which saves two bytes of padding per key.
type record []byte

const (
	sizeAt      = 0
	versionAt   = 4
	keyLenAt    = 12
	headerBytes = 14
	expiryBytes = 8

	maxKeyBytes = 1<<16 - 1 // the key length is a uint16
	maxVersion  = 1<<56 - 1
)

const (
	flagExpires   = 1 << iota // an expiry precedes the key
	flagTombstone             // Item.Tombstone

	kindShift = 4
)

func recordBytes(keyLen int, expires bool) int {
	if expires {
		return headerBytes + expiryBytes + keyLen
	}
	return headerBytes + keyLen
}

func (r record) flags() byte     { return r[versionAt] }
func (r record) expires() bool   { return r.flags()&flagExpires != 0 }
func (r record) tombstone() bool { return r.flags()&flagTombstone != 0 }

// bytes is the length of the record at the start of r.
func (r record) bytes() int {
	return recordBytes(int(binary.LittleEndian.Uint16(r[keyLenAt:])), r.expires())
}

func (r record) key() []byte {
	at := headerBytes
	if r.expires() {
		at += expiryBytes
	}
	end := at + int(binary.LittleEndian.Uint16(r[keyLenAt:]))
	return r[at:end:end]
}

// load stores the item of a slot in *it, without Stale. r must be the record that the slot points to.
func (s *slot) load(r record, it *Item) {
	word := binary.LittleEndian.Uint64(r[versionAt:])
	it.Segment, it.Offset, it.Size = s.segment, s.offset, binary.LittleEndian.Uint32(r[sizeAt:])
	it.Version, it.Tombstone = word>>8, word&flagTombstone != 0
	it.Kind, it.ExpireAt = keyspace.Kind(byte(word)>>kindShift), 0
	if word&flagExpires != 0 {
		it.ExpireAt = int64(binary.LittleEndian.Uint64(r[headerBytes:]))
	}
}

// setItem writes everything but the key and its length. r must have room for an expiry if the item
// has one, and no such room otherwise.
func (s *slot) setItem(r record, it *Item) {
	s.segment, s.offset = it.Segment, it.Offset
	binary.LittleEndian.PutUint32(r[sizeAt:], it.Size)
	word := it.Version<<8 | uint64(it.Kind)<<kindShift
	if it.Tombstone {
		word |= flagTombstone
	}
	if it.ExpireAt != 0 {
		word |= flagExpires
		binary.LittleEndian.PutUint64(r[headerBytes:], uint64(it.ExpireAt))
	}
	binary.LittleEndian.PutUint64(r[versionAt:], word)
}

// setKey writes the key and its length. Call setItem first: the key begins after the expiry, if
// there is one.
func (r record) setKey(key []byte) {
	binary.LittleEndian.PutUint16(r[keyLenAt:], uint16(len(key)))
	copy(r.key(), key)
}
