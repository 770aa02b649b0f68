package buffer

import (
	"bytes"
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
