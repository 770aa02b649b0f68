package snapshot

// This file is an external merge sort. The pages arrive in order, and make one run. The changes are
// sorted in memory, and written as a further run whenever they fill a buffer. Of equal records, that
// of the latest run counts.

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
)

const (
	// memoryBytes is how much of the pages, and of the changes, stays in memory. So a short listing
	// works in a container that cannot write any file.
	memoryBytes = 8 << 20
	// maxRuns limits the runs of changes, each of which needs a buffer. Then they are merged into one.
	maxRuns     = 256
	bufferBytes = 32 << 10
)

// record is a key without its flags and its lease, or only those. A key keeps them when it gets a
// new value, so the two halves change separately. The type gone marks a deleted key.
type record struct {
	Key
	ofAttributes bool
}

func (r *record) compare(other *record) int {
	return cmp.Or(strings.Compare(r.Name, other.Name), cmp.Compare(number(r.ofAttributes), number(other.ofAttributes)))
}

func number(b bool) uint64 {
	if b {
		return 1
	}
	return 0
}

// spool holds pages and changes. The zero value is empty.
type spool struct {
	pages, changes scratch
	runEnds        []int64 // in changes
	buffered       []record
	bufferedBytes  int
}

// addPage adds keys that follow those of the earlier pages.
func (s *spool) addPage(keys []Key) error {
	for _, k := range keys {
		flags, lease := k.Flags, k.Lease
		k.Flags, k.Lease = 0, ""
		if err := s.pages.add(&record{Key: k}); err != nil {
			return err
		}
		if flags == 0 && lease == "" {
			continue
		}
		attributes := record{Key: Key{Name: k.Name, Flags: flags, Lease: lease}, ofAttributes: true}
		if err := s.pages.add(&attributes); err != nil {
			return err
		}
	}
	return nil
}

func (s *spool) addChange(r record) error {
	const overheadBytes = 200 // the struct, in a slice with room to grow
	s.buffered = append(s.buffered, r)
	s.bufferedBytes += overheadBytes + len(r.Name) + len(r.Value)
	if s.bufferedBytes < memoryBytes {
		return nil
	}
	return s.endRun()
}

// endRun writes the buffered changes.
func (s *spool) endRun() error {
	slices.SortStableFunc(s.buffered, func(a, b record) int { return a.compare(&b) })
	for i := range s.buffered {
		r := &s.buffered[i]
		if i+1 < len(s.buffered) && r.compare(&s.buffered[i+1]) == 0 {
			continue
		}
		if err := s.changes.add(r); err != nil {
			return err
		}
	}
	s.runEnds = append(s.runEnds, s.changes.size())
	s.buffered, s.bufferedBytes = nil, 0
	if len(s.runEnds) < maxRuns {
		return nil
	}
	var merged scratch
	err := merge(s.runsOfChanges(), merged.add)
	s.changes.close()
	s.changes, s.runEnds = merged, []int64{merged.size()}
	return err
}

func (s *spool) runsOfChanges() (runs []io.Reader) {
	begin := int64(0)
	for _, end := range s.runEnds {
		runs = append(runs, s.changes.section(begin, end))
		begin = end
	}
	return runs
}

// eachKey passes the keys that exist after all changes to visit, in order.
func (s *spool) eachKey(visit func(Key) error) error {
	if err := s.endRun(); err != nil {
		return err
	}
	held := Key{Type: gone} // its attributes may follow
	release := func() error {
		if held.Type == gone {
			return nil
		}
		return visit(held)
	}
	runs := append([]io.Reader{s.pages.section(0, s.pages.size())}, s.runsOfChanges()...)
	err := merge(runs, func(r *record) (err error) {
		if !r.ofAttributes {
			err = release()
			held = r.Key
		} else if r.Name == held.Name {
			held.Flags, held.Lease = r.Flags, r.Lease
		}
		return err
	})
	if err != nil {
		return err
	}
	return release()
}

// close makes the spool empty.
func (s *spool) close() {
	s.pages.close()
	s.changes.close()
	*s = spool{}
}

