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
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"strings"
	"syscall"
	"time"
	"unicode"
	"unicode/utf16"
)

const (
	// MaxFileBytes limits a file with settings, certificates or a secret. The largest ones in
	// common use are bundles of authorities, with about 220 KB.
	MaxFileBytes = 1 << 20
	// MaxValueBytes limits one setting, and a password.
	MaxValueBytes = 64 << 10

	// A pipe must have a writer within writerWait, and must end within pipeWait. Its writer may be
	// a password manager that first asks a person.
	writerWait = 2 * time.Second
	pipeWait   = time.Minute
	pipePause  = 10 * time.Millisecond
)

// ReadFile returns the bytes of a file or a pipe. Its error is an *fs.PathError.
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
	// Without O_NONBLOCK, opening a named pipe waits for a writer for ever.
	file, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	defer func() { _ = file.Close() }() // nothing was written
	info, err := file.Stat()
	if err != nil {
		return nil, err
	}
	begin := time.Now()
	_ = file.SetReadDeadline(begin.Add(pipeWait)) // fails for regular files, which need none
	var data bytes.Buffer
	for ; ; time.Sleep(pipePause) {
		_, err := data.ReadFrom(io.LimitReader(file, int64(MaxFileBytes+1-data.Len())))
		switch {
		case data.Len() > MaxFileBytes:
			return nil, errors.New("the file is longer than 1 MiB")
		case errors.Is(err, syscall.EAGAIN) && time.Since(begin) < pipeWait: // Go cannot wait for pipes on macOS
		case errors.Is(err, syscall.EAGAIN), errors.Is(err, os.ErrDeadlineExceeded):
			return nil, fmt.Errorf("the input has not ended after %v", pipeWait)
		case err != nil || data.Len() > 0 || info.Mode()&fs.ModeNamedPipe == 0:
			return data.Bytes(), err
		case time.Since(begin) > writerWait:
			return nil, errors.New("it is a pipe to which nobody writes")
		}
	}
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

const bom = "\ufeff"

// Decode returns the text that an editor shows for data: it converts UTF-16, drops a byte order
// mark, and ends each line with \n.
func Decode(data []byte) string { return UnixLines(DecodeExactly(data)) }

// UnixLines ends each line of a text with \n.
func UnixLines(text string) string {
	return strings.ReplaceAll(strings.ReplaceAll(text, "\r\n", "\n"), "\r", "\n")
}

// DecodeExactly is like Decode, but leaves the line ends as they are.
func DecodeExactly(data []byte) string {
	text := string(data)
	if order := utf16Order(data); order != nil {
		units := make([]uint16, len(data)/2)
		for i := range units {
			units[i] = order.Uint16(data[2*i:])
		}
		text = string(utf16.Decode(units))
	}
	return strings.TrimPrefix(text, bom)
}

// CheckUTF16 refuses UTF-16 with half of a surrogate pair, which Decode would turn into U+FFFD.
func CheckUTF16(data []byte) error {
	order, line := utf16Order(data), 1
	for i := 0; order != nil && i < len(data); i += 2 {
		first := rune(order.Uint16(data[i:]))
		if first == '\n' {
			line++
		}
		if !utf16.IsSurrogate(first) {
			continue
		}
		if i+2 == len(data) || utf16.DecodeRune(first, rune(order.Uint16(data[i+2:]))) == unicode.ReplacementChar {
			return fmt.Errorf("line %d has half of a character of UTF-16: the file is cut off or damaged", line)
		}
		i += 2
	}
	return nil
}

// utf16Order returns nil unless data begins with a byte order mark of UTF-16, or with two ASCII
// characters in UTF-16.
func utf16Order(data []byte) binary.ByteOrder {
	if len(data) < 2 || len(data)%2 != 0 {
		return nil
	}
	ascii := func(unit uint16) bool { return unit > 0 && unit < 0x80 }
	for _, order := range []binary.ByteOrder{binary.LittleEndian, binary.BigEndian} {
		if first := order.Uint16(data); first == 0xfeff || len(data) >= 4 && ascii(first) && ascii(order.Uint16(data[2:])) {
			return order
		}
	}
	return nil
}
