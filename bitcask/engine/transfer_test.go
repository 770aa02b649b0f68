package engine

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"log/slog"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
	"github.com/raftcask/raftcask/internal/sys/vfs"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// mixedEntry returns an entry that sets and deletes some of a number of keys, perhaps one of them
// twice. Half of the values expire soon.
func mixedEntry(rng *rand.Rand, index uint64, keys int) Entry {
	var b Batch
	b.Reset(1, int64(index))
	for range 1 + rng.IntN(20) {
		key := fmt.Appendf(nil, "k%d", rng.IntN(keys))
		if rng.IntN(3) == 0 {
			_ = b.Delete(key)
		} else {
			_ = b.Put(key, fmt.Appendf(nil, "%d", rng.Uint64()), int64(rng.IntN(2))*(int64(index)+50))
		}
	}
	return Entry{Index: index, Term: 1, Kind: KindData, Data: b.Detach()}
}

func beginTransfer(t *testing.T, s *Store) *Transfer {
	t.Helper()
	transfer, err := s.BeginTransfer(context.Background())
	must(t, err)
	return transfer
}

// bytesOf reads a transfer, and releases it.
func bytesOf(t *testing.T, transfer *Transfer) []byte {
	t.Helper()
	defer transfer.Release()
	stream, size, err := transfer.Stream([]byte("info"))
	must(t, err)
	b, err := io.ReadAll(stream)
	if err != nil || int64(len(b)) != size {
		t.Fatalf("the stream has %d bytes, promised %d: %v", len(b), size, err)
	}
	return b
}

// adoptStream returns a new store that has adopted a stream and was opened again, and what it has
// logged.
func adoptStream(t *testing.T, stream []byte) (*Store, string) {
	t.Helper()
	var log bytes.Buffer
	o := replicatedOptions(simdisk.NewMem())
	o.Logger = slog.New(slog.NewTextHandler(&log, nil))
	s := mustOpen(t, o)
	st, err := s.Receive(bytes.NewReader(stream), acceptAny)
	must(t, err)
	if string(st.Info()) != "info" {
		t.Errorf("the info is %q", st.Info())
	}
	must(t, s.Adopt(st, CheckpointInfo{Name: "name"}))
	must(t, s.Close())
	o.Logger = quiet
	return mustOpen(t, o), log.String()
}

func digestOf(t *testing.T, s *Store) Digest {
	t.Helper()
	d, err := s.Digest()
	must(t, err)
	return d
}

// busyContext runs a function whenever it is asked for its error.
type busyContext struct {
	context.Context //nolint:containedctx // it is a context
	do              func()
}

func (c busyContext) Err() error { c.do(); return nil }

// It commits and merges between the steps of the walk, and before the stream is read.
func TestTransferHasExactlyTheLiveRecordsBesideWritersAndMerges(t *testing.T) {
	rng, o := seeded(t), replicatedOptions(simdisk.NewMem())
	o.SegmentBytes = 32 << 10
	s, index := mustOpen(t, o), uint64(0)
	work := func() {
		index++
		commit(t, s, mixedEntry(rng, index, 3000))
		if rng.IntN(100) == 0 {
			s.ForgetBefore(index + 1)
			must(t, s.Merge(context.Background()))
		}
	}
	for range 3 {
		for range 300 {
			work()
		}
		want, keys := digestOf(t, s), s.Len()
		transfer, err := s.BeginTransfer(busyContext{context.Background(), work})
		must(t, errors.Join(err, transfer.Unmerged))
		if index < transfer.Index()+1000 {
			t.Fatal("nothing was written during the walk")
		}
		for range 200 {
			work()
		}
		to, logged := adoptStream(t, bytesOf(t, transfer))
		if got := digestOf(t, to); got != want || to.Len() != keys || strings.Contains(logged, "hint") {
			t.Fatalf("the receiver has %+v and %d keys, want %+v and %d; it logged %q", got, to.Len(), want, keys, logged)
		}
		for _, seg := range to.visible.liveSegments() {
			onlyLive := seg.records.Load() == seg.liveRecords.Load() && seg.tombstoneBytes.Load() == 0
			if !seg.active.Load() && (seg.Kind != disk.MergedSegment || !seg.hinted.Load() || !onlyLive) {
				t.Fatalf("segment %d is of kind %d, and has %d records, %d alive", seg.ID, seg.Kind, seg.records.Load(), seg.liveRecords.Load())
			}
		}
		checkAccounts(t, to)
	}
	s.ForgetBefore(index + 1)
	must(t, s.Merge(context.Background()))
	for id, seg := range s.visible.liveSegments() {
		if refs := seg.refs.Load(); refs != 1 {
			t.Errorf("segment %d has %d owners", id, refs)
		}
	}
}

