package disk

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"math"
	"slices"
	"testing"

	"github.com/raftcask/raftcask/internal/sys/vfs"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

func encodeBatch(term uint64, records ...*Record) []byte {
	b := make([]byte, BatchHeaderBytes)
	PutBatchHeader(b, uint32(len(records)), term, 99)
	for _, r := range records {
		b = AppendRecord(b, r.Flags, r.Key, r.Value, r.ExpireAt, r.version)
	}
	return b
}

// FuzzBatch: any bytes are parsed as a batch or refused. A parsed batch encodes to the same bytes.
func FuzzBatch(f *testing.F) {
	f.Add(encodeBatch(3, &Record{Flags: FlagExpiry, Key: []byte("key"), Value: []byte("value"), ExpireAt: 12345}, &Record{Flags: FlagDelete, Key: []byte("other")}))
	f.Add([]byte{batchFormat})
	f.Fuzz(func(t *testing.T, data []byte) {
		again := bytes.Clone(data)
		if len(again) > BatchHeaderBytes {
			again = again[:BatchHeaderBytes]
		}
		err := EachRecord(data, func(_ int, r Record) {
			again = AppendRecord(again, r.Flags, r.Key, r.Value, r.ExpireAt, r.version)
		})
		if err == nil && !bytes.Equal(again, data) {
			t.Fatalf("%x parses, and encodes to %x", data, again)
		}
	})
}

// FuzzFrames: any bytes after a segment's header are read as frames, as the end, or as damage. The
// reader never panics, and never loops.
func FuzzFrames(f *testing.F) {
	data := encodeBatch(0, &Record{Key: []byte("key"), Value: []byte("value")})
	h := FrameHeader{Index: 1, Kind: KindData, Count: 1}
	first := AppendFrame(nil, &h, 7, SegmentHeaderBytes, 7, data, nil)
	h2 := FrameHeader{Index: 2, Kind: 5}
	f.Add(AppendFrame(first, &h2, 7, SegmentHeaderBytes+int64(len(first)), h.CRC, []byte("data"), []byte("ext")))
	PutBatchHeader(data, math.MaxUint32, 0, 0) // claims more records than there is memory for
	f.Add(AppendFrame(nil, &FrameHeader{Index: 1, Kind: KindData}, 7, SegmentHeaderBytes, 7, data, nil))
	f.Fuzz(func(t *testing.T, data []byte) {
		file := append(make([]byte, SegmentHeaderBytes), data...)
		r := NewFrameReader(bytes.NewReader(file), "fuzz", 7, int64(len(file)))
		for end := int64(SegmentHeaderBytes); ; {
			fr, err := r.Next()
			if err != nil {
				if !errors.Is(err, io.EOF) && !errors.Is(err, ErrCorrupt) {
					t.Fatal(err)
				}
				return
			}
			if fr.Offset != end || fr.End() <= end {
				t.Fatalf("a frame from %d to %d follows offset %d", fr.Offset, fr.End(), end)
			}
			end = fr.End()
			seg := &Segment{Kind: LogSegment}
			_ = new(Entry).ParseFrame(seg.Kind, &fr)
		}
	})
}

// FuzzManifest: any bytes are refused, or decode to a manifest that can be encoded.
func FuzzManifest(f *testing.F) {
	m := Manifest{Format: ManifestFormat, StoreID: NewUID(), NextID: 2, Active: 1, Segments: []SegmentMeta{{ID: 1, Kind: LogSegment}}}
	data, err := EncodeManifest(&m)
	must(f, err)
	f.Add(data)
	f.Fuzz(func(t *testing.T, data []byte) {
		m, err := DecodeManifest(data)
		if err != nil {
			return
		}
		_, err = EncodeManifest(m)
		must(t, err)
	})
}

