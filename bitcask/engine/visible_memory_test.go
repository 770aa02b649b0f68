package engine

import (
	"fmt"
	"testing"

	"github.com/cespare/xxhash/v2"
)

func TestIndexBytesFollowTheLiveKeys(t *testing.T) {
	s, err := Open(t.TempDir(), &Options{Ordered: true})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = s.Close() }() // the test has no use for the data
	const keys = 20_000
	change := func(step int, add func(b *Batch, key []byte) error) int64 {
		var b Batch
		for i := 0; i < keys; i += step {
			key := fmt.Appendf(nil, "%016x%0184d", xxhash.Sum64String(fmt.Sprint(i)), 0)
			if err := add(&b, key); err != nil {
				t.Fatal(err)
			}
		}
		if err := s.Write(&b); err != nil {
			t.Fatal(err)
		}
		bytes, _ := s.IndexBytes()
		return bytes
	}
	all := change(1, func(b *Batch, key []byte) error { return b.Put(key, nil, 0) })
	if held := s.Stats().KeydirBytes + s.Stats().OrderBytes; all > held || all < held/2 {
		t.Errorf("the index needs %d bytes, and holds %d", all, held)
	}
	if half := change(2, (*Batch).Delete); half > all*6/10 {
		t.Errorf("all keys need %d bytes, and half of them %d", all, half)
	}
}