func TestTransferOfValuesOfEverySize(t *testing.T) {
	for _, sizes := range [][]int{{}, {0}, {1, 7, 8, 9}, {mergeFrameBytes - 30, 10, mergeFrameBytes, 3 * mib, 0, 100}} {
		o := replicatedOptions(simdisk.NewMem())
		o.SegmentBytes = 16 * mib
		s, rng := mustOpen(t, o), rand.NewChaCha8([32]byte{})
		commit(t, s, dataEntry(1, 1, 1, "gone", "1"), dataEntry(2, 1, 1, "gone", ""))
		for i, size := range sizes {
			var b Batch
			value := make([]byte, size)
			_, _ = rng.Read(value)
			must(t, b.Put(bytes.Repeat([]byte{'a' + byte(i)}, 1+size%MaxKeyBytes), value, int64(i%2)<<50))
			commit(t, s, Entry{Index: uint64(3 + i), Term: 1, Data: b.Detach()})
		}
		first, _ := adoptStream(t, bytesOf(t, beginTransfer(t, s)))
		second, _ := adoptStream(t, bytesOf(t, beginTransfer(t, first))) // from merged segments
		if got, want := digestOf(t, second), digestOf(t, s); got != want || got.Keys != len(sizes) {
			t.Errorf("values of %v bytes: the receiver has %+v, want %+v", sizes, got, want)
		}
	}
}

func TestTransferIsUnmergedWhenMemoryIsShort(t *testing.T) {
	o := replicatedOptions(simdisk.NewMem())
	o.SegmentBytes = 256 * mib
	var free atomic.Int64
	free.Store(1 << 40)
	o.freeMemory = free.Load
	s := mustOpen(t, o)
	var b Batch
	for i := range uint32(leastRoomBytes/liveRecordBytes + 1) {
		must(t, b.Put(binary.BigEndian.AppendUint32([]byte("k"), i), nil, 0))
	}
	commit(t, s, Entry{Index: 1, Term: 1, Data: b.Detach()})
	free.Store(leastRoomBytes)
	transfer := beginTransfer(t, s)
	if !strings.Contains(fmt.Sprint(transfer.Unmerged), "memory is short") {
		t.Errorf("the reason is %v", transfer.Unmerged)
	}
	if to, _ := adoptStream(t, bytesOf(t, transfer)); to.Len() != s.Len() {
		t.Errorf("the receiver has %d keys of %d", to.Len(), s.Len())
	}
}

func TestTransferIsUnmergedWhenAllKeysAreDeletedMeanwhile(t *testing.T) {
	s := mustOpen(t, replicatedOptions(simdisk.NewMem()))
	commit(t, s, dataEntry(1, 1, 1, "old", "1"))
	steps := 0
	transfer, err := s.BeginTransfer(busyContext{context.Background(), func() {
		if steps++; steps == 500 {
			var b Batch
			b.DeleteAll()
			must(t, b.Put([]byte("new"), []byte("2"), 0))
			commit(t, s, Entry{Index: 2, Term: 1, Data: b.Detach()})
		}
	}})
	must(t, err)
	if transfer.Unmerged == nil || transfer.Index() != 2 {
		t.Errorf("the transfer ends at entry %d, and is unmerged because of %v", transfer.Index(), transfer.Unmerged)
	}
	to, _ := adoptStream(t, bytesOf(t, transfer))
	wantContents(t, to, map[string]string{"new": "2"})
}

