package engine

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"sync/atomic"
	"testing"

	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

func randomValue(rng *rand.Rand, n int) []byte {
	value := make([]byte, n)
	for i := range value {
		value[i] = byte(rng.Uint32())
	}
	return value
}

// TestPartIsThatOfTheValueInEverySegment: records of merged segments have a longer header.
func TestPartIsThatOfTheValueInEverySegment(t *testing.T) {
	rng, s := seeded(t), mustOpen(t, tinyOptions(simdisk.NewMem()))
	key := []byte("k")
	for _, length := range []int{0, 9, 16 << 10, 20 << 10, 20<<10 + 1, 100_000} {
		value := randomValue(rng, length)
		must(t, s.Put(key, value))
		pin := s.Pin()
		for round := range 400 {
			read := s.ReadPart
			switch {
			case round == 200:
				must(t, s.Merge(t.Context()))
			case round%2 == 1:
				read = pin.ReadPart
			}
			from := rng.IntN(length + 9)
			to := from + []int{0, 1, 4096, rng.IntN(length + 1)}[rng.IntN(4)]
			part, it, err := read(key, from, to)
			if want := value[min(from, length):min(to, length)]; err != nil || !bytes.Equal(part, want) || it.ValueLen != length {
				t.Fatalf("%d to %d of %d bytes: got %d of %d bytes, %v", from, to, length, len(part), it.ValueLen, err)
			}
		}
		pin.Close()
	}
}

func TestPartOfALongValueReadsABlockAndChecksIt(t *testing.T) {
	var bytesRead atomic.Int64
	mem := simdisk.NewMem()
	s := mustOpen(t, tinyOptions(simdisk.NewFaulty(mem, func(op simdisk.Op) *simdisk.Fault {
		if op.Kind == simdisk.OpRead {
			bytesRead.Add(int64(op.Len))
		}
		return nil
	})))
	key, value := []byte("k"), randomValue(seeded(t), 1_000_000)
	must(t, s.Put(key, value))
	_, _, err := s.ReadPart(key, 0, 1)
	must(t, err)

	bytesRead.Store(0)
	part, _, err := s.ReadPart(key, 500_000, 500_010)
	if n := bytesRead.Load(); err != nil || !bytes.Equal(part, value[500_000:500_010]) || n == 0 || n > 8<<10 {
		t.Errorf("ten bytes take %d from the file: %x, %v", n, part, err)
	}

	it, seg, err := s.visible.find(key, false)
	must(t, err)
	flip(t, mem, seg.Name, int64(it.Offset+it.Size)-int64(len(value))+500_005)
	if part, _, err := s.ReadPart(key, 500_000, 500_010); !errors.Is(err, ErrCorrupt) {
		t.Errorf("a damaged part gives %x, %v", part, err)
	}
}
