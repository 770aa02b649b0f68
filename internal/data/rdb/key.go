package rdb

// This file reads the keys of an RDB file. Besides those of collection.go, a file has these forms:
//
//	22      hash     in Valkey: length, and as many fields, each with a value and a time(8) or -1
//	26, 27  stream   see stream.go
//	30      hash     a listpack: the id of a template, and a value for each of its fields
//	32      hash     the same as a length and strings
//
// These forms are passed over, because raftcask lacks their types:
//
//	 7      the id and the data of a module's type
//	28      an array; see skipArray
//	23      in Valkey, a path hash: count × (path, count × (field, value))
//	24      in Valkey, a set whose members expire: count × (member, time(8))
//
// Valkey's are those of rdbSaveObject in its src/rdb.c. A form whose layout is unknown ends the
// scan, because nothing tells where the next key begins.

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
)

const (
	moduleForm, arrayForm      = 7, 28
	pathHashForm, timedSetForm = 23, 24 // in Valkey
	// maxKeptBytes is the longest value that a Key holds itself, which saves a read of the file.
	maxKeptBytes = 16 << 10
)

// Key is a key of a file. Times are in Unix milliseconds, and 0 means never.
type Key struct {
	Database int
	Name     string
	ExpireAt int64
	// Unsupported says why the value cannot be read. If it is set, the fields below mean nothing.
	Unsupported string

	Type Type
	// Size is the length of a string, or that of a collection as Read counts it.
	Size int64
	// Len counts the bytes of a string, or the members or entries of a collection.
	Len int64
	// FieldsBeginAt and FieldsEndAt are when the first and the last field of a hash expire.
	FieldsBeginAt, FieldsEndAt int64
	// Stream has the groups of a stream, without their pending entries.
	Stream *Stream

	file        *File
	form        byte
	read        func(*decoder)
	foreign     bool // RESTORE does not take the value as it is
	offset, end int64
	kept        []byte // the bytes from offset to end, if they are few
	groups      []pendingLists
}

// readKey checks the key of a record, and notes what it is.
func (s *scanner) readKey(code byte) {
	k := &Key{Database: s.database, ExpireAt: s.expireAt, file: s.file, form: code}
	if s.skipper(code) == nil {
		var f form
		f, k.foreign = s.formOf(code)
		k.Type, k.read = f.of, f.read
	}
	k.Name = string(s.string())
	s.key = k
	k.offset = s.offset()
	before := s.reader
	s.readValue(k)
	if errors.Is(s.flaw, ErrFormat) {
		s.flaw = errors.New("its value is not consistent; try to import it from a running server")
		s.suspect = cmp.Or(s.suspect, fmt.Sprintf(", perhaps in the key %.100q at byte %d", k.Name, s.begin))
	}
	if s.flaw != nil {
		k.Unsupported, k.FieldsEndAt = s.flaw.Error(), 0
	}
	k.end = s.offset()
	if n := k.end - k.offset; n <= min(maxKeptBytes, int64(len(before))) {
		k.kept = bytes.Clone(before[:n])
	}
	s.lastKey, s.expireAt = k, 0
}

// skipper returns nil unless raftcask lacks the type of a form. The function passes over a value,
// and returns the name of its type.
func (s *scanner) skipper(code byte) func(*decoder) string {
	switch {
	case code == moduleForm:
		return (*decoder).skipModule
	case code == arrayForm && !s.valkey:
		return (*decoder).skipArray
	case code == pathHashForm && s.valkey:
		return (*decoder).skipPathHash
	case code == timedSetForm && s.valkey:
		return (*decoder).skipTimedSet
	}
	return nil
}

// formOf is the function formOf for a file. It also reports whether only files have the form.
func (s *scanner) formOf(code byte) (_ form, foreign bool) {
	const lastCommon = 21 // Redis and Valkey have parted after it
	templates := s.templates
	switch {
	case s.valkey && code == 22:
		return form{TypeHash, (*decoder).valkeyFields}, true
	case s.valkey:
	case code == 26, code == 27:
		return form{TypeStream, func(d *decoder) { d.stream(int(code) - 22) }}, true
	case code == 30:
		return form{TypeHash, func(d *decoder) { d.packedTemplate(templates) }}, true
	case code == 32:
		return form{TypeHash, func(d *decoder) { d.fillTemplate(templates[d.length()], d.string) }}, true
	}
	f, err := formOf(code)
	known := err == nil
	if s.valkey && code > lastCommon {
		known = false
	}
	if !known {
		must(fmt.Errorf("its type %d is unknown: the file is damaged, or must be imported through a running server", code))
	}
	return f, false
}

func (s *scanner) readValue(k *Key) {
	switch skip := s.skipper(k.form); {
	case skip != nil:
		k.Unsupported = fmt.Sprintf("raftcask does not have the type %q", skip(s.decoder))
	case k.Type == TypeString:
		k.Size = int64(s.skipString())
		k.Len = k.Size
	default:
		s.readCollection(k)
	}
}

