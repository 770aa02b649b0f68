// Package seedtest gives randomized tests their seed. The gate sets RAFTCASK_SEED, so that it does
// not refuse a change for an old bug that a new seed happens to find.
package seedtest

import (
	"math/rand/v2"
	"os"
	"strconv"
	"sync"
	"testing"
)

// New returns RAFTCASK_SEED, or a random seed if that variable is not set. It logs the seed.
func New(t testing.TB) uint64 {
	t.Helper()
	seed := rand.Uint64()
	if text := os.Getenv("RAFTCASK_SEED"); text != "" {
		var err error
		if seed, err = strconv.ParseUint(text, 10, 64); err != nil {
			t.Fatalf("RAFTCASK_SEED: %v", err)
		}
	}
	t.Logf("RAFTCASK_SEED=%d", seed)
	return seed
}

// Shared returns a generator that several goroutines may use.
func Shared(seed uint64) *rand.Rand { return rand.New(&lockedSource{source: rand.NewPCG(seed, 0)}) }

type lockedSource struct {
	mu     sync.Mutex
	source rand.Source
}

func (s *lockedSource) Uint64() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.source.Uint64()
}
