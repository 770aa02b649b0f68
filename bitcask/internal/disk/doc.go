// Package disk reads and writes the files of a store: segments, their hints, and the manifest that
// names them. It distinguishes damage from a torn tail, which a crash leaves (torntail.go). Package
// engine decides which files belong to the store, and deletes the others.
//
//	seg, err := disk.OpenSegment(fs, dir, meta)
//	err = seg.Scan(func(f *disk.Frame, e *disk.Entry) error { ... })
//
// Scan stops at the first damaged place. A Walker can continue after it.
//
// All integers are little-endian, and every CRC is CRC32C (Castagnoli).
//
// # Manifest
//
// MANIFEST is the line "raftcask manifest 1 length <bytes> crc32c <hex>", followed by that many
// bytes of JSON (type Manifest).
//
// # Segments
//
// A segment is a header of 64 bytes and frames:
//
//	0  "RCASKSEG"          32 store id (16)
//	8  format u16 = 1      48 created, ms since 1970, u64
//	10 kind u8: 1 log,     56 zero u32
//	   2 merged            60 CRC of bytes 0 to 59: the seed of the frames' CRCs
//	11 zero (5)
//	16 uid (16): identifies the content, also in copies
//
// A frame is one log entry, or a group of merged records. Zeros pad it to a multiple of 8 bytes:
//
//	0  payload length u32         40 kind u8: 0 data, 255 merged records, else opaque
//	4  extension length u32       41 zero (3)
//	8  index u64                  44 number of records u32
//	16 term u64                   48 CRC of the seed u32, the frame's offset u64
//	24 applied u64: committed        and bytes 0 to 47
//	   index when written         52 CRC of bytes 0 to 51 and 56 to the end, continuing
//	32 synced u64: the file was      the previous frame's CRC (first frame: the seed)
//	   synced up to this offset   56 payload: data, then extension
//
// The data of kind 0 is a batch: format u8 = 1, zero (3), number of records u32, term u64 (0: any),
// leader time in ms u64, records. The data of kind 255 has only the records.
//
// A record is one key:
//
//	0  CRC of all that follows    6  key length u16
//	4  flags u8: 1 delete,        8  value length u32
//	   2 expiry, 4 clear,         12 expiry in ms since 1970 u64, if flagged
//	   8 version, 16×kind            version u64, if flagged
//	5  zero u8                       key, value
//
// The version is the index of the log entry that wrote the record. Only records in merged segments
// contain it. A record with the flag "clear" deletes all keys that earlier entries wrote. It has no
// key, and is the first in its batch. The kind is a keyspace.Kind. It is 0 for a string, and in a
// record that deletes.
//
// # Hints
//
// A hint is a header of 128 bytes and blocks:
//
//	0  "RCASKHNT"              64 version of the last clear u64
//	8  format u16 = 1          72 last term u64
//	10 zero (6)                80 highest leader time u64
//	16 uid of the segment      88 zero u64
//	32 segment size u64        96 hint size u64
//	40 number of keys u64      104 offset of the last frame u64
//	48 number of places u64    112 CRC of the last frame u32 (its bytes 52 to 55)
//	56 index of the first      116 zero (8)
//	   entry u64               124 CRC of bytes 0 to 123
//
// Bytes 104 to 115 are the mark, which ties the hint to the contents of a log segment. They are
// zero for a merged segment. Releases up to 0.12 write zeros there, and ignore a mark.
//
// A block is: payload length u32, kind u32, CRC u32 of these two and the payload, payload.
//
// The payload of kind 1 has keys: flags u8, key length u16, record offset u32, record size u32,
// version u64, expiry u64, key. The payload of kind 2 has the places of the frames in a log
// segment: frame offset/8 u32, CRC of the previous frame u32.
package disk
