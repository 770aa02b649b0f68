package members

// This file tells a tree what will be read, so that the waits for the disk overlap.

import (
	"bytes"

	"github.com/raftcask/raftcask/internal/data/tree"
)

// Gather comes before names[0], names[step] and so on are used; see Tree.Gather.
func (h Hash) Gather(names [][]byte, step int) {
	h.Tree.Gather(len(names)/step, func(i int) []byte { return hashed("", names[i*step]) })
}

// Gather is like Hash.Gather.
func (f *Fields) Gather(names [][]byte, step int) {
	Hash{f.tree}.Gather(names, step)
	if f.timed > 0 {
		f.tree.Gather(len(names)/step, func(i int) []byte { return hashed(timeByName, names[i*step]) })
	}
}

// gatherDead comes before the first n dead fields are removed.
func (f *Fields) gatherDead(n int) {
	f.tree.Gather(2*n, func(i int) []byte {
		key := f.tree.At(f.firstTime() + i/2).Key[len(nameByTime)+timeBytes:]
		if i%2 == 0 {
			return key
		}
		return append([]byte(timeByName), key...)
	})
}

// Gather comes before the scores of members are read.
func (z Sorted) Gather(members [][]byte) {
	z.Tree.Gather(len(members), func(i int) []byte { return hashed(byName, members[i]) })
}

// GatherRemoved comes before members are removed.
func (z Sorted) GatherRemoved(members [][]byte) {
	z.Gather(members)
	z.Tree.Gather(len(members), func(i int) []byte {
		score, _ := z.Score(members[i])
		return scored(Sortable(score), members[i])
	})
}

// GatherPut comes before members are put.
func (z Sorted) GatherPut(all []Scored) {
	z.Tree.Gather(len(all), func(i int) []byte { return hashed(byName, all[i].Member) })
	z.Tree.Gather(len(all), func(i int) []byte { return scored(Sortable(all[i].Score), all[i].Member) })
}

// ReadAhead comes before the members with the ranks from … to-1 are removed. At either end, the set
// may be a queue.
func (z Sorted) ReadAhead(from, to int) {
	if from > 0 && to < z.Len() {
		return
	}
	next := z.Len() + to
	if from > 0 {
		next = z.Len() + from
	}
	z.Tree.ReadAhead(tree.Taking{Count: to - from, Backward: from > 0, Twin: nameOfScored}, func() int {
		z.Tree.RefAt(z.Len() + from) // the look-ahead needs the present counts on this path
		return next
	})
}

// Upcoming returns up to n of the lowest or highest members of the sorted set with a head; see
// tree.Upcoming.
func Upcoming(disk tree.Disk, head []byte, n int, highest bool) (names [][]byte) {
	end := func(items int) int {
		if highest {
			return items
		}
		return items / 2
	}
	for _, item := range tree.Upcoming(disk, head, n, highest, end) {
		if key, ok := bytes.CutPrefix(item.Key, []byte(byScore)); ok && len(key) >= scoreBytes {
			names = append(names, key[scoreBytes:])
		}
	}
	return names
}

// nameOfScored returns the key of a member's other item. The look-ahead may pass any item.
func nameOfScored(item tree.Item) []byte {
	return hashed(byName, item.Key[min(len(item.Key), len(byScore)+scoreBytes):])
}

// Expect is Tree.Expect.
func (f *Fields) Expect(items int64) { f.tree.Expect(items) }
