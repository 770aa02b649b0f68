package fsm

import (
	"cmp"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"strconv"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/bitcask/engine"
)

// BenchmarkSnapshot takes snapshots of a large store: RAFTCASK_BENCH_BYTES of data (default 256
// MiB) in values of 64 KiB.
func BenchmarkSnapshot(b *testing.B) {
	total, err := strconv.ParseInt(cmp.Or(os.Getenv("RAFTCASK_BENCH_BYTES"), "268435456"), 10, 64)
	must(b, err)
	quiet := slog.New(slog.DiscardHandler)
	store, err := engine.Open(b.TempDir(), &engine.Options{Replicated: true, Logger: quiet})
	must(b, err)
	defer func() { _ = store.Close() }() // the directory is removed anyway
	logs := NewLogStore(store)
	n := &node{store, logs, New(store, quiet), NewSnapshotStore(logs)}
	index := n.load(b, total)
	n.takeSnapshot(b, index)
	for b.Loop() {
		b.StopTimer()
		index++
		n.fill(b, index, index)
		b.StartTimer()
		if taken, err := n.snapshots.Take(false); err != nil || !taken {
			b.Fatal(taken, err)
		}
	}
	stats := store.Stats()
	b.ReportMetric(float64(stats.DiskBytes)/1e9, "GB")
	b.ReportMetric(float64(stats.Segments), "segments")
}

// load fills the store in entries of 16 values, each 64 KiB of random bytes.
func (n *node) load(b *testing.B, total int64) (index uint64) {
	b.Helper()
	const size = 64 << 10
	value := make([]byte, size)
	rng := rand.NewChaCha8([32]byte{1})
	for written := int64(0); written < total; written += 16 * size {
		index++
		var batch engine.Batch
		batch.Reset(1, 0)
		for i := range 16 {
			_, _ = rng.Read(value) // never fails
			must(b, batch.Put(fmt.Appendf(nil, "key-%d-%d", index, i), value, 0))
		}
		n.apply(b, &raft.Log{Index: index, Term: 1, Type: raft.LogCommand, Data: batch.Detach()})
	}
	return index
}