// renameFirstKey changes a key in a hint, and corrects the checksum of its block.
func renameFirstKey(hint []byte) {
	block := hint[128:]
	payload := block[12:][:binary.LittleEndian.Uint32(block)]
	payload[27] ^= 1
	binary.LittleEndian.PutUint32(block[8:], crc32.Update(crc32.Checksum(block[:8], disk.Castagnoli), disk.Castagnoli, payload))
}

func TestWrongHintInAStreamIsMadeAnew(t *testing.T) {
	s := mustOpen(t, replicatedOptions(simdisk.NewMem()))
	fillReplicated(t, s, 100, 3)
	stream := bytesOf(t, beginTransfer(t, s))
	hint := stream[bytes.LastIndex(stream, []byte("RCASKHNT")) : len(stream)-4]
	renameFirstKey(hint)
	binary.LittleEndian.PutUint32(stream[len(stream)-4:], crc32.Checksum(hint, disk.Castagnoli))
	if to, logged := adoptStream(t, stream); digestOf(t, to) != digestOf(t, s) || !strings.Contains(logged, "does not match") {
		t.Errorf("the receiver has %+v, and logged %q", digestOf(t, to), logged)
	}
}

// openWithWrongHint returns a store that has lost a key to a hint, and the digest that it had before.
func openWithWrongHint(t *testing.T, fs vfs.FS) (*Store, Digest) {
	t.Helper()
	s := mustOpen(t, replicatedOptions(fs))
	for i := range uint64(100) {
		commit(t, s, dataEntry(i+1, 1, 1, fmt.Sprint("key", i), "value"))
	}
	must(t, s.merges.buildHints(context.Background()))
	right, name := digestOf(t, s), disk.HintName("db", disk.ByID(s.visible.liveSegments())[0].ID)
	must(t, s.Close())
	hint := readWhole(t, fs, name)
	renameFirstKey(hint)
	must(t, fs.Remove(name))
	file, err := fs.Create(name)
	must(t, err)
	_, err = file.WriteAt(hint, 0)
	must(t, errors.Join(err, file.Close()))
	s = mustOpen(t, replicatedOptions(fs))
	wantNoValue(t, s, "key0")
	return s, right
}

func readWhole(t *testing.T, fs vfs.FS, name string) []byte {
	t.Helper()
	file, err := fs.OpenRead(name)
	must(t, err)
	size, err := file.Size()
	must(t, err)
	data := make([]byte, size)
	_, err = file.ReadAt(data, 0)
	must(t, errors.Join(err, file.Close()))
	return data
}

func TestKeyThatAWrongHintHidesStillReachesTheReceiver(t *testing.T) {
	s, right := openWithWrongHint(t, simdisk.NewMem())
	for range 2 {
		transfer := beginTransfer(t, s)
		if !errors.Is(transfer.Unmerged, ErrCorrupt) || len(s.Stats().Damage) != 1 {
			t.Errorf("the transfer is unmerged because of %v, and the store lists %v", transfer.Unmerged, s.Stats().Damage)
		}
		if to, _ := adoptStream(t, bytesOf(t, transfer)); digestOf(t, to) != right {
			t.Errorf("the receiver has %+v, want %+v", digestOf(t, to), right)
		}
	}
}

func TestMergeDoesNotDropAKeyThatAWrongHintHides(t *testing.T) {
	fs := simdisk.NewMem()
	s, right := openWithWrongHint(t, fs)
	s.ForgetBefore(101)
	if err := s.Merge(context.Background()); !errors.Is(err, ErrCorrupt) {
		t.Errorf("the merge returned %v", err)
	}
	must(t, s.Close())
	if got := digestOf(t, mustOpen(t, replicatedOptions(fs))); got != right {
		t.Errorf("after the next start, the store has %+v, want %+v", got, right)
	}
}

