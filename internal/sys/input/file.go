// Package input reads what people write: files, passwords, paths, addresses, and the variables of a
// client. The node, the command line and the SDK all use it, so that a text means the same to each
// of them, whether it comes from a flag, a variable or a file.
//
//	text, err := input.ReadText(path)               // at most 1 MiB; without BOM, in UTF-8
//	password, err := input.ReadPassword(path, "")
//	target, err := input.ParseTarget("rediss://app:secret@db1,db2")
//
// No error of this package contains a password. A caller that quotes a value uses Quote.
package input

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"regexp"
	"strings"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

const (
	// MaxFileBytes limits a file with settings, certificates or a secret. The largest ones in
	// common use are bundles of authorities, with about 220 KB.
	MaxFileBytes = 1 << 20
	// MaxValueBytes limits one setting, and a password.
	MaxValueBytes = 64 << 10
)

// ReadFile returns the bytes of a file or a pipe that pass CheckUTF16. Its error is an
// *fs.PathError.
func ReadFile(path string) ([]byte, error) {
	data, err := readFile(path)
	if err == nil {
		return data, nil
	}
	if inner, ok := errors.AsType[*fs.PathError](err); ok {
		err = inner.Err
	}
	return nil, &fs.PathError{Op: "read", Path: Redact(path), Err: err}
}

func readFile(path string) ([]byte, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = file.Close() }() // nothing was written
	data, err := io.ReadAll(io.LimitReader(file, MaxFileBytes+1))
	switch {
	case err != nil:
		return nil, err
	case len(data) > MaxFileBytes:
		return nil, errors.New("the file is longer than 1 MiB")
	}
	return data, CheckUTF16(data)
}

// OnlyOnce reports whether path names a pipe or a device, which cannot be read a second time.
func OnlyOnce(path string) bool {
	info, err := os.Stat(path)
	return err == nil && !info.Mode().IsRegular() && !info.IsDir()
}

// ReadText returns the text of a file or a pipe; see Decode.
func ReadText(path string) (string, error) {
	data, err := ReadFile(path)
	return Decode(data), err
}

// Decode returns the text that an editor shows for data: it obeys and drops a byte order mark,
// and ends each line with \n.
func Decode(data []byte) string { return UnixLines(DecodeExactly(data)) }

// UnixLines ends each line of a text with \n.
func UnixLines(text string) string {
	return strings.ReplaceAll(strings.ReplaceAll(text, "\r\n", "\n"), "\r", "\n")
}

// DecodeExactly is like Decode, but leaves the line ends as they are.
func DecodeExactly(data []byte) string {
	// The decoder of UTF-8 in place of Nop would turn each accent of Latin-1 into U+FFFD.
	text, _, _ := transform.Bytes(unicode.BOMOverride(transform.Nop), data) // it never fails
	return string(text)
}

// unmarkedUTF16 matches two ASCII characters in UTF-16.
var unmarkedUTF16 = regexp.MustCompile(`^(([\x01-\x7f]\x00){2}|(\x00[\x01-\x7f]){2})`)

// CheckUTF16 refuses the UTF-16 that Decode would get wrong: without a byte order mark, or with
// half of a character.
func CheckUTF16(data []byte) error {
	if unmarkedUTF16.Match(data) {
		return errors.New("line 1 is UTF-16 without a byte order mark: save the file as UTF-8")
	}
	if !bytes.HasPrefix(data, []byte("\xff\xfe")) && !bytes.HasPrefix(data, []byte("\xfe\xff")) {
		return nil
	}
	if before, _, found := strings.Cut(Decode(data), "\ufffd"); found {
		return fmt.Errorf("line %d has half of a character of UTF-16, or U+FFFD: the file is cut off or damaged", 1+strings.Count(before, "\n"))
	}
	return nil
}
