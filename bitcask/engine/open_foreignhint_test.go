package engine

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
	"github.com/raftcask/raftcask/internal/sys/vfs"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// withoutMark returns a hint as releases up to 0.12 wrote it.
func withoutMark(hint []byte) []byte {
	hint = slices.Clone(hint)
	clear(hint[104:124])
	binary.LittleEndian.PutUint32(hint[124:], crc32.Checksum(hint[:124], disk.Castagnoli))
	return hint
}

// hintReleases turn a hint into one that a release has written.
var hintReleases = map[string]func([]byte) []byte{"new hint": slices.Clone[[]byte], "hint of 0.12": withoutMark}

func replaceFile(t *testing.T, fs vfs.FS, name string, data []byte) {
	t.Helper()
	must(t, errors.Join(fs.Remove(name), vfs.WriteFileSync(fs, name, data)))
}

// logEntry returns an entry of term 1. The index is set later.
func logEntry(time int64, fill func(*Batch) error) Entry {
	var b Batch
	b.Reset(0, time)
	if err := fill(&b); err != nil {
		panic(err)
	}
	return Entry{Term: 1, Kind: KindData, Data: b.Detach()}
}

func putEntry(key, value string, expireAt int64) Entry {
	return logEntry(1, func(b *Batch) error { return b.Put([]byte(key), []byte(value), expireAt) })
}

// divergence is what two copies of a store append to the segment that they share.
type divergence struct{ ours, theirs []Entry }

// divergences all leave segments of the same size.
func divergences() map[string]divergence {
	all := map[string]divergence{}
	same, laterTerm := putEntry("same", "value", 0), putEntry("same", "value", 0)
	laterTerm.Term = 2
	for name, pair := range map[string][2]Entry{
		"overwrite": {putEntry("session0", "other", 0), putEntry("account0", "wrong", 0)},
		"other key": {putEntry("account0", "newer", 0), putEntry("session0", "other", 0)},
		"delete":    {putEntry("session0", "", 0), logEntry(1, func(b *Batch) error { return b.Delete([]byte("account0")) })},
		"expiry":    {putEntry("session0", "other", goldenEnd), putEntry("session0", "other", 1)},
		"clear": {putEntry("session0", "twelve bytes", 0), logEntry(1, func(b *Batch) error {
			b.DeleteAll()
			return b.Put([]byte("session0"), nil, 0)
		})},
		"time": {same, logEntry(goldenEnd+1, func(b *Batch) error { return b.Put([]byte("same"), []byte("value"), 0) })},
	} {
		all[name+" in the last entry"] = divergence{[]Entry{same, pair[0]}, []Entry{same, pair[1]}}
		all[name+" before equal entries"] = divergence{[]Entry{pair[0], same, same}, []Entry{pair[1], same, same}}
	}
	long := putEntry("session0", strings.Repeat("long", 30), 0)
	all["order"] = divergence{[]Entry{same, long}, []Entry{long, same}}
	all["term"] = divergence{[]Entry{same}, []Entry{laterTerm}}
	return all
}

// mixedUp is a closed store whose second segment has the hint of a copy.
type mixedUp struct {
	fs            *simdisk.Mem
	hint, segment string
	ownHint       []byte
	digest        Digest
	contents      map[string]string
}

func mixUp(t *testing.T, d divergence, release func([]byte) []byte) *mixedUp {
	t.Helper()
	m := &mixedUp{fs: simdisk.NewMem(), hint: disk.HintName("db", 2), segment: disk.SegmentName("db", 2)}
	write := func(fs *simdisk.Mem, sealed bool, entries ...Entry) {
		s := mustOpen(t, replicatedOptions(fs))
		for _, e := range entries {
			e.Index = s.LastIndex() + 1
			commit(t, s, e)
		}
		if sealed {
			seal(t, s)
		}
		if fs == m.fs {
			m.digest, m.contents = digestOf(t, s), contents(t, s)
		}
		must(t, s.Close())
	}
	write(m.fs, true, putEntry("account0", "right", 0), putEntry("account1", "right", goldenEnd))
	write(m.fs, false, putEntry("shared", "first value", 0))
	other := m.fs.KillClone()
	write(other, true, d.theirs...)
	write(m.fs, true, d.ours...)
	m.ownHint = readWhole(t, m.fs, m.hint)
	foreign := readWhole(t, other, m.hint)
	if !bytes.Equal(foreign[16:40], m.ownHint[16:40]) {
		t.Fatal("the two segments differ in their uid or size")
	}
	replaceFile(t, m.fs, m.hint, release(foreign))
	return m
}

func eachMixUp(t *testing.T, test func(*testing.T, *mixedUp)) {
	for name, d := range divergences() {
		for release, convert := range hintReleases {
			t.Run(name+", "+release, func(t *testing.T) { test(t, mixUp(t, d, convert)) })
		}
	}
}

func TestHintOfACopyNeitherHidesNorDestroysValues(t *testing.T) {
	eachMixUp(t, func(t *testing.T, m *mixedUp) {
		var log bytes.Buffer
		o := replicatedOptions(m.fs)
		o.Logger = slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
		must(t, mustOpen(t, o).Close())
		s := mustOpen(t, o)
		wantContents(t, s, m.contents)
		must(t, s.merges.buildHints(t.Context()))
		if !bytes.Equal(readWhole(t, m.fs, m.hint), m.ownHint) {
			t.Error("the hint was not made again")
		}
		s.ForgetBefore(s.LastIndex() + 1)
		must(t, errors.Join(s.Merge(t.Context()), s.Close(), removeHints(m.fs)))
		if got := digestOf(t, mustOpen(t, o)); got != m.digest {
			t.Errorf("after a merge, the store has %+v, want %+v", got, m.digest)
		}
		if got := log.String(); strings.Count(got, "\n") != 1 || !strings.Contains(got, "hints belong to other files") {
			t.Errorf("three starts have logged %q", got)
		}
	})
}

