package propose

import (
	"hash/maphash"
	"math/rand/v2"
	"strconv"
	"testing"

	"github.com/raftcask/raftcask/internal/rig/seedtest"
)

// keysOfOneSlot returns n keys that share a slot.
func keysOfOneSlot(h *lastWrites, n int) (keys []string) {
	for i := 0; len(keys) < n; i++ {
		if key := strconv.Itoa(i); maphash.String(h.seed, key)%historySize == 0 {
			keys = append(keys, key)
		}
	}
	return keys
}

func TestBusyKeyDoesNotAbortTransactionsThatWatchAMissingOne(t *testing.T) {
	h := newLastWrites(0)
	keys := keysOfOneSlot(&h, 2)
	missing, busy := keys[0], keys[1]
	h.noteKey(missing, 1)
	h.noteKey(busy, 2)
	h.noteKey(busy, 3)
	if h.writtenSince([]byte(missing), 1) {
		t.Error("the missing key counts as written")
	}
}

func TestWatchMissesNoWriteAmongKeysOfOneSlot(t *testing.T) {
	h, rng := newLastWrites(0), rand.New(rand.NewPCG(seedtest.New(t), 0))
	keys, written := keysOfOneSlot(&h, 4), map[string]uint64{}
	for index := uint64(1); index < 500; index += rng.Uint64N(2) {
		next := keys[rng.IntN(len(keys))]
		h.noteKey(next, index)
		written[next] = index
		for key, at := range written {
			if !h.writtenSince([]byte(key), at-1) {
				t.Fatalf("entry %d hides the write of entry %d", index, at)
			}
		}
	}
}