// FuzzHint: any bytes are read as a hint file or refused.
func FuzzHint(f *testing.F) {
	fs := simdisk.NewMem()
	seg, err := CreateSegment(fs, ".", 1, LogSegment, NewUID())
	must(f, err)
	h := FrameHeader{Index: 1, Term: 1, Kind: KindData, Count: 1}
	frame := AppendFrame(nil, &h, seg.Seed, SegmentHeaderBytes, seg.Seed, encodeBatch(1, &Record{Key: []byte("key")}), nil)
	_, err = seg.File.WriteAt(frame, SegmentHeaderBytes)
	seg.Size.Add(int64(len(frame)))
	must(f, errors.Join(err, WriteHint(fs, ".", seg, nil)))
	data, err := vfs.ReadFile(fs, HintName(".", 1))
	must(f, err)
	f.Add(data)
	f.Add(slices.Concat(data[:104], make([]byte, 12), data[116:])) // without a mark
	f.Fuzz(func(t *testing.T, data []byte) {
		fs := simdisk.NewMem()
		if data = slices.Clone(data); len(data) >= hintHeaderBytes { // let any header pass its CRC
			binary.LittleEndian.PutUint32(data[124:], crc32.Checksum(data[:124], Castagnoli))
		}
		must(t, vfs.WriteFileSync(fs, HintName(".", 1), data))
		h, err := OpenHint(fs, ".", seg)
		if err != nil {
			return
		}
		_ = h.Each(func(k Change) {
			if len(k.Key) == 0 {
				t.Fatal("a hint gave an empty key")
			}
		}, func(Place) {})
		h.Close()
	})
}

// FuzzWalkerSurvivesAnyBytes: a walk over any bytes ends. The frames and the damage that it reports
// cover the file without a gap, and no record reaches beyond its frame. The test overwrites a part
// of a sound segment with arbitrary bytes.
func FuzzWalkerSurvivesAnyBytes(f *testing.F) {
	fs := simdisk.NewMem()
	var prev uint32
	seg, err := CreateSegment(fs, "", 1, LogSegment, NewUID())
	must(f, err)
	sound, err := vfs.ReadFile(fs, seg.Name)
	must(f, err)
	prev = seg.Seed
	for i := uint64(1); i <= 5; i++ {
		batch := encodeBatch(1, &Record{Key: []byte("key"), Value: []byte("some value")})
		h := FrameHeader{Index: i, Term: 1, Kind: KindData, Count: 1, Synced: uint64(len(sound))}
		sound = AppendFrame(sound, &h, seg.Seed, int64(len(sound)), prev, batch, nil)
		prev = h.CRC
	}
	must(f, seg.File.Close())
	f.Add(uint16(0), []byte{}, false)
	f.Add(uint16(64), make([]byte, 60), false)
	f.Add(uint16(64+52), []byte{1, 2, 3, 4}, true)
	f.Add(uint16(64+56+30), []byte{0xff, 0xff, 0xff, 0xff}, false)
	f.Add(uint16(200), sound[64:190], true)
	f.Fuzz(func(t *testing.T, at uint16, patch []byte, tail bool) {
		data := slices.Clone(sound)
		if int(at) < len(data) {
			copy(data[at:], patch)
		}
		fs := simdisk.NewMem()
		must(t, vfs.WriteFileSync(fs, "seg", data))
		file, err := fs.OpenRead("seg")
		must(t, err)
		next := int64(SegmentHeaderBytes)
		w := &Walker{Seg: &Segment{Name: "seg", File: file, Kind: LogSegment, Seed: seg.Seed}, Limit: int64(len(data)), Tail: tail}
		w.Frame = func(f *Frame, p *Entry) error {
			if f.Offset != next {
				t.Fatalf("a frame at %d, the last thing ended at %d", f.Offset, next)
			}
			next = f.End()
			checkRecords(t, p)
			return nil
		}
		w.Damage = func(d Damage, p *Entry) error {
			if d.Offset != next || d.Bytes <= 0 {
				t.Fatalf("%v over %d bytes, the last thing ended at %d", d, d.Bytes, next)
			}
			next += d.Bytes
			if p != nil {
				checkRecords(t, p)
			}
			return nil
		}
		end, err := w.Walk()
		must(t, err)
		if end != next || end > int64(len(data)) || (!tail && end != int64(len(data))) {
			t.Fatalf("the walk ended at %d of %d, what it gave ends at %d", end, len(data), next)
		}
		must(t, file.Close())
	})
}

func checkRecords(t *testing.T, p *Entry) {
	t.Helper()
	for _, r := range p.Records {
		if int64(r.Offset) < p.Start+FrameHeaderBytes || int64(r.Offset)+int64(r.Size) > p.End {
			t.Fatalf("a record at %d of %d bytes in a frame from %d to %d", r.Offset, r.Size, p.Start, p.End)
		}
	}
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
