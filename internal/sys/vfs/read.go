package vfs

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"syscall"
	"time"
)

// A read can fail for a moment, for example while the path to a network volume changes. Unlike a
// sync, it can safely be repeated. So only a failure that stays says anything about the data.

// ErrUnreadable marks a failure of the disk that has stayed through all tries.
var ErrUnreadable = errors.New("it cannot be read")

const (
	// ReadRetryTime is how long a read is repeated. It is short enough that a command which waits
	// for the read can still be answered by another node.
	ReadRetryTime = time.Second
	// quickTries are made without a pause, however long they take.
	quickTries = 4
)

// ReadAt is r.ReadAt, but repeats a read that fails, until retryTimeout has passed.
func ReadAt(r io.ReaderAt, p []byte, offset int64, retryTimeout time.Duration) (int, error) {
	failed := func(err error) bool { return !errors.Is(err, io.EOF) && !errors.Is(err, fs.ErrClosed) }
	return repeat(retryTimeout, failed, func() (int, error) { return r.ReadAt(p, offset) })
}

// Look repeats an operation that only reads metadata, such as Open, List or Size, while it fails
// with EIO.
func Look[T any](do func() (T, error)) (T, error) {
	return repeat(ReadRetryTime, func(err error) bool { return errors.Is(err, syscall.EIO) }, do)
}

func repeat[T any](retryTimeout time.Duration, failed func(error) bool, do func() (T, error)) (T, error) {
	result, err := do()
	if err == nil {
		return result, nil
	}
	began := time.Now()
	for tries := 1; err != nil && failed(err); tries++ {
		if tries >= quickTries {
			waited := time.Since(began)
			if waited >= retryTimeout {
				return result, lasting(err)
			}
			time.Sleep(min(waited+time.Millisecond, retryTimeout-waited)) // the pauses double
		}
		result, err = do()
	}
	return result, err
}

// lasting marks an error with ErrUnreadable, unless the machine lacks memory or space.
func lasting(err error) error {
	if errors.Is(err, syscall.ENOMEM) || errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		return err
	}
	return fmt.Errorf("%w: %w", ErrUnreadable, err)
}

// ReadFile returns the whole contents of a file, or nothing. It repeats reads that fail.
func ReadFile(fsys FS, name string) (data []byte, err error) {
	f, err := Look(func() (File, error) { return fsys.OpenRead(name) })
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }() // nothing was written
	if data, err = io.ReadAll(&retryingReader{file: f}); err != nil {
		return nil, err
	}
	return data, nil
}

type retryingReader struct {
	file   File
	offset int64
}

func (r *retryingReader) Read(p []byte) (int, error) {
	n, err := ReadAt(r.file, p, r.offset, ReadRetryTime)
	r.offset += int64(n)
	return n, err
}
