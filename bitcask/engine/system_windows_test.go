package engine

import (
	"errors"
	"fmt"
	"os"
	"testing"
)

func TestSystemFullDiskTakesDeletesAndThenWritesAgain(t *testing.T) {
	dir := os.Getenv("RAFTCASK_SMALL_DISK")
	if dir == "" {
		t.Skip("needs an empty volume of 16 MiB in RAFTCASK_SMALL_DISK, as make test-platforms has")
	}
	s, value := openAt(t, dir), make([]byte, 16<<10)
	keys := 0
	var err error
	for ; err == nil && keys < 2000; keys++ {
		err = s.Put(fmt.Append(nil, keys), value)
	}
	if !errors.Is(err, ErrNoSpace) {
		t.Fatalf("after %d keys: %v", keys, err)
	}
	must(t, s.Close())
	s = openAt(t, dir)
	for key := 1; key < keys; key++ {
		must(t, s.Delete(fmt.Append(nil, key)))
	}
	must(t, s.Merge(t.Context()))
	must(t, s.Put([]byte("again"), value))
	wantContents(t, s, map[string]string{"0": string(value), "again": string(value)})
}
