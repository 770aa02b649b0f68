//go:build !race

// With the race detector, slices.Grow allocates twice as much.

package engine

import (
	"errors"
	"fmt"
	"io"
	"runtime"
	"syscall"
	"testing"

	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

func TestTransferWritesNothingAndNeedsLittleHeap(t *testing.T) {
	const keys = 200_000
	fs, full := breakable(simdisk.NewMem(), simdisk.Fault{Err: syscall.ENOSPC}, func(op simdisk.Op) bool {
		return op.Kind != simdisk.OpRead && op.Kind != simdisk.OpClose
	})
	full.Store(false)
	o := replicatedOptions(fs)
	o.SegmentBytes = 256 * mib
	s := mustOpen(t, o)
	for index := uint64(1); index <= keys/1000; index++ {
		var b Batch
		for i := range uint64(1000) {
			must(t, b.Put(fmt.Appendf(nil, "key:%012d", 1000*index+i), []byte("value"), 0))
		}
		commit(t, s, Entry{Index: index, Term: 1, Data: b.Detach()})
	}
	full.Store(true)
	defer full.Store(false)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	transfer := beginTransfer(t, s)
	defer transfer.Release()
	stream, size, err := transfer.Stream(nil)
	must(t, errors.Join(err, transfer.Unmerged))
	sent, err := io.Copy(io.Discard, stream)
	runtime.ReadMemStats(&after)
	heap := after.TotalAlloc - before.TotalAlloc
	if runtime.GOOS != "linux" { // where offheap has no mappings
		heap -= keys * liveRecordBytes
	}
	if err != nil || sent != size || heap > 6*mib {
		t.Errorf("%d bytes of %d were sent, with %d bytes of heap: %v", sent, size, heap, err)
	}
}
