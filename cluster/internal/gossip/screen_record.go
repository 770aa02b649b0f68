package gossip

// This file reads the part of MessagePack that memberlist writes. The library's decoder also takes
// nested values and extensions, and allocates for lengths before it has seen the bytes.

import (
	"fmt"
	"io"
	"strings"
)

// field is a number or a string of bytes. It is zero for nil and for booleans.
type field struct {
	number uint64
	bytes  []byte
}

// readRecord reads a map of up to 15 fields, whose names are distinct words.
func readRecord(r io.Reader) (map[string]field, error) {
	const smallMap = 0x80
	head, err := readNumber(r, 1)
	if err != nil {
		return nil, err
	}
	if head&0xf0 != smallMap {
		return nil, fmt.Errorf("a record begins with %#x", head)
	}
	record := map[string]field{}
	for range head - smallMap {
		key, err := readField(r)
		if err != nil {
			return nil, err
		}
		name := string(key.bytes)
		_, twice := record[name]
		if twice || name == "" || strings.ContainsFunc(name, func(c rune) bool { return c < 'A' || c > 'z' }) {
			return nil, fmt.Errorf("unexpected field %.20q", name)
		}
		if record[name], err = readField(r); err != nil {
			return nil, err
		}
	}
	return record, nil
}

func readField(r io.Reader) (f field, err error) {
	head, err := readNumber(r, 1)
	switch {
	case err != nil, head == 0xc0, head == 0xc2, head == 0xc3: // nil, false, true
	case head < 0x80:
		f.number = head
	case 0xcc <= head && head <= 0xd3: // a negative number appears as a large one
		f.number, err = readNumber(r, 1<<(head%4))
	case head&0xe0 == 0xa0:
		f.bytes, err = readBytes(r, head-0xa0)
	case 0xd9 <= head && head <= 0xdb:
		var length uint64
		if length, err = readNumber(r, 1<<(head-0xd9)); err == nil {
			f.bytes, err = readBytes(r, length)
		}
	default:
		err = fmt.Errorf("a field begins with %#x", head)
	}
	return f, err
}

func readNumber(r io.Reader, sizeBytes uint64) (n uint64, err error) {
	digits, err := readBytes(r, sizeBytes)
	for _, digit := range digits {
		n = n<<8 | uint64(digit)
	}
	return n, err
}

func readBytes(r io.Reader, n uint64) ([]byte, error) {
	const trustedBytes = 1 << 10 // beyond them, memory is taken as the bytes arrive
	if n > maxStateBytes {
		return nil, fmt.Errorf("it announces more than %d bytes", maxStateBytes)
	}
	if n <= trustedBytes {
		b := make([]byte, n)
		_, err := io.ReadFull(r, b)
		return b, err
	}
	b, err := io.ReadAll(io.LimitReader(r, int64(n)))
	if err == nil && uint64(len(b)) < n {
		err = io.ErrUnexpectedEOF
	}
	return b, err
}
