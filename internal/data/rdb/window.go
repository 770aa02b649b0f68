package rdb

// This file lets the decoder read a file, of which it holds only a window. The methods of decoder
// here fill the window before they call those of reader. For a payload, there is nothing to fill.

import (
	"cmp"
	"errors"
	"fmt"
	"io"
)

const (
	// MaxStringBytes limits each string in a file. It is the longest value of any cluster.
	MaxStringBytes = 64 << 20

	// maxStreamParts limits what a stream in a file keeps in memory: the fields of one entry, and
	// its groups and consumers together.
	maxStreamParts = 1 << 20

	// A window begins small, because each consumer of a stream has its own, and then doubles.
	firstWindowBytes, maxWindowBytes = 256, 256 << 10
)

var errCut = errors.New("it reaches beyond the end of the file, which is cut off or damaged")

// window is a decoder's place in a file. The decoder's reader has the bytes before end.
type window struct {
	file     *File // nil in a payload
	end      int64
	lastSize int64
	scanning bool // this is the first reading, which looks for flaws

	// These are of the key that was read last.
	flaw      error // why its value cannot be taken, although the file goes on behind it
	mended    bool  // a counter of the stream is wrong, and the entries count instead
	groups    []pendingLists
	parts     uint64 // groups and consumers
	producers uint64
}

func (d *decoder) offset() int64 { return d.end - int64(len(d.reader)) }

// need makes sure that the window has n bytes.
func (d *decoder) need(n uint64) {
	if n > uint64(len(d.reader)) && d.file != nil {
		d.fill(n)
	}
}

// fill never reuses a buffer, because visitors may keep their strings.
func (d *decoder) fill(n uint64) {
	from := d.offset()
	if n > uint64(d.file.size-from) {
		must(errCut)
	}
	if n > MaxStringBytes {
		must(TooLong(n))
	}
	d.lastSize = min(max(2*d.lastSize, firstWindowBytes), maxWindowBytes)
	buffer := make([]byte, min(max(int64(n), d.lastSize), d.file.size-from))
	d.file.read(buffer, from)
	d.reader, d.end = buffer, from+int64(len(buffer))
}

func (f *File) read(buffer []byte, from int64) {
	n, err := f.from.ReadAt(buffer, from)
	switch {
	case n == len(buffer):
	case errors.Is(err, io.EOF):
		must(errCut)
	default:
		must(err)
	}
}

// TooLong returns the error for a string of n bytes, which is more than MaxStringBytes.
func TooLong(n uint64) error {
	return fmt.Errorf("it has a string of %d bytes, and no cluster takes more than %d", n, MaxStringBytes)
}

// passesOver reports whether a string of n bytes is too long. If so, it skips the bytes that store
// the string, and notes a flaw.
func (d *decoder) passesOver(n, storedBytes uint64) bool {
	if n <= MaxStringBytes || d.file == nil {
		return false
	}
	d.skip(storedBytes, 1)
	d.flaw = cmp.Or(d.flaw, TooLong(n))
	return true
}

// unpack reads a string that holds several members, and passes it to decode. In a file, a failure
// of decode is only a flaw: the string's end is known, and Redis loads it without looking inside.
func (d *decoder) unpack(decode func([]byte)) {
	b := d.string()
	switch {
	case !d.scanning:
		decode(b)
	case d.flaw == nil:
		d.flaw = attempt(func() { decode(b) })
	}
}

// mend is check for the counters of a stream, which Redis loads from a file as they are.
func (d *decoder) mend(ok bool) {
	check(ok || d.file != nil)
	d.mended = d.mended || !ok
}

// fieldCount reads how many fields an entry of a stream has.
func (d *decoder) fieldCount(p *packed) int64 {
	n := p.number()
	if n > maxStreamParts && d.file != nil {
		must(fmt.Errorf("it has an entry with %d fields, and the limit is %d", n, maxStreamParts))
	}
	return n
}

// partCount reads how many groups or consumers of a stream follow.
func (d *decoder) partCount() uint64 {
	n := d.length()
	if n > maxStreamParts-d.parts && d.file != nil && d.flaw == nil {
		d.flaw = fmt.Errorf("it has more than %d groups and consumers", maxStreamParts)
	}
	d.parts += n
	return n
}

// skip passes over n items of the given size in a file, without reading them.
func (d *decoder) skip(n, size uint64) {
	if n > uint64(d.file.size-d.offset())/size {
		must(errCut)
	}
	if n*size <= uint64(len(d.reader)) {
		d.reader.take(n * size)
		return
	}
	d.end, d.reader = d.offset()+int64(n*size), nil
}

func (d *decoder) peek() byte {
	d.need(1)
	check(len(d.reader) > 0)
	return d.reader[0]
}

func (d *decoder) take(n uint64) []byte {
	d.need(n)
	return d.reader.take(n)
}

func (d *decoder) byte() byte { return d.take(1)[0] }

func (d *decoder) unsigned(bytes uint64) uint64 {
	d.need(bytes)
	return d.reader.unsigned(bytes)
}

func (d *decoder) signed(bytes uint64) int64 {
	d.need(bytes)
	return d.reader.signed(bytes)
}

func (d *decoder) length() uint64 {
	switch first := d.peek(); {
	case first == 0x81:
		d.need(9)
	case first == 0x80:
		d.need(5)
	case first >= 0x40:
		d.need(2)
	}
	return d.reader.length()
}

func (d *decoder) rawID() ID {
	d.need(rawIDBytes)
	return d.reader.rawID()
}
