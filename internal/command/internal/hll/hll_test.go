package hll

import (
	"bytes"
	"encoding/binary"
	"math"
	"slices"
	"strconv"
	"testing"
)

func elements(from, to int) (all [][]byte) {
	for i := from; i < to; i++ {
		all = append(all, []byte("element "+strconv.Itoa(i)))
	}
	return all
}

func filled(n int) *Sketch {
	s := new(Sketch)
	s.Add(elements(0, n))
	return s
}

func TestAddingOneByOneGivesTheValueOfAddingAll(t *testing.T) {
	value, n := filled(0).Encode(), 0
	for _, end := range []int{1, 500, 2500, 20_000} {
		for ; n < end; n++ {
			before := slices.Clone(value)
			changed, err := Add(value, elements(n, n+1))
			if err != nil || !bytes.Equal(value, before) || bytes.Equal(changed, before) {
				t.Fatalf("element %d has modified the stored value, or changed nothing in the copy: %v", n, err)
			}
			if changed != nil {
				value = changed
			}
		}
		if count, err := Count(value); !bytes.Equal(value, filled(n).Encode()) || count != filled(n).Count() || err != nil {
			t.Errorf("%d elements give another value, which counts as %d: %v", n, count, err)
		}
	}
}

// Unpacking the registers would notice the last byte.
func TestKnownElementNeedsOnlyItsRegister(t *testing.T) {
	value := append(filled(100).Encode(), 0)
	if changed, err := Add(value, elements(7, 8)); changed != nil || err != nil {
		t.Errorf("got %q, %v", changed, err)
	}
}

func TestCountBelievesTheCacheAsRedisDoes(t *testing.T) {
	for _, n := range []int{10, 50_000} {
		value, want := filled(n).Encode(), filled(n).Count()
		if cached := binary.LittleEndian.Uint64(value[countAt:]); value[formAt] == dense && cached != uint64(want) {
			t.Errorf("a dense value has the count %#x, want %d", cached, want)
		}
		for cached, want := range map[uint64]int64{7: 7, 7 | outOfDate: want} {
			binary.LittleEndian.PutUint64(value[countAt:], cached)
			if got, err := Count(value); got != want || err != nil {
				t.Errorf("%d elements with the cache %#x count as %d: %v", n, cached, got, err)
			}
		}
	}
}

func TestMergeTakesTheHigherOfAnyTwoRanks(t *testing.T) {
	a, b := Sketch{dense: true}, Sketch{}
	for i := range registers {
		a.ranks[i], b.ranks[i] = uint8(i/3%64), uint8(i/192%64)
	}
	merged := b
	if err := merged.Merge(a.Encode()); err != nil {
		t.Fatal(err)
	}
	for i, rank := range merged.ranks {
		if rank != max(a.ranks[i], b.ranks[i]) {
			t.Fatalf("register %d: %d and %d give %d", i, a.ranks[i], b.ranks[i], rank)
		}
	}
}

func TestCountIsCloseInBothForms(t *testing.T) {
	for n, form := range map[int]byte{0: sparse, 1: sparse, 1000: sparse, 3000: dense, 200_000: dense} {
		value := filled(n).Encode()
		var s Sketch
		if err := s.Merge(value); err != nil || value[formAt] != form {
			t.Fatalf("%d elements: form %d, %v", n, value[formAt], err)
		}
		if got := s.Count(); math.Abs(float64(got)-float64(n)) > 0.03*float64(n) {
			t.Errorf("%d elements count as %d", n, got)
		}
	}
}

func FuzzMerge(f *testing.F) {
	empty := string(filled(0).Encode())
	for _, seed := range []string{"", magic, empty, empty + "\x00", empty[:len(empty)-1], empty[:headerBytes] + "\x7f\xfd\xff"} {
		f.Add([]byte(seed))
	}
	f.Add(filled(50).Encode())
	f.Add(filled(5000).Encode())
	f.Fuzz(func(t *testing.T, value []byte) {
		var s, again Sketch
		changed, err := Add(value, elements(0, 2))
		if _, countErr := Count(value); s.Merge(value) != nil {
			return
		} else if err != nil || countErr != nil {
			t.Fatalf("a sound value is refused: %v, %v", err, countErr)
		}
		if grown := s; grown.Add(elements(0, 2)) != (changed != nil) {
			t.Errorf("adding in place gives %q", changed)
		}
		if err := again.Merge(s.Encode()); err != nil || again.ranks != s.ranks || s.Count() < 0 {
			t.Errorf("the registers have changed, or count as %d: %v", s.Count(), err)
		}
	})
}
