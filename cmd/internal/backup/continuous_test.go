package backup

import (
	"errors"
	"math/rand/v2"
	"os"
	"reflect"
	"testing"
	"time"

	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/internal/data/entrylog"
	"github.com/raftcask/raftcask/internal/sys/vfs"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

const markerFile, marker = "HISTORY", "raftcask history 1\nid\n"

func TestBackupKeepsEveryEntryAfterItsOldestCopy(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	h := &continuous{fs: vfs.OS(), dir: t.TempDir()}
	must(os.WriteFile(h.path(markerFile), []byte(marker), 0o600))
	w := logWriter{continuous: h}
	must(w.begin(10))
	for index := uint64(11); index <= 19; index++ {
		r := entrylog.Record{Index: index, Term: 1}
		must(w.write(entrylog.Append(nil, r), r))
		if index == 13 || index == 16 {
			w.size = logFileBytes // the next entry begins a file
		}
	}
	must(w.close())
	for _, b := range []base{{10, 1000}, {15, 2000}, {16, 3000}} {
		must(os.Mkdir(h.path(b.name()), 0o700))
	}

	for _, c := range []struct {
		before  int64
		oldest  uint64 // base
		entries []uint64
	}{
		{1999, 10, []uint64{11, 12, 13, 14, 15, 16, 17, 18, 19}},
		{2000, 15, []uint64{14, 15, 16, 17, 18, 19}},
		{9000, 16, []uint64{17, 18, 19}},
	} {
		h, err := readContinuous(&cli.Computer{}, h.dir)
		must(err)
		h.bases = h.bases[expired(h.bases, time.UnixMilli(c.before)):]
		must(h.pruneLog(latest.index))
		oldest := h.bases[0].index
		h, err = readContinuous(&cli.Computer{}, h.dir)
		must(err)
		var entries []uint64
		for _, l := range h.logs {
			_, err := h.scan(l, func(r entrylog.Record) error { entries = append(entries, r.Index); return nil })
			must(err)
		}
		if !h.restorable() || oldest != c.oldest || !reflect.DeepEqual(entries, c.entries) {
			t.Errorf("for the moments from %d on, it has the copies %v and the entries %v", c.before, h.bases, entries)
		}
	}
}

func TestBackupThatGoesOnAfterAKillOutlivesAPowerCut(t *testing.T) {
	disk := simdisk.NewMem()
	var on cli.Computer
	on.FS = disk
	h := &continuous{fs: disk, dir: "/backup"}
	w := logWriter{continuous: h}
	if err := errors.Join(disk.MkdirAll(h.dir), vfs.WriteFileAtomic(disk, h.dir, markerFile, []byte(marker)),
		w.begin(10), w.close(), disk.MkdirAll(h.path(base{10, 1000}.name()))); err != nil {
		t.Fatal(err)
	}
	d := directory{on: &on, dir: h.dir, follow: true}
	if err := d.open(); err != nil {
		t.Fatal(err)
	}
	for seed := range uint64(20) {
		on.FS = disk.CrashClone(rand.New(rand.NewPCG(seed, 0)))
		if h, err := readContinuous(&on, h.dir); err != nil || !h.restorable() {
			t.Fatalf("after power cut %d, nothing can be restored: %v", seed, err)
		}
	}
}
