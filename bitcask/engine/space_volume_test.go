package engine

import (
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"testing"

	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// The program only puts until the volume is full, and then deletes in random order.
func TestStoreThatHasFilledItsVolumeFreesItself(t *testing.T) {
	for _, c := range []struct {
		volume, value, batch int
		durability           Durability
		reopen               bool
	}{
		{256 << 10, 100, 1, Always, false},
		{1 << 20, 10, 1, Never, true},
		{1 << 20, 200, 100, Never, false},
		{4 << 20, 1000, 1, Always, true},
		{24 << 20, 30_000, 1, Never, true},
		{24 << 20, 3 << 20, 1, Always, false},
	} {
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			fs := simdisk.NewMem()
			fs.SetLimit(int64(c.volume))
			o := &Options{FS: fs, Durability: c.durability, Logger: slog.New(slog.DiscardHandler)}
			s := mustOpen(t, o)
			for round := range 2 {
				keys := fillVolume(t, s, c.value, c.batch)
				if size := s.Stats().DiskBytes; size < int64(c.volume/3) {
					t.Fatalf("round %d: the volume is full with %d bytes of segments", round, size)
				}
				if c.reopen {
					must(t, s.Close())
					s = mustOpen(t, o)
				}
				for n, i := range rand.New(rand.NewPCG(seed(t), uint64(round))).Perm(keys) {
					key := fmt.Append(nil, "key/", i)
					remove := func() error { return s.Delete(key) }
					if round == 1 {
						remove = func() error { return s.Update(func(tx *Tx) error { return tx.Delete(key) }) }
					}
					if err := remove(); err != nil {
						t.Fatalf("round %d: after %d of %d deletes: %v", round, n, keys, err)
					}
				}
				must(t, s.Merge(t.Context()))
				wantContents(t, s, nil)
			}
		})
	}
}

// fillVolume returns how many keys it has written.
func fillVolume(t *testing.T, s *Store, valueBytes, batch int) (keys int) {
	t.Helper()
	for value := make([]byte, valueBytes); ; keys += batch {
		var b Batch
		for i := range batch {
			must(t, b.Put(fmt.Append(nil, "key/", keys+i), value, 0))
		}
		err := s.Write(&b)
		if errors.Is(err, ErrNoSpace) {
			return keys
		}
		must(t, err)
	}
}

func TestSegmentsGrowWithTheVolume(t *testing.T) {
	fs := simdisk.NewMem()
	fs.SetLimit(1 << 20)
	s := mustOpen(t, &Options{FS: fs, Durability: Never, Merge: MergePolicy{Disabled: true}, Logger: slog.New(slog.DiscardHandler)})
	fillVolume(t, s, 1000, 1)
	before := s.Stats().Segments
	fs.SetLimit(64 << 20)
	for i := range 3000 {
		must(t, s.Put(fmt.Append(nil, "more/", i), make([]byte, 1000)))
	}
	if more := s.Stats().Segments - before; more > 2 {
		t.Errorf("3 MB on the enlarged volume take %d segments", more)
	}
}
