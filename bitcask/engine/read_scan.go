package engine

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"slices"
	"sync/atomic"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
	"github.com/raftcask/raftcask/bitcask/internal/keydir"
	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// Scan calls fn for every live key that begins with prefix, with the value that the key had when
// Scan was called. The order is that of the records on disk. Key and value are valid only during
// fn. An error from fn ends the scan and is returned. For a damaged record, Scan returns
// ErrCorrupt. In the store of a node, Scan leaves out the collections.
//
// Scan first notes where the values are, which takes about 0.3 s and 16 MB for a million keys. Then
// it reads them in the order of the disk, 256 KiB or one record at a time. Writers continue
// meanwhile. During the first step, a writer copies the part of the keydir that it changes, about a
// thousandth. Files that a merge replaces stay until the scan ends.
func (s *Store) Scan(prefix []byte, fn func(key, value []byte) error) error {
	if err := s.awaitEarlierWrites(); err != nil {
		return err
	}
	sc, err := s.beginStringScan()
	if err != nil {
		return err
	}
	defer sc.end()
	return sc.eachString(prefix, fn)
}

// each calls the function note for every live key of a wanted kind that begins with prefix, in no
// particular order. After that, it calls fn for their records, in the order of the records on disk.
func (sc *scan) each(prefix []byte, wanted func(keyspace.Kind) bool, note func(key []byte, it keydir.Item), fn func(r *disk.Record) error) error {
	var places []scanPlace
	if len(prefix) == 0 {
		places = make([]scanPlace, 0, sc.store.visible.len())
	}
	sc.view.Range(prefix, func(key []byte, it keydir.Item) {
		if wanted(it.Kind) && !(Item{ExpireAt: expiryOf(it)}).Expired(sc.now) {
			places = append(places, scanPlace{it.Position, crc32.Checksum(key, disk.Castagnoli)})
			note(key, it)
		}
	})
	slices.SortFunc(places, func(a, b scanPlace) int {
		return cmp.Or(cmp.Compare(a.Segment, b.Segment), cmp.Compare(a.Offset, b.Offset))
	})
	for len(places) > 0 {
		n := readTogether(places)
		if err := sc.read(places[:n], fn); err != nil {
			return err
		}
		places = places[n:]
	}
	return nil
}

// scan is one walk over a view of the keydir.
type scan struct {
	store    *Store
	view     *keydir.View
	segments map[uint32]*segment // the scan holds a reference on each
	point    commitPoint
	now      int64 // the time by which expiry is checked
	buf      []byte
}

// scanPlace is the position of a record, with a checksum of its key.
type scanPlace struct {
	keydir.Position
	keySum uint32 // CRC32C
}

func (p *scanPlace) end() int64 { return int64(p.Offset) + int64(p.Size) }

func (s *Store) beginScan() (*scan, error) {
	s.visible.rlockKeys() // so no entry is half visible in the view
	defer s.visible.RUnlock()
	if s.visible.segments == nil {
		return nil, ErrClosed
	}
	return s.beginScanLocked(), nil
}

func (s *Store) beginScanLocked() *scan {
	for _, seg := range s.visible.segments {
		seg.acquire()
	}
	return &scan{
		store: s, view: s.visible.keys.View(), segments: s.visible.segments,
		point: s.committer.point.Load(), now: s.Now(),
	}
}

func (sc *scan) end() {
	sc.view.Close()
	for _, seg := range sc.segments {
		seg.release(sc.store.fs, sc.store.path)
	}
}

const (
	scanReadBytes = 256 << 10
	// scanGapBytes is the largest gap between two records that are read together. Reading a larger
	// gap would take longer than a second request.
	scanGapBytes = 16 << 10
)

// readTogether returns how many places, counted from the first, a single read can cover. They must
// be close together in the same segment.
func readTogether(places []scanPlace) int {
	first := &places[0]
	n, end := 1, first.end()
	for ; n < len(places); n++ {
		p := &places[n]
		if p.Segment != first.Segment || int64(p.Offset)-end > scanGapBytes || p.end()-int64(first.Offset) > scanReadBytes {
			break
		}
		end = p.end()
	}
	return n
}

