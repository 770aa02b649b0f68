package engine

import (
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/rig/vtime"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

func TestMergesWaitForTheirWindowAndKeepNoReserveIfToldSo(t *testing.T) {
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
