package server

import (
	"testing"

	"github.com/raftcask/raftcask/internal/sys/headroom"
)

func TestDefaultsFollowTheMemoryAndTheVolume(t *testing.T) {
	const mib = 1 << 20
	for _, c := range []struct{ memory, volume, index, value int64 }{
		{0, 0, 0, 16}, {64, 4096, 8, 8}, {128, 4096, 52, 8}, {256, 4096, 128, 8}, {1024, 256, 512, 8}, {1024, 4096, 512, 16},
	} {
		index, value := headroom.IndexLimit(c.memory*mib), valueLimit(c.memory*mib, c.volume*mib)
		if index != c.index*mib || int64(value) != c.value*mib {
			t.Errorf("%+v (MiB): the index may take %d bytes, and a value %d", c, index, value)
		}
	}
}

func TestHeapGetsWhatTheIndexLeaves(t *testing.T) {
	for offHeap, want := range map[int64]int64{0: 750, 400: 350, 900: 250} {
		if got := heapLimit(1000, offHeap); got != want {
			t.Errorf("beside %d bytes, the heap gets %d, want %d", offHeap, got, want)
		}
	}
}