func TestHintOfACopyDoesNotReachASnapshot(t *testing.T) {
	eachMixUp(t, func(t *testing.T, m *mixedUp) {
		s := mustOpen(t, replicatedOptions(m.fs))
		wantContents(t, s, m.contents)
		transfer := beginTransfer(t, s)
		must(t, transfer.Unmerged)
		if to, _ := adoptStream(t, bytesOf(t, transfer)); digestOf(t, to) != m.digest {
			t.Errorf("the receiver has %+v, want %+v", digestOf(t, to), m.digest)
		}
	})
}

func TestHintOfACopyMisleadsNoReaderFromOutside(t *testing.T) {
	eachMixUp(t, func(t *testing.T, m *mixedUp) {
		o := replicatedOptions(noWrites(t, m.fs, "saved"))
		view, err := OpenReadOnly("db", o)
		must(t, err)
		wantContents(t, view, m.contents)
		must(t, view.Close())
		report, err := Verify(t.Context(), "db", o)
		if err != nil || len(report.Damage) != 1 || report.Damage[0].File != m.hint {
			t.Errorf("verify found %v, %v", report.Damage, err)
		}
		wantSalvaged(t, m, m.contents)
	})
}

func wantSalvaged(t *testing.T, m *mixedUp, want map[string]string) {
	t.Helper()
	_, err := Salvage(t.Context(), "db", "saved", replicatedOptions(m.fs))
	must(t, err)
	saved, err := Open("saved", tinyOptions(m.fs))
	must(t, err)
	wantContents(t, saved, want)
	must(t, saved.Close())
}

// The end of the segment cannot tell whose hint it is, so the frames before it must.
func TestDamagedSegmentKeepsItsOwnHintAndRefusesThatOfACopy(t *testing.T) {
	for release, convert := range hintReleases {
		t.Run(release, func(t *testing.T) {
			m := mixUp(t, divergences()["clear before equal entries"], convert)
			lastFrame := int64(binary.LittleEndian.Uint64(m.ownHint[104:]))
			flip(t, m.fs, m.segment, lastFrame+8)
			if _, err := Open("db", replicatedOptions(m.fs)); !errors.Is(err, ErrCorrupt) {
				t.Fatalf("with the hint of the copy, Open returned %v", err)
			}
			wantSalvaged(t, m, m.contents) // the last entry repeats the one before
			replaceFile(t, m.fs, m.hint, convert(m.ownHint))
			wantContents(t, mustOpen(t, replicatedOptions(m.fs)), m.contents)
		})
	}
}

func TestStartReadsOnlyTheEndOfASegmentToCheckItsHint(t *testing.T) {
	mem := simdisk.NewMem()
	var read atomic.Int64
	o := replicatedOptions(simdisk.NewFaulty(mem, func(op simdisk.Op) *simdisk.Fault {
		if op.Kind == simdisk.OpRead && op.Name == disk.SegmentName("db", 1) {
			read.Add(int64(op.Len))
		}
		return nil
	}))
	o.SegmentBytes, o.Scrub.Disabled = mib, true
	s := mustOpen(t, o)
	for i := range uint64(20) {
		commit(t, s, dataEntry(i+1, 1, 1, fmt.Sprint("key", i), "value"))
	}
	size := seal(t, s).Size.Load()
	must(t, s.Close())
	name := disk.HintName("db", 1)
	hint := readWhole(t, mem, name)
	start := func(when string, want int64) {
		t.Helper()
		read.Store(0)
		must(t, mustOpen(t, o).Close())
		if got := read.Load() - disk.SegmentHeaderBytes; got != want || !bytes.Equal(readWhole(t, mem, name), hint) {
			t.Errorf("%s: read %d bytes of frames, want %d; or the hint lacks its mark", when, got, want)
		}
	}
	start("with a new hint", disk.FrameHeaderBytes)
	replaceFile(t, mem, name, withoutMark(hint))
	start("with a hint of 0.12", size-int64(binary.LittleEndian.Uint64(hint[104:])))
	start("the next time", disk.FrameHeaderBytes)
}

// Such a segment ends with an entry that has no time, as after an election.
func TestOldHintThatTheLastFrameCannotProveIsKept(t *testing.T) {
	entries := []Entry{{Term: 2, Kind: 1, Data: []byte("opaque")}}
	m := mixUp(t, divergence{entries, entries}, withoutMark)
	wantContents(t, mustOpen(t, replicatedOptions(m.fs)), m.contents)
	if !bytes.Equal(readWhole(t, m.fs, m.hint), m.ownHint) {
		t.Error("the hint lacks its mark")
	}
}

// Both copies merge the same records, and give the output the same name and size.
func TestHintOfACopysMergedSegmentIsNotUsed(t *testing.T) {
	fs := simdisk.NewMem()
	must(t, mustOpen(t, tinyOptions(fs)).Close())
	other := fs.KillClone()
	var name string
	for fs, key := range map[vfs.FS]string{fs: "ours", other: "your"} {
		s := mustOpen(t, tinyOptions(fs))
		must(t, errors.Join(s.Put([]byte(key), []byte("old")), s.Put([]byte(key), []byte("new")), s.Merge(t.Context())))
		name = disk.HintName("db", s.files.manifest.NextID-1)
		must(t, s.Close())
	}
	replaceFile(t, fs, name, readWhole(t, other, name))
	wantContents(t, mustOpen(t, tinyOptions(fs)), map[string]string{"ours": "new"})
}
