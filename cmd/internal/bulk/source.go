package bulk

// This file opens the one file that import or verify is given, and finds out what it holds.

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/cmd/internal/compressed"
	"github.com/raftcask/raftcask/cmd/internal/redismove"
	"github.com/raftcask/raftcask/internal/data/rdb"
)

// signatureBytes is enough to recognize an RDB file.
const signatureBytes = 10

// sourceFile is an RDB file or a long file of export, which stay on disk, or else text.
type sourceFile struct {
	rdb      *redismove.File
	exported string // the format in which export seems to have written it
	asked    string // the value of --format
	text     []byte

	given, copied *os.File // nil if there is none
}

// openSource opens a file, or standard input. The caller must close the result.
func (o *options) openSource(cmd *cobra.Command, source string) (_ *sourceFile, err error) {
	s, from := new(sourceFile), cmd.InOrStdin()
	if source != "-" {
		if s.given, err = os.Open(source); err != nil {
			return nil, err
		}
		from = s.given
	}
	if err := s.read(cmd.Context(), from, o.format); err != nil {
		s.close()
		return nil, withRemedy(err, source)
	}
	if s.rdb != nil {
		cli.Say(cmd.ErrOrStderr(), "%s is read as an RDB file", sourceName(source))
		s.rdb.Doubt = doubtAbout(source, s.rdb.Rest)
	}
	return s, nil
}

// withRemedy adds the way to import an append-only file to an error of reading one.
func withRemedy(err error, source string) error {
	switch {
	case errors.Is(err, errAppendOnly):
		return fmt.Errorf("%w: %s", err, useAppendOnly(source))
	case errors.Is(err, rdb.ErrBytesFollow):
		return fmt.Errorf("%w; if this is an append-only file, %s", err, useAppendOnly(source))
	}
	return err
}

func (s *sourceFile) read(ctx context.Context, from io.Reader, format string) error {
	unpacked, err := compressed.Open(from)
	if err != nil {
		return err
	}
	in := bufio.NewReader(unpacked)
	head, err := in.Peek(signatureBytes)
	if err != nil && !errors.Is(err, io.EOF) {
		return fmt.Errorf("it cannot be read to its end: %w", err)
	}
	if format != "" || !rdb.IsFile(head) {
		return s.readText(ctx, in, format)
	}
	file := s.given
	if !isPlainRDB(file) {
		if err := s.copy(ctx, in); err != nil {
			return err
		}
		file = s.copied
	}
	size, err := file.Seek(0, io.SeekEnd)
	if err == nil {
		s.rdb, err = redismove.CheckFile(ctx, file, size)
	}
	return err
}

// readText loads a dump, unless it can be read in parts.
func (s *sourceFile) readText(ctx context.Context, in *bufio.Reader, format string) (err error) {
	head, _ := in.Peek(in.Size()) // readDump meets the error again
	if exported := exportedFormat(head); exported != "" && cmp.Or(format, exported) == exported {
		in = bufio.NewReaderSize(in, partBytes)
		if head, _ = in.Peek(partBytes); len(head) == partBytes {
			if !isRegular(s.given) {
				err = s.copy(ctx, in)
			}
			if err == nil || s.copied != nil { // without a temporary directory, memory may still do
				s.exported, s.asked = exported, format
				return err
			}
		}
	}
	copyErr := err
	if s.text, err = readDump(in, maxDumpBytes); err != nil {
		return cmp.Or(copyErr, err)
	}
	return nil
}

func isRegular(file *os.File) bool {
	info, err := file.Stat() // it fails for nil too
	return err == nil && info.Mode().IsRegular()
}

// rewind returns the unpacked contents of an exported file, from their beginning.
func (s *sourceFile) rewind() (*bufio.Reader, error) {
	file := cmp.Or(s.copied, s.given)
	if _, err := file.Seek(0, io.SeekStart); err != nil {
		return nil, err
	}
	unpacked, err := compressed.Open(file)
	if err != nil {
		return nil, err
	}
	return bufio.NewReaderSize(unpacked, 64<<10), nil
}

// isPlainRDB reports whether a file can be read in place: it is no pipe, and not compressed.
func isPlainRDB(file *os.File) bool {
	head := make([]byte, signatureBytes)
	_, err := file.ReadAt(head, 0) // it fails for nil too
	return err == nil && rdb.IsFile(head)
}

// copy writes a temporary file, because the source is read more than once.
func (s *sourceFile) copy(ctx context.Context, from io.Reader) (err error) {
	if s.copied, err = os.CreateTemp("", "raftcask-import-"); err != nil {
		return fmt.Errorf("make a temporary copy: %w", err)
	}
	_ = os.Remove(s.copied.Name()) // then not even a crash leaves it; where that fails, close removes it
	for total := int64(0); ctx.Err() == nil; {
		n, err := io.CopyN(s.copied, from, 1<<20)
		total += n
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("its temporary copy ends at byte %d: %w", total, err)
		}
	}
	return ctx.Err()
}

func (s *sourceFile) close() {
	if s.given != nil {
		_ = s.given.Close() // nothing was written
	}
	if s.copied != nil {
		_ = s.copied.Close() // nobody needs it any more
		_ = os.Remove(s.copied.Name())
	}
}