func (s *scanner) readCollection(k *Key) {
	lasting := false
	s.of, s.size, s.unpacked, s.groups = k.Type, 0, 0, nil
	s.Visitor = Visitor{
		Member: func(_, _ []byte, _ float64) { k.Len++ },
		Entry:  func(ID, [][]byte) { k.Len++ },
		Field: func(_, _ []byte, at int64) {
			k.FieldsEndAt = max(k.FieldsEndAt, at)
			switch {
			case at == 0:
				lasting = true
			case k.FieldsBeginAt == 0, at < k.FieldsBeginAt:
				k.FieldsBeginAt = at
			}
		},
		Stream: func(state *Stream) { k.Stream = state },
	}
	k.read(s.decoder)
	if s.flaw != nil {
		return
	}
	k.Size, k.groups = int64(s.size), s.groups
	if s.mended {
		k.foreign = true
		s.warn(fmt.Sprintf("database %d, key %.100q: the stream's counters do not match its %d entries, so they are corrected", k.Database, k.Name, k.Len))
	}
	if s.producers > 0 {
		s.warn("streams forget which messages their producers have sent (IDMP)")
	}
	switch {
	case lasting:
		k.FieldsEndAt = 0
	case k.Type != TypeStream && k.Len == 0: // Redis passes over it too
		k.ExpireAt = 1
	}
	for group := range k.groups {
		for r := k.ReadPending(group); s.flaw == nil && (r.owners == nil || r.all.left > 0); {
			_, s.flaw = r.Next(1024)
		}
	}
}

func (d *decoder) valkeyFields() {
	for range d.length() {
		name, value, at := d.string(), d.string(), d.signed(8)
		check(at >= -1)
		if at == -1 {
			d.field(name, value, 0)
		} else {
			d.field(name, value, uint64(min(max(at, 1), maxFieldTime)))
		}
	}
}

func (d *decoder) packedTemplate(templates map[uint64][][]byte) {
	d.unpack(func(b []byte) {
		p := openListpack(b)
		d.fillTemplate(templates[uint64(p.number())], p.string)
		check(!p.more())
	})
}

func (d *decoder) fillTemplate(fields [][]byte, value func() []byte) {
	check(fields != nil)
	for _, name := range fields {
		d.field(name, value(), 0)
	}
}

// skipArray passes over count, whether a cursor follows, and count × (index, kind, element).
func (d *decoder) skipArray() string {
	const text, integer, float, shortText = 0, 1, 2, 3
	count := d.length()
	if d.length() != 0 {
		d.length()
	}
	for range count {
		d.length()
		switch d.length() {
		case text, shortText:
			d.skipString()
		case integer, float:
			d.take(8)
		default:
			check(false)
		}
	}
	return "array"
}

func (d *decoder) skipPathHash() string {
	for range d.length() {
		d.skipString()
		for range d.length() {
			d.skipString()
			d.skipString()
		}
	}
	return "path hash"
}

func (d *decoder) skipTimedSet() string {
	for range d.length() {
		d.skipString()
		d.take(8)
	}
	return "set with members that expire"
}

// Member is a string's value, a member of a collection, or an entry of a stream.
type Member struct {
	Name, Value []byte  // as for Visitor.Member; a string's value is in Name
	Score       float64 // in a sorted set
	ExpireAt    int64   // in a hash

	ID     ID
	Fields [][]byte // as for Visitor.Entry
}

// Each reads the value, and passes its members to visit, until that returns an error.
func (k *Key) Each(visit func(Member) error) error {
	d := k.file.at(k.offset)
	d.reader, d.end, d.of = k.kept, k.offset+int64(len(k.kept)), k.Type
	var stopped error
	yield := func(m Member) {
		stopped = visit(m)
		must(stopped)
	}
	err := attempt(func() {
		switch k.Type {
		case TypeString:
			yield(Member{Name: d.string()})
		case TypeStream:
			d.Entry = func(id ID, fields [][]byte) { yield(Member{ID: id, Fields: fields}) }
			d.allEntries()
		case TypeHash:
			d.Field = func(name, value []byte, at int64) { yield(Member{Name: name, Value: value, ExpireAt: at}) }
			k.read(d)
		default:
			d.Member = func(name, _ []byte, score float64) { yield(Member{Name: name, Score: score}) }
			k.read(d)
		}
	})
	if err != nil && stopped == nil {
		return k.unreadable(err)
	}
	return err
}

func (k *Key) unreadable(err error) error {
	return fmt.Errorf("byte %d, key %.100q cannot be read a second time: %w", k.offset, k.Name, err)
}

// Payload returns the value in a form that RESTORE takes. The caller must have checked Size. There
// is no such form, and so no payload, for a stream with released entries.
func (k *Key) Payload() (payload []byte, err error) {
	switch {
	case k.foreign && k.Type == TypeStream:
		return k.streamPayload()
	case k.foreign:
		return k.hashPayload()
	}
	n := k.end - k.offset
	payload = make([]byte, 1+n, 1+n+dumpFooter)
	payload[0] = k.form
	if k.kept != nil {
		copy(payload[1:], k.kept)
	} else if err := attempt(func() { k.file.read(payload[1:], k.offset) }); err != nil {
		return nil, k.unreadable(err)
	}
	payload = binary.LittleEndian.AppendUint16(payload, maxDumpVersion)
	return binary.LittleEndian.AppendUint64(payload, dumpSum(payload)), nil
}

func (k *Key) hashPayload() ([]byte, error) {
	w := NewWriter(TypeHash, uint64(k.Len))
	if k.FieldsBeginAt != 0 {
		w = NewTimedWriter(uint64(k.Len), k.FieldsBeginAt)
	}
	err := k.Each(func(m Member) error {
		w.Field(m.Name, m.Value, m.ExpireAt)
		return nil
	})
	return w.Payload(), err
}

func (k *Key) streamPayload() ([]byte, error) {
	if slices.ContainsFunc(k.groups, func(lists pendingLists) bool { return lists.released > 0 }) {
		return nil, nil
	}
	var w StreamWriter
	state := *k.Stream
	state.Groups = slices.Clone(state.Groups)
	err := k.Each(func(m Member) error {
		w.Entry(m.ID, m.Fields)
		return nil
	})
	for i := 0; i < len(state.Groups) && err == nil; i++ {
		state.Groups[i].Pending, err = k.ReadPending(i).Next(math.MaxInt)
	}
	return w.Payload(&state), err
}
