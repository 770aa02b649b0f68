package engine

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
	"github.com/raftcask/raftcask/bitcask/internal/keydir"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// TestUnreadablePageUnderMapIsAnError: if the disk cannot read a mapped page, the get fails and the
// process goes on.
func TestUnreadablePageUnderMapIsAnError(t *testing.T) {
	db := openOnDisk(t, Options{})
	must(t, db.Put([]byte("near"), make([]byte, 8<<10)))
	must(t, db.Put([]byte("far"), make([]byte, 6<<10)))
	seg := db.appender.active
	if seg.Mapped() == nil {
		t.Fatal("the active segment is not mapped")
	}
	// Reading past the end of a truncated file raises the same signal as a bad sector.
	must(t, os.Truncate(seg.Name, 4096))
	if _, err := db.Get([]byte("far")); !errors.Is(err, ErrCorrupt) || errors.Is(err, ErrNotFound) {
		t.Fatalf("read of a lost page: %v", err)
	}
}

// TestLargeValueStopsNobodyElse: before this was fixed, large values were read through a memory
// map, so their pages came from the disk one by one. Meanwhile a node with two processors answered
// nobody.
func TestLargeValueStopsNobodyElse(t *testing.T) {
	db := openOnDisk(t, Options{})
	for _, value := range []string{strings.Repeat("x", 1<<20), "small"} {
		must(t, db.Put([]byte("key"), []byte(value)))
		wantValue(t, db, "key", value)
		maps, err := os.ReadFile("/proc/self/smaps")
		must(t, err)
		_, entry, _ := bytes.Cut(maps, []byte(db.appender.active.Name))
		_, touched, _ := bytes.Cut(entry, []byte("Rss:"))
		if mapped := !bytes.HasPrefix(bytes.TrimSpace(touched), []byte("0 kB")); mapped != (len(value) < 100) {
			t.Errorf("a value of %d bytes was read through a map: %v", len(value), mapped)
		}
	}
}

func TestDamagedRecordUnderMapIsCorrupt(t *testing.T) {
	db := openOnDisk(t, Options{})
	must(t, db.Put([]byte("key"), []byte("value")))
	must(t, db.Put([]byte("yek"), []byte("value")))
	it, _ := db.visible.keys.Get([]byte("key"))
	other, _ := db.visible.keys.Get([]byte("yek"))
	file, err := os.OpenFile(db.appender.active.Name, os.O_RDWR, 0)
	must(t, err)
	defer func() { _ = file.Close() }()
	read := func(p keydir.Item) []byte {
		record := make([]byte, p.Size)
		_, err := file.ReadAt(record, int64(p.Offset))
		must(t, err)
		return record
	}
	write := func(record []byte) {
		_, err := file.WriteAt(record, int64(it.Offset))
		must(t, err)
	}
	sound := read(it)
	for bit := range 8 * len(sound) {
		damaged := bytes.Clone(sound)
		damaged[bit/8] ^= 1 << (bit % 8)
		write(damaged)
		if got, err := db.GetInto([]byte("key"), []byte("before")); !errors.Is(err, ErrCorrupt) || string(got) != "before" {
			t.Fatalf("bit %d turned over: got %q, %v", bit, got, err)
		}
	}
	write(sound)
	wantValue(t, db, "key", "value")
	write(read(other)) // an intact record, but of another key
	if got, err := db.Get([]byte("key")); !errors.Is(err, ErrCorrupt) {
		t.Fatalf("the record of another key: %q, %v", got, err)
	}
}

func TestReadAllocatesNothing(t *testing.T) {
	db := openOnDisk(t, Options{})
	key, buf := []byte("key"), make([]byte, 0, 256)
	must(t, db.Put(key, make([]byte, 256)))
	if n := testing.AllocsPerRun(1000, func() { buf, _ = db.GetInto(key, buf[:0]) }); n != 0 || len(buf) != 256 {
		t.Errorf("GetInto: %v allocations, %d bytes", n, len(buf))
	}
	var value []byte
	if n := testing.AllocsPerRun(1000, func() { value, _ = db.Get(key) }); n != 1 || cap(value) != 256 {
		t.Errorf("Get: %v allocations, the value has capacity %d", n, cap(value))
	}
}

// TestMergeReadsWithoutGarbage: a merge reads every record. If each one were allocated, writers
// would have to wait for the garbage collector.
func TestMergeReadsWithoutGarbage(t *testing.T) {
	s := mustOpen(t, &Options{FS: simdisk.NewMem(), Durability: Never})
	for n := range 1000 {
		must(t, s.Put(fmt.Append(nil, n), []byte("value")))
	}
	read := func() { must(t, s.appender.active.Scan(func(*disk.Frame, *disk.Entry) error { return nil })) }
	if n := testing.AllocsPerRun(10, read); n > 100 {
		t.Errorf("%v allocations for 1000 records", n)
	}
}

// TestStoreOnADiskAgreesWithAMap writes, merges and reopens a store on a real disk. The other tests
// of this kind run in memory, where no file is mapped.
func TestStoreOnADiskAgreesWithAMap(t *testing.T) {
	t.Chdir(t.TempDir())
	rng, h := seeded(t), &history{acked: map[string]string{}}
	o := tinyOptions(nil)
	o.Durability, o.SyncInterval = Interval, time.Millisecond
	for range 8 {
		s := mustOpen(t, o)
		for n := range 60 {
			must(t, h.do(s, randomChange(rng, n)...))
			if n == 40 {
				must(t, s.Merge(t.Context()))
			}
			if n%10 == 0 {
				wantContents(t, s, h.acked)
			}
		}
		must(t, s.Close())
	}
}
