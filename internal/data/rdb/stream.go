package rdb

// This file reads and writes streams. Numbers have the form of lengths, and an id is two numbers. A
// raw id has 16 bytes, big-endian; a time has 8, little-endian. [2] and [3] mark what came with
// versions 2 (Redis 7.0) and 3 (Redis 7.2) of the form. Versions 4 (Redis 8.6) and 5 (Redis 8.8)
// are read only in files.
//
//	stream    count × (a string with a raw id, a listpack)  entries  last-id
//	          [2] first-id max-deleted-id entries-added     count × group  [4] producers
//	group     name last-id [2] entries-read  count × (raw id, time, deliveries)  count × consumer
//	          [5] count × raw id                            the pending entries without an owner
//	consumer  name seen-time [3] active-time  count × raw id
//	producers duration size  count × (name, count × (string, id))  added duplicates
//
// The id before a listpack is the base for the ids in it. The items of a listpack are
//
//	live deleted  count × field  0                           a header with the usual fields
//	flags ms-offset seq-offset  count × (field value)  items  an entry, or
//	flags ms-offset seq-offset  value …  items                an entry with the usual fields

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"math"
	"slices"
)

// ID is the id of an entry of a stream.
type ID struct{ Ms, Seq uint64 }

func (id ID) compare(other ID) int {
	return cmp.Or(cmp.Compare(id.Ms, other.Ms), cmp.Compare(id.Seq, other.Seq))
}

// Stream is all of a stream but its entries.
type Stream struct {
	Last, MaxDeleted ID
	Added            int64 // all entries that the stream has ever had
	Groups           []Group
}

// Group is a consumer group.
type Group struct {
	Name      []byte
	Last      ID
	Read      int64 // -1 if unknown
	Consumers []Consumer
	Pending   []Pending // in order; in a file, Key.ReadPending has them instead
}

// Consumer is a member of a group. Times are in Unix milliseconds; Active is -1 for never.
type Consumer struct {
	Name         []byte
	Seen, Active int64
}

// Pending is an entry that was delivered and is not acknowledged.
type Pending struct {
	ID          ID
	Consumer    int // index in Group.Consumers, or Released
	Time, Count int64
}

// Released is the Consumer of a pending entry that was given back with XNACK.
const Released = -1

const rawIDBytes = 16

const flagDeleted, flagUsualFields = 1, 2

func (d *decoder) id() ID { return ID{d.length(), d.length()} }

func (r *reader) rawID() ID {
	return ID{binary.BigEndian.Uint64(r.take(8)), binary.BigEndian.Uint64(r.take(8))}
}

// counter reads a number that must not be negative.
func (d *decoder) counter() int64 {
	n := d.length()
	check(n <= math.MaxInt64)
	return int64(n)
}

func (d *decoder) stream(version int) {
	entries, first, top := d.allEntries()
	d.mend(d.length() == uint64(entries))
	s := Stream{Last: d.id(), Added: entries}
	if top.compare(s.Last) > 0 {
		d.mend(false)
		s.Last = top
	}
	if version >= 2 {
		d.id() // of the first entry
		s.MaxDeleted, s.Added = d.id(), d.counter()
	}
	d.parts = 0
	for range d.partCount() {
		g := d.group(version)
		switch { // Redis 5 and 6 do not count what a group has read. It is known at the ends of the stream.
		case version >= 2:
		case g.Last == s.Last || entries == 0 && g.Last.compare(s.Last) < 0:
			g.Read = entries
		case g.Last.compare(first) < 0:
			g.Read = 0
		case g.Last == first:
			g.Read = 1
		}
		if d.flaw == nil {
			s.Groups = append(s.Groups, g)
		}
	}
	if version >= 4 {
		d.skipProducers()
	}
	if d.Stream != nil {
		d.Stream(&s)
	}
}

// allEntries returns how many entries a stream has, and the ids of the first and the last.
func (d *decoder) allEntries() (entries int64, first, top ID) {
	for range d.length() {
		base := reader(d.string())
		check(len(base) == rawIDBytes)
		d.unpack(func(b []byte) { entries += d.entries(base.rawID(), openListpack(b), &first, &top) })
	}
	return entries, first, top
}

// skipProducers passes over the messages that Redis remembers in order to refuse duplicates.
func (d *decoder) skipProducers() {
	d.length() // for how long messages are remembered
	d.length() // and how many
	d.producers = d.length()
	for range d.producers {
		d.string()
		for range d.length() {
			d.string()
			d.id()
		}
	}
	d.length() // two counters
	d.length()
}

// entries reads one listpack, and returns how many entries it has. Their ids must rise from *top.
// It sets *first to the id of the stream's first entry.
func (d *decoder) entries(base ID, p *packed, first, top *ID) int64 {
	live, deleted := p.number(), p.number()
	var usual, fields [][]byte
	for range d.fieldCount(p) {
		usual = append(usual, d.count(p.string()))
	}
	check(p.number() == 0)
	var foundLive, foundDeleted int64
	for p.more() {
		before := p.taken
		flags := p.number()
		id := ID{base.Ms + uint64(p.number()), base.Seq + uint64(p.number())}
		fields = fields[:0]
		if flags&flagUsualFields != 0 {
			for _, field := range usual {
				fields = append(fields, d.count(field), d.count(p.string()))
			}
		} else {
			for range d.fieldCount(p) {
				fields = append(fields, d.count(p.string()), d.count(p.string()))
			}
		}
		items := p.taken - before
		check(p.number() == int64(items) && len(fields) > 0)
		if flags&flagDeleted != 0 {
			foundDeleted++
			continue
		}
		check(id.compare(*top) > 0)
		if *top = id; *first == (ID{}) {
			*first = id
		}
		if foundLive++; d.Entry != nil {
			d.Entry(id, fields)
		}
	}
	d.mend(foundLive == live && foundDeleted == deleted)
	return foundLive
}

