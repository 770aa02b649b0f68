// Package compressed reads and writes files that may be compressed. It knows them by their first
// bytes, not by their names.
package compressed

import (
	"bufio"
	"compress/bzip2"
	"compress/gzip"
	"errors"
	"io"
	"regexp"
	"strings"

	"github.com/klauspost/compress/zstd"
)

var bzip2Head = regexp.MustCompile(`^BZh[1-9]1AY&SY`)

// Open returns the contents of in: unpacked if it has gzip, zstd or bzip2, and otherwise as they
// are. For other compressions, the error names the program that unpacks them. Checksums are at the
// end, so the caller must read up to io.EOF.
func Open(in io.Reader) (io.Reader, error) {
	buffered := bufio.NewReader(in)
	first, err := buffered.Peek(10)
	if err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	switch head := string(first); {
	case strings.HasPrefix(head, "\x1f\x8b"):
		return gzip.NewReader(buffered)
	case strings.HasPrefix(head, "\x28\xb5\x2f\xfd"):
		return zstd.NewReader(buffered, zstd.WithDecoderConcurrency(1)) // then it has no goroutines, and needs no Close
	case bzip2Head.MatchString(head):
		return bzip2.NewReader(buffered), nil
	case strings.HasPrefix(head, "\xfd7zXZ\x00"):
		return nil, errors.New(`it is compressed with xz: pipe it through "xz -dc", and give - as its name`)
	case strings.HasPrefix(head, "\x04\x22\x4d\x18"):
		return nil, errors.New(`it is compressed with lz4: pipe it through "lz4 -dc", and give - as its name`)
	case strings.HasPrefix(head, "PK\x03\x04"):
		return nil, errors.New("it is a zip archive or a workbook: unpack it, or save the sheet as CSV")
	}
	return buffered, nil
}

// Create returns a writer that compresses as the extension .gz or .zst says, and otherwise not at
// all. Its Close writes the rest, and leaves out open.
func Create(out io.Writer, extension string) io.WriteCloser {
	switch extension {
	case ".gz":
		return gzip.NewWriter(out)
	case ".zst":
		w, _ := zstd.NewWriter(out, zstd.WithEncoderConcurrency(1), zstd.WithZeroFrames(true)) // the options are valid
		return w
	}
	return plain{out}
}

type plain struct{ io.Writer }

func (plain) Close() error { return nil }
