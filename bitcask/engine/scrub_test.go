package engine

import (
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
	"github.com/raftcask/raftcask/internal/rig/vtime"
	"github.com/raftcask/raftcask/internal/sys/vfs"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// damageMiddle flips a byte in the payload of a frame in the middle of a sealed log segment, and
// names the frame.
func damageMiddle(t *testing.T, fs vfs.FS) (file string, offset int64) {
	t.Helper()
	m, err := disk.ReadManifest(fs, "db")
	must(t, err)
	for _, sm := range m.Segments {
		seg, err := disk.OpenSegment(disk.ReadOnly(fs), "db", sm)
		must(t, err)
		var frames []int64
		must(t, seg.Scan(func(f *disk.Frame, _ *disk.Entry) error {
			frames = append(frames, f.Offset)
			return nil
		}))
		must(t, seg.File.Close())
		if len(frames) >= 3 && sm.ID != m.Active && sm.Kind == disk.LogSegment {
			at := frames[len(frames)/2]
			flip(t, fs, seg.Name, at+disk.FrameHeaderBytes+disk.BatchHeaderBytes+disk.RecordHeaderBytes)
			return seg.Name, at
		}
	}
	t.Fatal("no sealed log segment with three frames")
	return "", 0
}

func removeHints(fs vfs.FS) error {
	names, err := fs.List("db")
	for _, name := range names {
		if strings.HasSuffix(name, ".hint") {
			err = errors.Join(err, fs.Remove(filepath.Join("db", name)))
		}
	}
	return err
}

func scrub(s *Store) ([]Damage, error) { return s.scrubber.pass(0, func(uint32) {}, nil) }

// scrubbed runs a pass, and returns the damage that is known then.
func scrubbed(t *testing.T, s *Store) []Damage {
	t.Helper()
	_, err := scrub(s)
	must(t, err)
	return s.Stats().Damage
}

// TestScrubNamesAndKeepsADamagedSegment: a scrub finds a flipped byte in a sealed segment, and
// Stats names the file and the offset. No merge removes the segment.
func TestScrubNamesAndKeepsADamagedSegment(t *testing.T) {
	fs, want := smallStore(t)
	s := mustOpen(t, tinyOptions(fs))
	name, at := damageMiddle(t, fs)
	damage := scrubbed(t, s)
	if len(damage) != 1 || damage[0].File != name || damage[0].Offset != at || damage[0].Bytes == 0 {
		t.Fatalf("scrub found %v, want %s at %d", damage, name, at)
	}
	for key := range want { // make all of it dead, so that a merge would choose it
		must(t, s.Put([]byte(key), []byte("new")))
		want[key] = "new"
	}
	must(t, s.Merge(t.Context()))
	must(t, s.Merge(t.Context()))
	if _, err := fileSize(fs, name); err != nil {
		t.Fatalf("the damaged segment is gone: %v", err)
	}
	if damage = scrubbed(t, s); len(damage) != 1 {
		t.Fatalf("the second pass found %v", damage)
	}
	wantContents(t, s, want)
}

// TestScrubFindsAnyFlippedByte: in sealed segments.
func TestScrubFindsAnyFlippedByte(t *testing.T) {
	rng := seeded(t)
	fs, want := smallStore(t)
	s := mustOpen(t, tinyOptions(fs))
	for _, seg := range disk.ByID(s.visible.liveSegments()) {
		if !s.log.committed(seg) {
			continue
		}
		for at := rng.Int64N(3); at < seg.Size.Load(); at += 1 + rng.Int64N(6) {
			flip(t, fs, seg.Name, at)
			damage := scrubbed(t, s)
			if len(damage) == 0 || damage[0].File != seg.Name || damage[0].Offset > at || at >= damage[0].Offset+damage[0].Bytes {
				t.Fatalf("%s, byte %d: scrub found %v", seg.Name, at, damage)
			}
			flip(t, fs, seg.Name, at)
		}
	}
	if damage := scrubbed(t, s); len(damage) > 0 {
		t.Fatalf("in the end scrub finds %v", damage)
	}
	wantContents(t, s, want)
}

// TestScrubReadsWhatOnlyACheckpointKeeps: a replica may receive the checkpoint later.
func TestScrubReadsWhatOnlyACheckpointKeeps(t *testing.T) {
	fs := simdisk.NewMem()
	s := mustOpen(t, tinyOptions(fs))
	for i := range 8 {
		must(t, s.Put([]byte{byte(i)}, make([]byte, 500)))
	}
	must(t, s.Merge(t.Context()))
	must(t, saveCheckpoint(s, 1))
	for i := range 8 {
		must(t, s.Put([]byte{byte(i)}, []byte("new")))
	}
	must(t, s.Merge(t.Context()))
	if s.Stats().PinnedBytes == 0 {
		t.Fatal("nothing is pinned")
	}
	var name string
	for id := range s.files.pinned {
		if s.visible.liveSegments()[id] == nil {
			name = disk.SegmentName("db", id)
		}
	}
	flip(t, fs, name, 300)
	if damage := scrubbed(t, s); len(damage) != 1 || damage[0].File != name {
		t.Fatalf("scrub found %v", damage)
	}
}

// TestScrubKeepsItsBudget: a pass in the background reads no faster than its budget allows, and one
// pass begins in each interval.
func TestScrubKeepsItsBudget(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		o := tinyOptions(simdisk.NewMem())
		o.SegmentBytes = 1 << 20
		o.Scrub = ScrubPolicy{BytesPerSecond: 64 << 10, Interval: time.Hour}
		s := mustOpen(t, o)
		for i := range 70 {
			must(t, s.Put(fmt.Append(nil, "k", i), make([]byte, 64<<10)))
		}
		must(t, s.merges.buildHints(s.ctx))
		sealed := int64(0)
		for _, seg := range s.visible.liveSegments() {
			if s.log.committed(seg) {
				sealed += seg.Size.Load()
			}
		}
		takes := time.Duration(float64(sealed) / float64(64<<10) * float64(time.Second))
		if takes < 40*time.Second {
			t.Fatalf("the pass would take %s", takes)
		}
		time.Sleep(firstScrubAfter + takes - 5*time.Second)
		synctest.Wait()
		if n := s.Stats().ScrubPasses; n != 0 {
			t.Fatalf("shortly before its budget allows: %d passes", n)
		}
		time.Sleep(10 * time.Second)
		synctest.Wait()
		if n := s.Stats().ScrubPasses; n != 1 {
			t.Fatalf("after %s: %d passes, want one over %d bytes", takes, n, sealed)
		}
		time.Sleep(time.Hour)
		synctest.Wait()
		if n := s.Stats().ScrubPasses; n != 2 {
			t.Fatalf("an hour later: %d passes", n)
		}
		time.Sleep(time.Hour - takes/2) // in the middle of a pass
		must(t, s.Close())              // ends it
	})
}

// TestUnreadableSectorIsDamageAndNotTheEnd: a scrub reports an unreadable sector in the middle of a
// segment, and reads on after it.
func TestUnreadableSectorIsDamageAndNotTheEnd(t *testing.T) {
	o := tinyOptions(simdisk.NewMem())
	o.SegmentBytes = 64 << 10
	s := mustOpen(t, o)
	for i := range 200 {
		must(t, s.Put(fmt.Append(nil, "k", i), make([]byte, 500)))
	}
	must(t, s.merges.buildHints(s.ctx))
	seg := disk.ByID(s.visible.liveSegments())[0]
	bad := int64(20 << 10)
	seg.File = &badSector{File: seg.File, at: bad}
	damage := scrubbed(t, s)
	if len(damage) != 1 || damage[0].File != seg.Name || damage[0].Offset > bad || damage[0].Bytes > 6000 {
		t.Fatalf("scrub found %v", damage)
	}
}

// badSector is a file in which one byte cannot be read.
type badSector struct {
	vfs.File
	at int64
}

func (b *badSector) ReadAt(p []byte, off int64) (int, error) {
	if off <= b.at && b.at < off+int64(len(p)) {
		return 0, errors.New("input/output error")
	}
	return b.File.ReadAt(p, off)
}
