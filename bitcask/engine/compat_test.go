package engine

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
	"github.com/raftcask/raftcask/internal/rig/vtime"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

func TestDurabilityHasNames(t *testing.T) {
	for name, want := range map[string]Durability{"always": Always, "interval": Interval, "never": Never} {
		if d, err := ParseDurability(name); err != nil || d != want || d.String() != name {
			t.Errorf("%s: %v, %v", name, d, err)
		}
	}
	if d, err := ParseDurability("sometimes"); err == nil {
		t.Errorf("sometimes: %v", d)
	}
}

func TestValuesPassThroughReadersFoldAndKeys(t *testing.T) {
	now := time.UnixMilli(1000)
	o := tinyOptions(simdisk.NewMem())
	o.Now = func() time.Time { return now }
	s := mustOpen(t, o)
	must(t, s.PutFrom([]byte("a/long"), strings.NewReader("value and more"), 5, time.Hour))
	must(t, s.PutFrom([]byte("a/brief"), strings.NewReader("v"), 1, time.Second))
	must(t, s.PutFrom([]byte("b"), strings.NewReader(""), 0, 0))
	for _, short := range []string{"", "v"} {
		if err := s.PutFrom([]byte("a/short"), strings.NewReader(short), 2, 0); !errors.Is(err, io.ErrUnexpectedEOF) {
			t.Errorf("a reader that ends early: %v", err)
		}
	}
	now = now.Add(time.Second)
	if _, err := s.GetReader([]byte("a/brief")); !errors.Is(err, ErrNotFound) {
		t.Errorf("an expired key: %v", err)
	}
	r, err := s.GetReader([]byte("a/long"))
	must(t, err)
	if value, err := io.ReadAll(r); err != nil || string(value) != "value" || r.Size() != 5 || r.Item().ExpireAt != 3_601_000 {
		t.Errorf("read %q, %v, %+v", value, err, r.Item())
	}
	var got string
	must(t, s.Fold(func(key, value []byte, expireAt int64) error {
		got += fmt.Sprintf("%s=%s until %d; ", key, value, expireAt)
		return nil
	}))
	must(t, s.Keys([]byte("a/"), func(key []byte, it Item) error {
		got += fmt.Sprintf("%s has %d bytes", key, it.ValueLen)
		return nil
	}))
	if want := "a/long=value until 3601000; b= until 0; a/long has 5 bytes"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestFrozenStoreShowsNoNewWrite(t *testing.T) {
	s := mustOpen(t, tinyOptions(simdisk.NewMem()))
	thaw := s.Freeze()
	done := make(chan error)
	go func() { done <- s.Put([]byte("k"), []byte("v")) }()
	for s.committer.mu.TryRLock() { // until the writer waits for the lock
		s.committer.mu.RUnlock()
	}
	wantNoValue(t, s, "k")
	thaw()
	must(t, <-done)
	wantValue(t, s, "k", "v")
}

func TestScrubMakesAMissingHintAgain(t *testing.T) {
	fs := simdisk.NewMem()
	s := mustOpen(t, tinyOptions(fs))
	for i := range 100 {
		must(t, s.Put(fmt.Append(nil, i), []byte("value")))
	}
	must(t, s.merges.buildHints(t.Context()))
	must(t, fs.Remove(disk.HintName("db", 1)))
	for _, want := range []int{1, 0} {
		report, err := s.Scrub(t.Context())
		if err != nil || len(report.RebuiltHints) != want || report.Segments != s.Stats().Segments-1 || len(report.Damage) > 0 {
			t.Fatalf("%+v, %v", report, err)
		}
	}
	if st := s.Stats(); st.Scrub.Passes != 2 || st.Scrub.RebuiltHints != 1 || st.Scrub.LastPass.IsZero() || st.AppliedIndex != 100 {
		t.Errorf("%+v", st)
	}
	view, err := OpenReadOnly("db", tinyOptions(fs))
	must(t, err)
	defer view.Close()
	if report, err := view.Scrub(t.Context()); err != nil || report.Segments == 0 {
		t.Errorf("a store that is only read: %+v, %v", report, err)
	}
}

func TestMergesWaitForTheirWindowAndKeepNoReserveIfToldSo(t *testing.T) {
	if testing.Short() {
		t.Skip("takes long")
	}
	vtime.Test(t, func(t *testing.T) {
		fs := simdisk.NewMem()
		o := tinyOptions(fs)
		o.Merge = MergePolicy{Window: MergeWindow{From: 23 * time.Hour, To: time.Hour}, ReserveBytes: -1}
		began := time.Now()
		o.Now = func() time.Time { return time.Date(2030, 1, 1, 22, 0, 0, 0, time.Local).Add(time.Since(began)) }
		s := mustOpen(t, o)
		for range 200 {
			must(t, s.Put([]byte("k"), []byte("value")))
		}
		time.Sleep(59 * time.Minute)
		if size, _ := fileSize(fs, "db/"+reserveName); s.Stats().Merges > 0 || size > 0 {
			t.Errorf("at 22:59 there were %d merges, and the reserve has %d bytes", s.Stats().Merges, size)
		}
		time.Sleep(11 * time.Minute)
		if s.Stats().Merges == 0 {
			t.Error("there was no merge by 23:10")
		}
		must(t, s.Close())
	})
}

func TestBatchClearStillEmptiesTheStore(t *testing.T) {
	for name, deleteAll := range map[string]func(*Batch){"Clear": (*Batch).Clear, "DeleteAll": (*Batch).DeleteAll} {
		s := mustOpen(t, tinyOptions(simdisk.NewMem()))
		must(t, s.Put([]byte("stored"), []byte("v")))
		var b Batch
		must(t, b.Put([]byte("before"), []byte("v"), 0))
		deleteAll(&b)
		must(t, b.Put([]byte("after"), []byte("v"), 0))
		must(t, s.Write(&b))
		var keys []string
		must(t, s.Scan(nil, func(key, _ []byte) error {
			keys = append(keys, string(key))
			return nil
		}))
		if !slices.Equal(keys, []string{"after"}) {
			t.Errorf("%s has left the keys %q", name, keys)
		}
	}
}
