package order

import (
	"encoding/hex"
	"fmt"
	"hash/crc32"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/internal/rig/seedtest"
)

// TestSetIsASortedMap lets a set grow and shrink beside a map. The keys are prefixes of each other,
// have long common beginnings, or are longer than a leaf.
func TestSetIsASortedMap(t *testing.T) {
	t.Run("whole keys", func(t *testing.T) { compareWithMap(t, false) })
	t.Run("cut keys", func(t *testing.T) { compareWithMap(t, true) })
}

// sourceOf returns a source whose hashes collide all the time.
func sourceOf(model map[string]bool) Source {
	known := map[uint64]map[string]bool{}
	hash := func(key []byte) uint64 {
		h := uint64(crc32.ChecksumIEEE(key) % 512)
		if known[h] == nil {
			known[h] = map[string]bool{}
		}
		known[h][string(key)] = true
		return h
	}
	return Source{Hash: hash, Key: func(tag Tag) []byte {
		for key := range known[tag.Hash] {
			if model[key] && tag.Matches([]byte(key)) {
				return []byte(key)
			}
		}
		return nil
	}}
}

func compareWithMap(t *testing.T, cut bool) {
	seed := seedtest.New(t)
	rng := rand.New(rand.NewPCG(seed, 0))
	beginnings := []string{"", "", "", "a", "svc/web/", strings.Repeat("x", 127), strings.Repeat("x", 5000)}
	randomKey := func() string {
		key := beginnings[rng.IntN(len(beginnings))]
		for range rng.IntN(7) {
			key += []string{"\x00", "a", "b", "\xff", strings.Repeat("c", 130)}[rng.IntN(5)]
		}
		if rng.IntN(300) == 0 {
			key += strings.Repeat("z", 3000)
		}
		return key
	}
	var s Set
	model := map[string]bool{}
	if cut {
		s.Source = sourceOf(model)
	}
	for round := range 12 {
		if round%3 == 2 {
			from, to := randomKey(), randomKey()
			from, to = min(from, to), max(from, to)
			s.RemoveRange([]byte(from), append([]byte{}, to...))
			maps.DeleteFunc(model, func(key string, _ bool) bool { return key >= from && key < to })
		}
		for range 1500 {
			key := randomKey()
			if model[key] = true; rng.IntN(5) > 0 {
				s.Add([]byte(key))
			} else {
				s.Remove([]byte(key))
				delete(model, key)
			}
		}
		sorted := slices.Sorted(maps.Keys(model))
		if round%4 == 3 {
			sorted = slices.DeleteFunc(sorted, func(key string) bool {
				if rng.IntN(20) == 0 {
					return false
				}
				s.Remove([]byte(key))
				delete(model, key)
				return true
			})
		}
		for _, bound := range []string{"", randomKey(), randomKey(), sorted[len(sorted)/2]} {
			compareWalks(t, &s, sorted, bound, len(sorted))
		}
		for range 300 {
			key := sorted[rng.IntN(len(sorted))]
			for _, bound := range []string{key, key + "\x00", key[:rng.IntN(len(key)+1)], key[:rng.IntN(len(key)+1)] + "b"} {
				compareWalks(t, &s, sorted, bound, 3)
			}
		}
	}
	for key := range model {
		s.Remove([]byte(key))
	}
	if leaves := s.tree.Len(); leaves != 1 {
		t.Errorf("an empty set has %d leaves", leaves)
	}
	if s.Clear(); s.Bytes() != 0 {
		t.Errorf("a cleared set holds %d bytes", s.Bytes())
	}
}

// compareWalks checks the first n keys on each side of a bound.
func compareWalks(t *testing.T, s *Set, sorted []string, bound string, n int) {
	t.Helper()
	i, _ := slices.BinarySearch(sorted, bound)
	above, below := sorted[i:], slices.Clone(sorted[max(0, i-n):i])
	if bound == "" {
		below = slices.Clone(sorted)
	}
	slices.Reverse(below)
	for back, want := range map[bool][]string{false: above, true: below} {
		var got []string
		s.Walk([]byte(bound), back, func(key []byte) bool { got = append(got, string(key)); return len(got) < n })
		if want = want[:min(n, len(want))]; !slices.Equal(got, want) {
			t.Fatalf("from %.20q, backwards %t: %d keys, want %d, or other ones", bound, back, len(got), len(want))
		}
	}
}

// BenchmarkAdd adds a million keys of 40 bytes in random order.
func BenchmarkAdd(b *testing.B) {
	const keys = 1_000_000
	random := func(rng *rand.ChaCha8, n int) string {
		digits := make([]byte, n/2)
		_, _ = rng.Read(digits) // it never fails
		return hex.EncodeToString(digits)
	}
	for name, key := range map[string]func(*rand.ChaCha8) string{
		"paths": func(rng *rand.ChaCha8) string {
			return fmt.Sprintf("service/%04d/instance/%011d/config", rng.Uint64()%1000, rng.Uint64()%1e7)
		},
		"sessions": func(rng *rand.ChaCha8) string { return "session:" + random(rng, 32) },
		"hashes":   func(rng *rand.ChaCha8) string { return random(rng, 40) },
	} {
		b.Run(name, func(b *testing.B) {
			rng, all := rand.NewChaCha8([32]byte{}), make([]byte, 0, 40*keys)
			for range keys {
				all = append(all, key(rng)...)
			}
			var s Set
			b.ReportAllocs()
			for b.Loop() {
				s.Clear()
				for key := range slices.Chunk(all, 40) {
					s.Add(key)
				}
			}
			b.ReportMetric(float64(s.Bytes())/keys, "bytes/key")
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/keys, "ns/key")
			s.Clear()
		})
	}
}

func TestRemoveRangeRemovesExactlyItsKeys(t *testing.T) {
	key := func(i int) []byte { return fmt.Appendf(nil, "%05d-padding", i) }
	const n = 5000
	for _, r := range [][2]int{{-1, n}, {-1, 2500}, {2500, n}, {10, 20}, {7, 7}, {123, 4321}} {
		var s Set
		for i := range n {
			s.Add(key(i))
		}
		from, to := key(r[0]), key(r[1])
		if r[0] < 0 {
			from = nil
		}
		if r[1] == n {
			to = nil
		}
		s.RemoveRange(from, to)
		s.Add(key(2500)) // the set still finds its leaves
		var got, want []string
		s.Ascend(nil, func(key []byte) bool { got = append(got, string(key)); return true })
		for i := range n {
			if i < r[0] || i >= r[1] || i == 2500 {
				want = append(want, string(key(i)))
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("without the keys %d to %d, the set has %d keys, want %d", r[0], r[1], len(got), len(want))
		}
		s.Clear()
	}
}