func TestHintsAreProvedOnceAfterAStart(t *testing.T) {
	var read atomic.Int64
	fs := simdisk.NewFaulty(simdisk.NewMem(), func(op simdisk.Op) *simdisk.Fault {
		if op.Kind == simdisk.OpRead {
			read.Add(int64(op.Len))
		}
		return nil
	})
	o := replicatedOptions(fs)
	o.Scrub.Disabled = true
	s := mustOpen(t, o)
	fillReplicated(t, s, 100, 0)
	must(t, s.merges.buildHints(context.Background()))
	must(t, s.Close())
	s = mustOpen(t, o)
	for _, first := range []bool{true, false} {
		read.Store(0)
		transfer := beginTransfer(t, s)
		transfer.Release()
		if transfer.Unmerged != nil || (read.Load() > 0) != first {
			t.Errorf("first: %t; %d bytes were read; unmerged because of %v", first, read.Load(), transfer.Unmerged)
		}
	}
}

func TestTransferReportsDamageInLiveRecordsOnly(t *testing.T) {
	for value, alive := range map[string]bool{"old value": false, "new value": true} {
		s := mustOpen(t, replicatedOptions(simdisk.NewMem()))
		commit(t, s, dataEntry(1, 1, 1, "b", "first"), dataEntry(2, 1, 1, "a", "old value"), dataEntry(3, 1, 1, "a", "new value"))
		seg := disk.ByID(s.visible.liveSegments())[0]
		_, err := seg.File.WriteAt([]byte("X"), int64(bytes.Index(readWhole(t, s.fs, seg.Name), []byte(value))))
		must(t, err)
		transfer := beginTransfer(t, s)
		stream, _, err := transfer.Stream(nil)
		must(t, err)
		_, err = io.ReadAll(stream)
		transfer.Release()
		if damage := s.Stats().Damage; errors.Is(err, ErrCorrupt) != alive || (len(damage) > 0) != alive {
			t.Errorf("damage in the %s: the stream ends with %v, and the store lists %v", value, err, damage)
		}
	}
}

func TestDamageInADeadRecordKeepsNoNodeFromCatchingUpAfterARestart(t *testing.T) {
	o := replicatedOptions(simdisk.NewMem())
	s := mustOpen(t, o)
	for i := range uint64(100) {
		commit(t, s, dataEntry(i+1, 1, 1, fmt.Sprint("key", i%50), fmt.Sprintf("value%03d", i)))
	}
	must(t, s.merges.buildHints(context.Background()))
	want, seg := digestOf(t, s), disk.ByID(s.visible.liveSegments())[0]
	_, err := seg.File.WriteAt([]byte("X"), int64(bytes.Index(readWhole(t, s.fs, seg.Name), []byte("value003"))))
	must(t, errors.Join(err, s.Close()))
	s = mustOpen(t, o)
	if to, _ := adoptStream(t, bytesOf(t, beginTransfer(t, s))); digestOf(t, to) != want || len(s.Stats().Damage) != 1 {
		t.Errorf("the receiver has %+v, want %+v; the sender lists %v", digestOf(t, to), want, s.Stats().Damage)
	}
}

func TestStreamThatEndsHalfwayLeavesNothingBehind(t *testing.T) {
	s, fs := mustOpen(t, replicatedOptions(simdisk.NewMem())), simdisk.NewMem()
	fillReplicated(t, s, 100, 0)
	stream, to := bytesOf(t, beginTransfer(t, s)), mustOpen(t, replicatedOptions(fs))
	before, err := fs.List("db")
	must(t, err)
	for end := 0; end < len(stream); end += 37 {
		if _, err := to.Receive(bytes.NewReader(stream[:end]), acceptAny); err == nil {
			t.Fatalf("%d bytes of %d were accepted", end, len(stream))
		}
	}
	if after, err := fs.List("db"); err != nil || len(after) != len(before) {
		t.Errorf("the directory had %v, and has %v: %v", before, after, err)
	}
}