// read reads the given places together, and passes their records to fn. If that read fails, it
// reads the records one by one.
func (sc *scan) read(places []scanPlace, fn func(r *disk.Record) error) error {
	first, last := &places[0], &places[len(places)-1]
	seg := sc.segments[first.Segment]
	b := growTo(&sc.buf, int(last.end()-int64(first.Offset)))
	if _, err := seg.ReadAt(b, int64(first.Offset)); err != nil {
		if len(places) == 1 {
			return err
		}
		for i := range places {
			if err := sc.read(places[i:i+1], fn); err != nil {
				return err
			}
		}
		return nil
	}
	for i := range places {
		p := &places[i]
		from := int(p.Offset - first.Offset)
		r, err := disk.ParseRecord(b[from : from+int(p.Size)])
		if err == nil && (r.Size != int(p.Size) || crc32.Checksum(r.Key, disk.Castagnoli) != p.keySum) {
			err = fmt.Errorf("it is the record of another key")
		}
		if err != nil {
			return &CorruptError{File: seg.Name, Offset: int64(p.Offset), Reason: err.Error()}
		}
		if err := fn(&r); err != nil {
			return err
		}
	}
	return nil
}

// growTo makes a reused buffer n bytes long, and returns it.
func growTo(buf *[]byte, n int) []byte {
	*buf = slices.Grow((*buf)[:0], n)[:n]
	return *buf
}

// Digest is a checksum of the logical contents of a store at one applied entry. Replicas that have
// applied the same entries have equal digests, even if their files differ.
type Digest struct {
	AppliedIndex uint64 `json:"applied_index"`
	AppliedTerm  uint64 `json:"applied_term"`
	Keys         int    `json:"keys"` // without hidden keys (KeyCount), and those that had expired at Store.LoggedTime
	// Sum is a checksum of these keys and the hidden ones, with their values, kinds, versions and
	// expiry times, in hexadecimal.
	Sum string `json:"sum"`
}

// Digest reads the whole store, as Scan does. Writers continue, and every value is checked.
func (s *Store) Digest() (Digest, error) {
	sc, err := s.beginScan()
	if err != nil {
		return Digest{}, err
	}
	defer sc.end()
	sc.now = sc.point.time // not the local clock, which differs between replicas
	d := Digest{AppliedIndex: sc.point.index, AppliedTerm: sc.point.term}
	var sum contentSum
	rule := keyspace.RuleOf(func(key []byte) bool { _, found := sc.view.Get(key); return found })
	err = sc.each(nil, func(keyspace.Kind) bool { return true },
		func(key []byte, it keydir.Item) {
			if rule.Counts(key) {
				d.Keys++
			}
			sum.add('k', key, nil, it.Version, it.ExpireAt)
		},
		func(r *disk.Record) error {
			sum.add('v', r.Key, r.Value, uint64(r.Flags.Kind()), r.ExpireAt)
			return nil
		})
	if err != nil {
		return Digest{}, fmt.Errorf("digest: %w", err)
	}
	d.Sum = fmt.Sprintf("%016x%016x", sum[0], sum[1])
	return d, nil
}

// contentSum adds up the hashes of the records. A sum does not depend on their order, which differs
// between replicas.
type contentSum [2]uint64

func (c *contentSum) add(kind byte, key, value []byte, version uint64, expireAt int64) {
	head := make([]byte, 0, 64)
	head = append(head, kind)
	head = binary.BigEndian.AppendUint64(head, version)
	head = binary.BigEndian.AppendUint64(head, uint64(expireAt))
	head = binary.BigEndian.AppendUint64(head, uint64(len(key)))
	h := sha256.New()
	h.Write(head) // a hash never returns an error
	h.Write(key)
	h.Write(value)
	sum := h.Sum(head[:0])
	c[0] += binary.BigEndian.Uint64(sum)
	c[1] += binary.BigEndian.Uint64(sum[8:])
}

// ReadSnapshot is the state of some keys at one time. Writers continue meanwhile. The
// files with the values stay until Close.
type ReadSnapshot struct {
	// Now is the time of the read snapshot in ms since 1970. Use it to check expiry.
	Now int64
	// Index is that of the last entry that was committed at that time.
	Index uint64
	// Waiter may be set, to learn when Read is about to wait for the disk.
	Waiter Waiter

	keys    [][]byte
	places  []snapshotPlace
	cache   *disk.PageCache
	fetched atomic.Int64 // the disk was asked for the places before this one
	release func()
}

// snapshotPlace is the position of a key's value. segment is nil if the key did not exist.
type snapshotPlace struct {
	item    keydir.Item
	segment *segment
}