// merge passes the records of sorted runs to visit, in order. Of equal ones, it takes the last.
func merge(readers []io.Reader, visit func(*record) error) error {
	var open []*run // by their heads; of equal ones, the latest run comes first
	advance := func(r *run) error {
		if r.next() {
			i, _ := slices.BinarySearchFunc(open, r, func(a, b *run) int {
				return cmp.Or(a.head.compare(&b.head), cmp.Compare(b.index, a.index))
			})
			open = slices.Insert(open, i, r)
		}
		return r.err
	}
	for i, from := range readers {
		if err := advance(&run{in: bufio.NewReaderSize(from, bufferBytes), index: i}); err != nil {
			return err
		}
	}
	var last record
	for first := true; len(open) > 0; first = false {
		r := open[0]
		open = slices.Delete(open, 0, 1)
		if first || r.head.compare(&last) != 0 {
			last = r.head
			last.Value = r.value()
			if r.err != nil {
				return r.err
			}
			if err := visit(&last); err != nil {
				return err
			}
		}
		if err := advance(r); err != nil {
			return err
		}
	}
	return nil
}

// run reads the records that scratch.add has written. It reads a value only on demand, because
// every run might begin with a long one.
type run struct {
	in    *bufio.Reader
	index int // a later run has a higher one
	err   error
	head  record // without its value

	hasValue    bool
	unreadBytes int // of the value
}

// next moves to the next record. It returns false at the end, and after an error.
func (r *run) next() bool {
	_, err := r.in.Discard(r.unreadBytes)
	r.note(err)
	if _, err := r.in.Peek(1); err == io.EOF {
		return false
	}
	h := &r.head
	h.Name, h.Type, h.Lease = r.text(), r.text(), r.text()
	h.ofAttributes, h.Revision, h.ExpiresMillis, h.Flags = r.number() != 0, int64(r.number()), int64(r.number()), r.number()
	r.hasValue, r.unreadBytes = r.number() != 0, int(r.number())
	return r.err == nil
}

func (r *run) value() []byte {
	if !r.hasValue {
		return nil
	}
	value := r.bytes(r.unreadBytes)
	r.unreadBytes = 0
	return value
}

func (r *run) text() string { return string(r.bytes(int(r.number()))) }

func (r *run) bytes(n int) []byte {
	b := make([]byte, n)
	_, err := io.ReadFull(r.in, b)
	r.note(err)
	return b
}

func (r *run) number() uint64 {
	if r.err != nil {
		return 0
	}
	n, err := binary.ReadUvarint(r.in)
	r.note(err)
	return n
}

func (r *run) note(err error) {
	if err != nil && r.err == nil {
		r.err = fmt.Errorf("read the temporary file: %w", err)
	}
}

// scratch is a temporary file that only its owner can open, and whose end is in memory. The file is
// created when that end first has memoryBytes.
type scratch struct {
	file      *os.File
	fileBytes int64
	tail      []byte
}

func (s *scratch) add(r *record) error {
	for _, text := range [...]string{r.Name, r.Type, r.Lease} {
		s.tail = append(binary.AppendUvarint(s.tail, uint64(len(text))), text...)
	}
	for _, n := range [...]uint64{number(r.ofAttributes), uint64(r.Revision), uint64(r.ExpiresMillis), r.Flags, number(r.Value != nil), uint64(len(r.Value))} {
		s.tail = binary.AppendUvarint(s.tail, n)
	}
	s.tail = append(s.tail, r.Value...)
	if len(s.tail) < memoryBytes {
		return nil
	}
	if err := s.spill(); err != nil {
		return fmt.Errorf("the keys need a temporary file: set TMPDIR to a directory with room for them: %w", err)
	}
	return nil
}

func (s *scratch) spill() (err error) {
	if s.file == nil {
		if s.file, err = os.CreateTemp("", "raftcask-keys-"); err != nil {
			return err
		}
		_ = os.Remove(s.file.Name()) // then not even a crash leaves it; where that fails, close removes it
	}
	n, err := s.file.Write(s.tail)
	s.fileBytes += int64(n)
	s.tail = s.tail[:0]
	return err
}

func (s *scratch) size() int64 { return s.fileBytes + int64(len(s.tail)) }

// section returns the bytes between two offsets. It is valid until the next add.
func (s *scratch) section(begin, end int64) io.Reader {
	inMemory := bytes.NewReader(s.tail[max(begin-s.fileBytes, 0):max(end-s.fileBytes, 0)])
	if begin >= s.fileBytes {
		return inMemory
	}
	return io.MultiReader(io.NewSectionReader(s.file, begin, min(end, s.fileBytes)-begin), inMemory)
}

func (s *scratch) close() {
	if s.file != nil {
		_ = s.file.Close() // nobody needs it any more
		_ = os.Remove(s.file.Name())
	}
}
