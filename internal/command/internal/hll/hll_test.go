package hll

import (
	"math"
	"strconv"
	"testing"
)

func filled(n int) *Sketch {
	s := new(Sketch)
	for i := range n {
		s.Add([]byte("element " + strconv.Itoa(i)))
	}
	return s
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
		if s.Merge(value) != nil {
			return
		}
		if err := again.Merge(s.Encode()); err != nil || again.ranks != s.ranks || s.Count() < 0 {
			t.Errorf("the registers have changed, or count as %d: %v", s.Count(), err)
		}
	})
}
