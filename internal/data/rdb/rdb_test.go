package rdb

import (
	"bytes"
	"testing"
)

// FuzzDump parses arbitrary bytes as RESTORE does, and the same bytes after DUMP has encoded them.
func FuzzDump(f *testing.F) {
	f.Add([]byte("hello"))
	f.Add([]byte("-70000"))
	f.Add([]byte("\x00\xc3\x0c\x40\x51\x04abcda\xe0\x41\x03\x01dz0123456789"))
	f.Fuzz(func(t *testing.T, b []byte) {
		if d, err := Parse(b); err == nil {
			if value, err := d.Unpack(); err == nil && len(value) != d.Len {
				t.Errorf("%d bytes, %d were announced", len(value), d.Len)
			}
		}
		d, err := Parse(Dump(b))
		if err != nil || !Valid(Dump(b)) {
			t.Fatal(err)
		}
		if value, err := d.Unpack(); err != nil || !bytes.Equal(value, b) {
			t.Errorf("%q came back as %q, %v", b, value, err)
		}
	})
}
