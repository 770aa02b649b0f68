package vfs

import (
	"path/filepath"
	"testing"
)

func TestLockFileNamesOnlyItsLatestHolder(t *testing.T) {
	for offset := range int64(2) {
		name := filepath.Join(t.TempDir(), "LOCK")
		for _, holder := range []string{"process 12345", "process 6"} {
			err := writeHolder(name, holder, offset)
			if got := readHolder(name, offset); err != nil || got != holder {
				t.Errorf("at offset %d: got %q, %v; want %q", offset, got, err, holder)
			}
		}
	}
}
