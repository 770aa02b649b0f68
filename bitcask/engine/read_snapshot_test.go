package engine

import (
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
)

// TestSeveralKeysAreReadAtOneMoment: a reader of several keys sees each batch whole, and blocks no
// writer while it reads the values. Meanwhile, merges remove the files.
func TestSeveralKeysAreReadAtOneMoment(t *testing.T) {
	s := openOnDisk(t, Options{SegmentBytes: 1 << 20})
	keys := make([][]byte, 2*maxLockedKeys)
	for i := range keys {
		keys[i] = fmt.Append(nil, "key", i)
	}
	var round atomic.Int64
	write := func() error {
		var b Batch
		value := fmt.Append(nil, round.Add(1))
		for _, key := range keys {
			_ = b.Put(key, value, 0) // cannot fail: both are short
		}
		return s.Write(&b)
	}
	must(t, write())
	beside(t, write)
	for i := range 40 {
		some := keys[:[]int{2, len(keys)}[i%2]] // s.At uses a lock for two keys, and a view for all
		m, err := s.At(some)
		must(t, err)
		must(t, errors.Join(write(), s.Merge(t.Context()))) // nobody waits for the reader
		first, err := m.Read(0)
		must(t, err)
		for j := range some {
			if value, err := m.Read(j); err != nil || string(value) != string(first) {
				t.Fatalf("%d keys: the first is %s, number %d is %s (%v)", len(some), first, j, value, err)
			}
		}
		m.Close()
	}
	m, err := s.At([][]byte{[]byte("none"), keys[0]})
	must(t, err)
	defer m.Close()
	_, there := m.Item(0)
	if it, ok := m.Item(1); there || !ok || it.ValueLen == 0 {
		t.Errorf("none: %v, key0: %v %+v", there, ok, it)
	}
	if _, err := m.Read(0); !errors.Is(err, ErrNotFound) {
		t.Errorf("none: %v", err)
	}
}
