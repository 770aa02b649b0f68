package engine

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/raftcask/raftcask/internal/sys/vfs"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// scanStore returns a store with thousands of keys in many segments, after some deletes and with
// values of all sizes, and a map of its contents.
func scanStore(t *testing.T, fs vfs.FS) (*Store, map[string]string) {
	t.Helper()
	o := tinyOptions(fs)
	o.SegmentBytes = 32 << 10
	o.Durability = Never
	s := mustOpen(t, o)
	want := map[string]string{}
	for n := range 5000 {
		key := fmt.Sprintf("%c%d", 'a'+n%3, n%2000)
		value := strings.Repeat(fmt.Sprint(n, " "), n%60)
		if n%500 == 7 {
			value = strings.Repeat("large", 20_000) // longer than a read, and than a segment
		}
		must(t, s.Put([]byte(key), []byte(value)))
		want[key] = value
		if n%11 == 0 {
			must(t, s.Delete([]byte(key)))
			delete(want, key)
		}
	}
	return s, want
}

// TestScanIsOneSnapshotWhileAllIsRewritten: the scan's callback itself writes, so this also shows
// that writers do not wait for a scan.
func TestScanIsOneSnapshotWhileAllIsRewritten(t *testing.T) {
	s, want := scanStore(t, simdisk.NewMem())
	got, now := map[string]string{}, map[string]string{"another": "new"}
	must(t, s.Scan(nil, func(key, value []byte) error {
		if len(got) == 0 { // at the first key, replace everything and merge the old files away
			var b Batch
			b.DeleteAll()
			must(t, errors.Join(s.Delete(key), s.Write(&b)))
			for key := range want {
				now[key] = "new"
			}
			for key, value := range now {
				must(t, s.Put([]byte(key), []byte(value)))
			}
			must(t, s.Merge(t.Context()))
		}
		got[string(key)] = string(value)
		return nil
	}))
	if !maps.Equal(got, want) {
		t.Errorf("the scan saw %d keys that are not the %d of its beginning", len(got), len(want))
	}
	enough := errors.New("enough")
	if err := s.Scan(nil, func(_, _ []byte) error { return enough }); !errors.Is(err, enough) {
		t.Errorf("a scan that is told to end: %v", err)
	}
	wantContents(t, s, now)
}

func TestScanReadsForwards(t *testing.T) {
	var reads atomic.Int64
	s, want := scanStore(t, simdisk.NewFaulty(simdisk.NewMem(), func(op simdisk.Op) *simdisk.Fault {
		if op.Kind == simdisk.OpRead {
			reads.Add(1)
		}
		return nil
	}))
	var order [][]uint32
	reads.Store(0)
	must(t, s.Scan(nil, func(key, _ []byte) error {
		it, _ := s.visible.keys.Get(key)
		order = append(order, []uint32{it.Segment, it.Offset})
		return nil
	}))
	if len(order) != len(want) || !slices.IsSortedFunc(order, slices.Compare) {
		t.Errorf("%d of %d values, not in the order of the disk", len(order), len(want))
	}
	if n := reads.Load(); n > int64(len(want)/4) {
		t.Errorf("%d reads for %d values: they are not read together", n, len(want))
	}
}

// TestScanPassesAnUnreadablePlace: the only unreadable value has been replaced, so the scan does
// not need it.
func TestScanPassesAnUnreadablePlace(t *testing.T) {
	s := mustOpen(t, tinyOptions(simdisk.NewMem()))
	for _, key := range []string{"a", "replaced", "b"} {
		must(t, s.Put([]byte(key), []byte("v")))
	}
	old, _ := s.visible.keys.Get([]byte("replaced"))
	must(t, s.Put([]byte("replaced"), []byte("new")))
	active := s.appender.active
	active.File = &badSector{File: active.File, at: int64(old.Offset)}
	if got := contents(t, s); len(got) != 3 {
		t.Errorf("the scan shows %v", got)
	}
}

// TestScanThatPanicsFreezesNothing: a caller panics in the middle of a scan, and recovers. The scan
// then holds no copy of the keydir and no file, and blocks nobody.
func TestScanThatPanicsFreezesNothing(t *testing.T) {
	s, want := scanStore(t, simdisk.NewMem())
	func() {
		defer func() { _ = recover() }()
		_ = s.Scan(nil, func(_, _ []byte) error { panic("die") })
		t.Error("nothing panicked")
	}()
	must(t, s.Merge(t.Context()))
	wantContents(t, s, want)
	for id, seg := range s.visible.liveSegments() {
		if refs := seg.refs.Load(); refs != 1 {
			t.Errorf("segment %d is referenced %d times", id, refs)
		}
	}
}