func (d *decoder) group(version int) Group {
	g := Group{Name: d.count(d.string()), Last: d.id(), Read: -1}
	if version >= 2 {
		g.Read = int64(d.length())
		d.mend(g.Read >= -1)
		g.Read = max(g.Read, -1)
	}
	if d.file != nil {
		d.placePending(&g, version)
		return g
	}
	for i := range d.length() {
		p := d.pending()
		check(i == 0 || g.Pending[i-1].ID.compare(p.ID) < 0)
		g.Pending = append(g.Pending, p)
	}
	owned := 0
	for range d.length() {
		c := d.consumer(version)
		for range d.length() {
			i, found := slices.BinarySearchFunc(g.Pending, d.rawID(), func(p Pending, id ID) int { return p.ID.compare(id) })
			check(found && g.Pending[i].Consumer == Released)
			g.Pending[i].Consumer = len(g.Consumers)
			d.count(c.Name)
			owned++
		}
		g.Consumers = append(g.Consumers, c)
	}
	check(owned == len(g.Pending))
	return g
}

// pending reads a pending entry, whose owner stands elsewhere.
func (d *decoder) pending() Pending {
	return Pending{ID: d.rawID(), Consumer: Released, Time: d.signed(8), Count: d.counter()}
}

func (d *decoder) consumer(version int) Consumer {
	c := Consumer{Name: d.count(d.string()), Seen: d.signed(8)}
	c.Active = c.Seen
	if version >= 3 {
		c.Active = d.signed(8)
	}
	return c
}

// Redis begins a new listpack at these sizes, by default.
const maxPackedEntries, maxPackedBytes = 100, 4096

// StreamWriter builds the payload of a stream, in version 2 of the form. The zero value is ready.
type StreamWriter struct {
	first          ID
	entries, packs uint64
	done           []byte // the listpacks before the present one

	base   ID
	usual  [][]byte
	packed int64
	items  listpack
}

// Entry adds an entry. The arguments are those of Visitor.Entry.
func (w *StreamWriter) Entry(id ID, fields [][]byte) {
	if w.packed == maxPackedEntries || len(w.items.items) >= maxPackedBytes {
		w.endListpack()
	}
	if w.entries == 0 {
		w.first = id
	}
	if w.packed == 0 {
		w.base = id
		for i := 0; i < len(fields); i += 2 {
			w.usual = append(w.usual, bytes.Clone(fields[i]))
		}
	}
	usual := len(fields) == 2*len(w.usual)
	for i := 0; usual && i < len(w.usual); i++ {
		usual = bytes.Equal(w.usual[i], fields[2*i])
	}
	before, flags := w.items.count, int64(0)
	if usual {
		flags = flagUsualFields
	}
	w.items.number(flags)
	w.items.number(int64(id.Ms - w.base.Ms))
	w.items.number(int64(id.Seq - w.base.Seq))
	if !usual {
		w.items.number(int64(len(fields) / 2))
	}
	for i, s := range fields {
		if !usual || i%2 == 1 {
			w.items.string(s)
		}
	}
	w.items.number(int64(w.items.count - before))
	w.entries++
	w.packed++
}

func (w *StreamWriter) endListpack() {
	var header listpack
	header.number(w.packed)
	header.number(0) // deleted entries
	header.number(int64(len(w.usual)))
	for _, field := range w.usual {
		header.string(field)
	}
	header.number(0)
	w.done = appendListpack(appendRawID(appendLength(w.done, 16), w.base), &header, &w.items)
	w.packs++
	w.usual, w.packed, w.items = nil, 0, listpack{items: w.items.items[:0]}
}

// Len returns about how many bytes the entries have so far.
func (w *StreamWriter) Len() int { return len(w.done) + len(w.items.items) }

// Payload ends the payload.
func (w *StreamWriter) Payload(s *Stream) []byte {
	if w.packed > 0 {
		w.endListpack()
	}
	b := append(appendLength([]byte{byte(TypeStream)}, w.packs), w.done...)
	b = appendID(appendID(appendID(appendLength(b, w.entries), s.Last), w.first), s.MaxDeleted)
	b = appendLength(appendLength(b, uint64(s.Added)), uint64(len(s.Groups)))
	for i := range s.Groups {
		b = appendGroup(b, &s.Groups[i])
	}
	return withFooter(b)
}

func appendGroup(b []byte, g *Group) []byte {
	b = appendLength(appendID(appendString(b, g.Name), g.Last), uint64(g.Read))
	b = appendLength(b, uint64(len(g.Pending)))
	owned := make([][]ID, len(g.Consumers))
	for _, p := range g.Pending {
		b = appendLength(binary.LittleEndian.AppendUint64(appendRawID(b, p.ID), uint64(p.Time)), uint64(p.Count))
		owned[p.Consumer] = append(owned[p.Consumer], p.ID)
	}
	b = appendLength(b, uint64(len(g.Consumers)))
	for i, c := range g.Consumers {
		b = binary.LittleEndian.AppendUint64(appendString(b, c.Name), uint64(c.Seen))
		b = appendLength(b, uint64(len(owned[i])))
		for _, id := range owned[i] {
			b = appendRawID(b, id)
		}
	}
	return b
}

func appendID(b []byte, id ID) []byte { return appendLength(appendLength(b, id.Ms), id.Seq) }

func appendRawID(b []byte, id ID) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, id.Ms), id.Seq)
}
