package delivery

import (
	"crypto/sha256"
	"slices"
	"time"

	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// The notes about a list expire by themselves. Without its note, a job errs towards returning.
const (
	ExpiryLife = time.Minute
	ResetsLife = 7 * 24 * time.Hour
)

// ExpiryKey returns the key of the note that has a list's expiry at its last pop, as a decimal
// number. A change of the expiry deletes the note, and so makes Record.ExpireAt void.
func ExpiryKey(db int, list []byte) []byte { return noteKey(db, 'e', list) }

// ResetsKey returns the key of a list's Resets.
func ResetsKey(db int, list []byte) []byte { return noteKey(db, 'r', list) }

func noteKey(db int, kind byte, list []byte) []byte {
	sum := sha256.Sum256(list)
	key := append(make([]byte, 0, 32), keyspace.QueueNotes...)
	return append(append(key, byte(db), kind), sum[:16]...)
}

const (
	// MaxResets is the reset after which a job counts as delivered. Some clients, such as Jedis, close
	// every connection with a reset. That looks like an unread reply, so a job would return for ever.
	MaxResets = 3

	hashBytes  = 7
	countBytes = hashBytes + 1
	// maxCounts limits a note to 8 KiB. The oldest counts make room, because their jobs may be gone.
	maxCounts = 1024
)

// Resets has the counts of the jobs that are back in a list after a reset: { hash(7) count(1) }*.
// It knows a job by its contents, because a list keeps nothing else. Equal jobs have a count each.
type Resets []byte

func hashOf(element []byte) [hashBytes]byte {
	sum := sha256.Sum256(element)
	return [hashBytes]byte(sum[:])
}

// Add appends the count of a job that returns.
func (r Resets) Add(element []byte, count byte) Resets {
	if count == 0 {
		return r
	}
	if len(r) >= maxCounts*countBytes {
		r = r[countBytes:]
	}
	hash := hashOf(element)
	return append(append(r, hash[:]...), count)
}

// Take returns the counts of elements that are popped, and the counts that are left.
func (r Resets) Take(elements [][]byte) (counts []byte, left Resets) {
	places := map[[hashBytes]byte][]int{}
	for i, element := range elements {
		hash := hashOf(element)
		places[hash] = append(places[hash], i)
	}
	counts = make([]byte, len(elements))
	for ; len(r) >= countBytes; r = r[countBytes:] {
		hash := [hashBytes]byte(r)
		if at := places[hash]; len(at) > 0 {
			counts[at[0]], places[hash] = r[hashBytes], at[1:]
		} else {
			left = append(left, r[:countBytes]...)
		}
	}
	return counts, left
}

// Highest returns the highest count that one of the elements has, or 0.
func (r Resets) Highest(elements [][]byte) byte {
	if len(r) == 0 || len(elements) == 0 {
		return 0
	}
	counts, _ := r.Take(elements)
	return slices.Max(counts)
}