// maxLockedKeys is the largest number of keys that At looks up while commits wait, which takes
// about 100 µs. For more keys, At uses a pin, and commits continue.
const maxLockedKeys = 512

// At looks up several keys at one moment: it sees either all records of an entry or none. The
// caller must close the read snapshot.
func (s *Store) At(keys [][]byte) (*ReadSnapshot, error) {
	if len(keys) > maxLockedKeys {
		return s.pinAt(keys)
	}
	s.visible.rlockKeys()
	defer s.visible.RUnlock()
	if s.visible.segments == nil {
		return nil, ErrClosed
	}
	m := &ReadSnapshot{Now: s.Now(), Index: s.committer.point.Load().index, keys: keys}
	for some := range slices.Chunk(keys, keydir.PrefetchKeys) {
		s.visible.keys.Prefetch(len(some), func(i int) []byte { return some[i] })
	}
	m.look(s.visible.keys.Get, s.visible.segments)
	s.visible.hold(m)
	return m, nil
}

// hold keeps the segments of a read snapshot until it is closed. The caller must hold visible.
func (v *liveData) hold(m *ReadSnapshot) {
	for i := range m.places {
		if seg := m.places[i].segment; seg != nil {
			seg.acquire()
		}
	}
	m.cache = v.cache
	m.release = func() {
		for i := range m.places {
			if seg := m.places[i].segment; seg != nil {
				seg.release(v.fs, v.path)
			}
		}
	}
}

func (s *Store) pinAt(keys [][]byte) (*ReadSnapshot, error) {
	p := s.Pin()
	defer p.Close()
	m := &ReadSnapshot{Now: p.Now, Index: p.Index, keys: keys, places: make([]snapshotPlace, 0, len(keys))}
	s.visible.hold(m) // without places, that needs no lock
	for some := range slices.Chunk(keys, maxLockedKeys) {
		if err := m.addPinned(p, some); err != nil {
			m.Close()
			return nil, err
		}
	}
	return m, nil
}

// addPinned appends the places that keys have in a pin, and holds their segments.
func (m *ReadSnapshot) addPinned(p *Pin, keys [][]byte) error {
	p.store.visible.RLock()
	defer p.store.visible.RUnlock()
	if p.store.visible.segments == nil {
		return ErrClosed
	}
	for _, key := range keys {
		place := p.findLocked(key)
		if place.segment != nil {
			place.segment.acquire()
		}
		m.places = append(m.places, place)
	}
	return nil
}

func (m *ReadSnapshot) look(get func(key []byte) (keydir.Item, bool), segments map[uint32]*segment) {
	m.places = make([]snapshotPlace, len(m.keys))
	for i, key := range m.keys {
		if it, ok := get(key); ok {
			m.places[i] = snapshotPlace{it, segments[it.Segment]}
		}
	}
}

// Item returns what the keydir knew about the i-th key. Expired keys are included.
func (m *ReadSnapshot) Item(i int) (Item, bool) {
	p := &m.places[i]
	if p.segment == nil {
		return Item{}, false
	}
	return itemOf(p.segment, m.keys[i], p.item), true
}

// Read returns the value of the i-th key, or ErrNotFound if it had none. If Read must wait for the
// disk, the disk reads the values of the following keys at the same time.
func (m *ReadSnapshot) Read(i int) ([]byte, error) { return m.ReadInto(i, nil) }

// ReadInto is Read, but appends the value to buf. With an error, it returns buf.
func (m *ReadSnapshot) ReadInto(i int, buf []byte) ([]byte, error) {
	p := &m.places[i]
	if p.segment == nil {
		return buf, ErrNotFound
	}
	if next := i + 1; next < len(m.places) && m.places[next].segment != nil { // callers read in order
		m.places[next].segment.Prefetch(m.places[next].item.Offset)
	}
	if !m.cache.Has(p.segment.Segment, p.item.Offset, p.item.Size) {
		m.beforeWait(i)
	}
	value, err := m.cache.Value(p.segment.Segment, p.item.Offset, p.item.Size, p.item.ExpireAt, m.keys[i], buf, m.Waiter)
	if err != nil {
		return buf, fmt.Errorf("bitcask: read one of several keys: %w", err)
	}
	return value, nil
}

// Close releases the files. Call it exactly once.
func (m *ReadSnapshot) Close() { m.release() }
