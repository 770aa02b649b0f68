package disk

import "testing"

func TestChecksumsOfBlocksTakeBoundedMemory(t *testing.T) {
	var sums blockSums
	value := make([]byte, blockBytes+1)
	each := sumsBytes(make([]uint32, 2))
	last := uint32(2 * maxSumsBytes / each)
	for offset := range last + 1 {
		sums.add(recordPlace{offset: offset}, value)
	}
	if kept := len(sums.records); kept != maxSumsBytes/each || len(sums.of(recordPlace{offset: last})) != 2 {
		t.Errorf("%d values are remembered, want %d with the last one", kept, maxSumsBytes/each)
	}
}
