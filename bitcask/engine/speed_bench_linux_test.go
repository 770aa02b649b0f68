package engine

import (
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"testing"

	"golang.org/x/sys/unix"
)

// BenchmarkGetFromDisk: 64 goroutines read 50,000 values of 4 KiB that are not in memory.
func BenchmarkGetFromDisk(b *testing.B) {
	const keys = 50_000
	dir, o := b.TempDir(), &Options{Durability: Never, Logger: quiet, Merge: MergePolicy{Disabled: true}}
	db, err := Open(dir, o)
	must(b, err)
	for i := range keys {
		must(b, db.Put([]byte(strconv.Itoa(i)), make([]byte, 4<<10)))
	}
	for b.Loop() {
		b.StopTimer()
		must(b, db.Close()) // otherwise mapped pages would stay in memory
		db, err = Open(dir, o)
		must(b, err)
		files, _ := filepath.Glob(filepath.Join(dir, "*.seg"))
		for _, name := range files {
			file, err := os.Open(name)
			must(b, err)
			must(b, file.Sync())
			must(b, unix.Fadvise(int(file.Fd()), 0, 0, unix.FADV_DONTNEED))
			must(b, file.Close())
		}
		order := rand.Perm(keys)
		b.StartTimer()
		var readers sync.WaitGroup
		for part := range slices.Chunk(order, keys/64) {
			readers.Go(func() {
				for _, i := range part {
					if _, err := db.Get([]byte(strconv.Itoa(i))); err != nil {
						b.Error(err)
					}
				}
			})
		}
		readers.Wait()
	}
	must(b, db.Close())
	b.ReportMetric(keys*float64(b.N)/b.Elapsed().Seconds(), "gets/s")
}
