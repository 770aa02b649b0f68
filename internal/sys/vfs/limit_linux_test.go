package vfs

import (
	"errors"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

func TestMapsLeaveALimitedAddressSpaceToTheProgram(t *testing.T) {
	f, err := OS().Create(filepath.Join(t.TempDir(), "file"))
	var before unix.Rlimit
	err = errors.Join(err, unix.Getrlimit(unix.RLIMIT_AS, &before))
	if err = errors.Join(err, unix.Setrlimit(unix.RLIMIT_AS, &unix.Rlimit{Cur: min(before.Cur, 1<<60), Max: before.Max})); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = errors.Join(f.Close(), unix.Setrlimit(unix.RLIMIT_AS, &before)) }()
	if _, err := f.(Mapper).Map(PageBytes); !errors.Is(err, errors.ErrUnsupported) {
		t.Errorf("Map has returned %v", err)
	}
}
