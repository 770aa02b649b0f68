package vfs

// This file has the line in a lock file that says who holds the lock.

import (
	"errors"
	"os"
	"runtime"
	"strings"
)

const maxHolderBytes = 8 << 10

// holderOffset returns where the line begins. On Windows, the lock covers the first byte, which no
// other handle may then read or write. Wine does not enforce that.
func holderOffset() int64 {
	if runtime.GOOS == "windows" {
		return 1
	}
	return 0
}

func writeHolder(name, holder string, offset int64) error {
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE, fileMode)
	if err != nil {
		return err
	}
	if err = f.Truncate(offset); err == nil {
		_, err = f.WriteAt([]byte(holder+"\n"), offset)
	}
	return errors.Join(err, f.Close())
}

// readHolder returns "" if the holder has not written its line.
func readHolder(name string, offset int64) string {
	f, err := os.Open(name)
	if err != nil {
		return ""
	}
	line := make([]byte, maxHolderBytes)
	n, _ := f.ReadAt(line, offset) // the file is shorter than the buffer
	_ = f.Close()                  // nothing was written through it
	return strings.TrimSpace(string(line[:n]))
}
