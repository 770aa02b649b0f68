package disk

import (
	"errors"
	"fmt"
	"io"

	"github.com/raftcask/raftcask/internal/sys/vfs"
)

// failedRead is a read of a segment that has failed through all tries.
type failedRead struct {
	damage Damage // with its Offset
	bytes  int
}

// RemoteFile is the file of a segment that is not on a disk of this machine. Its failures are no
// damage, and its reads are not repeated.
type RemoteFile interface{ Remote() }

// ReadAt fills p. It repeats a read that fails. If the failure stays, or the file ends too early,
// the error is a CorruptError. Only the first such read waits for the disk to recover, so that a
// bad sector does not hold up each of its readers.
func (s *Segment) ReadAt(p []byte, offset int64) (int, error) {
	if _, remote := s.File.(RemoteFile); remote {
		n, err := s.File.ReadAt(p, offset)
		return n, readError(s.Name, offset, err)
	}
	retryFor := vfs.ReadRetryTime
	if _, known := s.Unreadable(); known {
		retryFor = 0
	}
	n, err := vfs.ReadAt(s.File, p, offset, retryFor)
	if err == nil {
		return n, nil
	}
	err = readError(s.Name, offset, err)
	// Beyond Size, another process may have shortened the file.
	endsEarly := errors.Is(err, errTooShort) && offset+int64(len(p)) <= s.Size.Load()
	if endsEarly || errors.Is(err, vfs.ErrUnreadable) {
		s.failed.CompareAndSwap(nil, &failedRead{DamageOf(s.Name, err), len(p)})
	}
	return n, err
}

// Unreadable returns the first place that could not be read, until ReadAgain has succeeded.
func (s *Segment) Unreadable() (_ Damage, found bool) {
	if f := s.failed.Load(); f != nil {
		return f.damage, true
	}
	return Damage{}, false
}

// ReadAgain reads the unreadable place once more, because a disk may recover. It reports whether no
// such place is left.
func (s *Segment) ReadAgain() bool {
	f := s.failed.Load()
	if f == nil {
		return true
	}
	bytes := min(int64(f.bytes), s.Size.Load()-f.damage.Offset) // the log may have been cut since
	_, err := s.File.ReadAt(make([]byte, max(bytes, 0)), f.damage.Offset)
	return err == nil && s.failed.CompareAndSwap(f, nil)
}

var errTooShort = errors.New("the file ends before its recorded size")

// readError says what the error of a repeated read means for a file of the store.
func readError(name string, offset int64, err error) error {
	switch {
	case err == nil:
		return nil
	case err == io.EOF: //nolint:errorlint // io.ReaderAt returns it bare; a wrapped one is from a connection
		err = errTooShort
	case !errors.Is(err, vfs.ErrUnreadable):
		return fmt.Errorf("read %s at offset %d: %w", name, offset, err)
	}
	return &CorruptError{File: name, Offset: offset, Reason: err.Error(), cause: err}
}

// FileSize returns the length of the file, which may exceed Size.
func (s *Segment) FileSize() (int64, error) {
	size, err := vfs.Look(s.File.Size)
	if err != nil {
		return 0, readError(s.Name, 0, err)
	}
	return size, nil
}
