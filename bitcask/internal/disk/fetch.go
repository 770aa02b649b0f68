package disk

import (
	"cmp"
	"slices"

	"github.com/raftcask/raftcask/internal/sys/vfs"
)

// Extent is where a record lies.
type Extent struct {
	Segment      *Segment
	Offset, Size uint32
}

// maxJoinedBytes limits what FetchAll asks for at once.
const maxJoinedBytes = 4 << 20

// FetchAll is Fetch for whole records. It joins neighbors, because volumes limit the number of
// reads. It overwrites the slice.
func (c *PageCache) FetchAll(records []Extent) {
	records = slices.DeleteFunc(records, func(r Extent) bool { return c.Has(r.Segment, r.Offset, r.Size) })
	for range records {
		c.noteMiss(usualWait)
	}
	slices.SortFunc(records, func(a, b Extent) int {
		return cmp.Or(cmp.Compare(a.Segment.ID, b.Segment.ID), cmp.Compare(a.Offset, b.Offset))
	})
	for len(records) > 0 {
		run := records[0]
		for records = records[1:]; len(records) > 0 && run.adjoins(records[0]); records = records[1:] {
			run.Size = records[0].Offset - run.Offset + records[0].Size
		}
		c.tryFetch(run.Segment, run.Offset, min(run.Size, maxJoinedBytes))
	}
}

// adjoins reports whether a later record can join e without a page that neither needs.
func (e Extent) adjoins(next Extent) bool {
	distance := int64(next.Offset) - int64(e.Offset)
	return next.Segment == e.Segment && distance < int64(e.Size)+vfs.PageBytes && distance+int64(next.Size) <= maxJoinedBytes
}

// Fetch lets the disk begin to read a record, unless the page cache has it.
func (c *PageCache) Fetch(s *Segment, offset, size uint32) (cached bool) {
	if c.Has(s, offset, size) {
		return true
	}
	c.noteMiss(usualWait) // or reading ahead would end as soon as it works
	c.tryFetch(s, offset, min(size, fetchBytes))
	return false
}

func (c *PageCache) tryFetch(s *Segment, offset, size uint32) {
	select {
	case c.threads <- struct{}{}: // the call waits if the disk's queue is full
		s.fetch(offset, size)
		<-c.threads
	default:
	}
}

func (s *Segment) fetch(offset, size uint32) {
	if f, ok := s.File.(vfs.Fetcher); ok {
		b, _ := smallRecords.Get().(*[mappedBytes]byte)
		defer smallRecords.Put(b)
		f.Fetch(int64(offset), int64(size), b[:])
	}
}
