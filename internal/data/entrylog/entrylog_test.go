package entrylog

import (
	"bytes"
	"errors"
	"io"
	"testing"
)

var sample = Append(nil, Record{7, 2, 1_700_000_000_000, []byte("a batch")})

func TestDamageIsNotTakenForAnInterruptedWrite(t *testing.T) {
	for i := range sample {
		flipped := bytes.Clone(sample)
		flipped[i] ^= 0x40
		if _, err := Read(bytes.NewReader(flipped)); !errors.Is(err, ErrDamaged) {
			t.Errorf("byte %d is flipped: %v", i, err)
		}
		if _, err := Read(bytes.NewReader(sample[:i])); i > 0 && !errors.Is(err, io.ErrUnexpectedEOF) {
			t.Errorf("cut after %d bytes: %v", i, err)
		}
	}
}

func FuzzRead(f *testing.F) {
	f.Add(sample)
	f.Fuzz(func(t *testing.T, input []byte) {
		if r, err := Read(bytes.NewReader(input)); err == nil && !bytes.HasPrefix(input, Append(nil, r)) {
			t.Errorf("%+v was read from %x", r, input)
		}
	})
}
