package buffer

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"
)

func TestGrowKeepsWhatIsThere(t *testing.T) {
	old := bytes.Repeat([]byte("x"), populateBytes+1)
	for _, n := range []int{0, 1, 3 * populateBytes} {
		got := Grow(old, n)
		if !bytes.Equal(got, old) || cap(got) < len(old)+n {
			t.Errorf("room for %d more: got %d bytes with a capacity of %d", n, len(got), cap(got))
		}
	}
}

func TestFirstBufferIsNoLargerThanNeeded(t *testing.T) {
	for _, n := range []int{0, 1, populateBytes + 1} {
		if got := Grow(nil, n); got == nil || len(got) != 0 || cap(got) != n {
			t.Errorf("room for %d: got %d bytes with a capacity of %d", n, len(got), cap(got))
		}
	}
}

func TestValuesOfAnArenaStayIntactUntilItIsFreed(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for _, arena := range []*Arena{nil, {}} {
		var got, want [][]byte
		for i := range 500 {
			value := bytes.Repeat([]byte{byte(i)}, random.IntN(1<<random.IntN(18)))
			got, want = append(got, arena.Keep(append(Grow(arena.Room(), len(value)), value...))), append(want, value)
		}
		for i := range got {
			_ = append(got[i], "more"...) // must not reach the next value
		}
		if !slices.EqualFunc(got, want, bytes.Equal) {
			t.Error("a value was overwritten")
		}
	}
}

// A list at an old revision reads the value of each overwritten key, only to count the key.
func TestValuesThatAScanPassesDoNotPileUp(t *testing.T) {
	var arena Arena
	defer arena.Free()
	for range 6000 {
		arena.Keep(append(arena.Room(), make([]byte, 12<<10)...))
	}
	if held := len(arena.chunks) * chunkBytes; held > 2<<20 {
		t.Errorf("the arena holds %d MiB", held>>20)
	}
}

func TestSlicesOfASlabDoNotOverlap(t *testing.T) {
	var slab Slab
	var got, want [][]byte
	for n := range 300 {
		value := bytes.Repeat([]byte{byte(n)}, n*n%(2*slabBytes))
		got, want = append(got, slab.Clone(value)), append(want, value)
	}
	for i := range got {
		if _ = append(got[i], "more"...); got[i] == nil {
			t.Error("an empty key has become nil")
		}
	}
	if !slices.EqualFunc(got, want, bytes.Equal) {
		t.Error("a slice was overwritten")
	}
}
