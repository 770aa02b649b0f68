package keydir

import (
	"math/bits"
	"sync/atomic"
)

// shardSet is a set of the numbers of shards. It is safe for concurrent use.
type shardSet [shards / 64]atomic.Uint64

func (s *shardSet) add(shard uint16) {
	word, bit := &s[shard/64], uint64(1)<<(shard%64)
	if word.Load()&bit == 0 { // a load costs less, and leaves the line in the caches of other cores
		word.Or(bit)
	}
}

func (s *shardSet) remove(shard uint16) { s[shard/64].And(^(1 << (shard % 64))) }

// next returns the lowest member that is at least from, or shards if there is none.
func (s *shardSet) next(from int) int {
	for ; from < shards; from = (from/64 + 1) * 64 {
		if rest := s[from/64].Load() >> (from % 64); rest != 0 {
			return from + bits.TrailingZeros64(rest)
		}
	}
	return shards
}
