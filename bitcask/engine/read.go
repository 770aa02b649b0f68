package engine

import (
	"math"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
	"github.com/raftcask/raftcask/bitcask/internal/keydir"
	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// Item is what the keydir knows about the value of a key.
type Item struct {
	Version  uint64 // index of the entry that wrote it
	ExpireAt int64  // ms since 1970, 0 for never; see also Flushed
	ValueLen int    // bytes
	// Kind is 0 for a string. Only the stores of nodes have other kinds: the parts of collections,
	// and of long strings. ValueLen is then the length of that part, not of the whole.
	Kind keyspace.Kind
}

// GetInto appends the value of key to buf and returns the extended slice. If buf has room, reading
// a small value allocates no memory. After an error it returns buf unchanged.
func (s *Store) GetInto(key, buf []byte) ([]byte, error) {
	if err := s.awaitEarlierWrite(key); err != nil {
		return buf, err
	}
	l := s.visible.readers.enter()
	value, it, err := s.visible.read(key, buf, math.MaxInt)
	l.leave() // readString may wait for somebody who waits for the lanes
	if it.Kind == keyspace.Pieces {
		value, err = s.readString(key)
		return append(buf, value...), err
	}
	if err == nil && (it.ExpireAt != 0 || it.Kind != keyspace.String) { // reading the clock takes up to a tenth of a get
		err = it.liveString(s.Now())
	}
	if err != nil {
		return buf, err
	}
	return value, nil
}

// liveString returns the error with which Get refuses the item, or nil.
func (it Item) liveString(now int64) error {
	switch {
	case it.Expired(now):
		return ErrNotFound
	case !it.Kind.IsString():
		return ErrCollection
	}
	return nil
}

// Expired reports whether the value has expired at the given time, in ms since 1970.
func (it Item) Expired(now int64) bool { return it.ExpireAt != 0 && it.ExpireAt <= now }

// Lookup returns what the keydir knows about a key, without a read from disk. It returns expired
// keys too.
func (s *Store) Lookup(key []byte) (Item, bool) {
	l := s.visible.readers.enter()
	defer l.leave()
	it, seg, err := s.visible.find(key, false)
	if err != nil {
		return Item{}, false
	}
	return itemOf(seg, key, it), true
}

// Prefetch tells the store that these keys will be read next, so that the processor can fetch their
// memory at the same time. It helps with about 16 keys at once, and never waits for the disk.
func (s *Store) Prefetch(keys [][]byte) {
	l := s.visible.readers.enter()
	defer l.leave()
	now := s.visible.published.Load()
	if now.segments == nil {
		return
	}
	for part := range slices.Chunk(keys, keydir.PrefetchKeys) {
		now.keys.PrefetchAhead(len(part), func(i int) []byte { return part[i] }, now.prefetch)
	}
}

// itemOf converts the keydir's entry for a key whose record is in seg.
func itemOf(seg *segment, key []byte, it keydir.Item) Item {
	merged := seg != nil && seg.Kind == disk.MergedSegment
	return Item{Version: it.Version, ExpireAt: expiryOf(it), ValueLen: disk.ValueLen(it.Size, len(key), it.ExpireAt, merged), Kind: it.Kind}
}

// Read returns the value of key, with one read from disk. It returns expired values too. If the
// value is longer than maxBytes, Read returns only its Item, and ErrTooLarge. For a damaged record
// it returns ErrCorrupt.
func (s *Store) Read(key []byte, maxBytes int) ([]byte, Item, error) {
	return s.ReadInto(key, maxBytes, nil)
}

// ReadInto is Read, but appends the value to buf. With an error, it returns buf.
func (s *Store) ReadInto(key []byte, maxBytes int, buf []byte) ([]byte, Item, error) {
	l := s.visible.readers.enter()
	defer l.leave()
	return s.visible.read(key, buf, maxBytes)
}

// ReadPart is Read for the bytes from … to-1 of a value, as far as they exist. It checks all that it
// returns. Only the first such read of a long value needs the whole record for that.
func (s *Store) ReadPart(key []byte, from, to int) ([]byte, Item, error) {
	l := s.visible.readers.enter()
	defer l.leave()
	found, seg, err := s.visible.find(key, true)
	if err != nil {
		return nil, Item{}, err
	}
	part, err := s.visible.cache.Part(seg.Segment, found.Offset, found.Size, found.ExpireAt, key, from, to, nil)
	return part, itemOf(seg, key, found), err
}

// read appends the value to buf. The caller has entered a lane (see readers).
func (v *liveData) read(key, buf []byte, maxBytes int) ([]byte, Item, error) {
	found, seg, err := v.find(key, true)
	if err != nil {
		return buf, Item{}, err
	}
	it := itemOf(seg, key, found)
	if it.ValueLen > maxBytes {
		return buf, it, ErrTooLarge
	}
	value, err := v.cache.OneValue(seg.Segment, found.Offset, found.Size, found.ExpireAt, key, buf)
	return value, it, err
}

// find looks up a key. The caller has entered a lane (see readers), and the segment stays open
// until the caller leaves the lane. If Commit makes an entry with several records visible
// meanwhile, find waits until it is done, and looks again (I3). If willRead is true, it prefetches
// the record.
func (v *liveData) find(key []byte, willRead bool) (keydir.Item, *segment, error) {
	batches := v.batches.Load()
	it, seg, err := v.look(key, willRead)
	if batches&1 == 0 && v.batches.Load() == batches {
		return it, seg, err
	}
	v.RLock()
	defer v.RUnlock()
	if in := v.interim; in != nil {
		place, known := in.find(key)
		switch {
		case place.segment != nil:
			return place.item, place.segment, nil
		case known:
			return keydir.Item{}, nil, ErrNotFound
		}
		v.awaitKeysLocked()
	}
	return v.look(key, willRead)
}

func (v *liveData) look(key []byte, willRead bool) (keydir.Item, *segment, error) {
	for {
		now := v.published.Load()
		if now.segments == nil {
			return keydir.Item{}, nil, ErrClosed
		}
		var ahead func(segment, offset uint32)
		if willRead {
			ahead = now.prefetch
		}
		it, ok := now.keys.GetAhead(key, ahead)
		if !ok {
			return it, nil, ErrNotFound
		}
		// The segment may be newer than the set above, so load the published set again. If the
		// segment is missing there, it was removed since the lookup, and the key is elsewhere now:
		// look the key up again.
		if seg := v.published.Load().segments[it.Segment]; seg != nil {
			return it, seg, nil
		}
	}
}

// Len returns the number of keys, including expired ones that are not yet removed.
func (s *Store) Len() int {
	_ = s.awaitEarlierWrites() // the Update that needs them gets the error
	return s.visible.len()
}

func (v *liveData) len() int {
	v.RLock()
	defer v.RUnlock()
	if v.segments == nil {
		return 0
	}
	return v.countsLocked().Keys
}

// ScanKeys walks the keys in the order of their hashes. Begin with cursor 0. Each call passes about
// count keys to fn, and returns the next cursor, or 0 at the end. A key that exists during the
// whole walk is passed to fn at least once. The key is valid only during fn, which must not call
// the store. Expired keys are included.
func (s *Store) ScanKeys(cursor uint64, count int, fn func(key []byte, it Item)) (next uint64) {
	s.visible.rlockKeys()
	defer s.visible.RUnlock()
	if s.visible.segments == nil {
		return 0
	}
	return s.visible.keys.Scan(cursor, count, func(key []byte, it keydir.Item) {
		fn(key, itemOf(s.visible.segments[it.Segment], key, it))
	})
}

// A get takes no lock of the store and no reference on a segment. If all gets wrote to the same
// cache line, that would cost more than the read itself. Instead, each get enters one of several
// lanes, which count the gets inside. Before the store closes anything that a get might still read,
// it waits until all gets that are inside at that time have left. This is epoch-based reclamation,
// as in McKenney's sleepable RCU.

// shown is the state that a get reads. It is replaced as a whole, never changed.
type shown struct {
	keys     *keydir.Keydir
	segments map[uint32]*segment // nil: the store is closed
}

func (c *shown) prefetch(segment, offset uint32) {
	if seg := c.segments[segment]; seg != nil {
		seg.Prefetch(offset)
	}
}

// readerLanes is the number of lanes. More lanes make it less likely that readers on different
// cores share one.
const readerLanes = 32

// readers counts the gets that are running, by phase (see wait) and lane. The zero value is ready.
type readers struct {
	phase   atomic.Uint32
	lanes   [2][readerLanes]lane
	waiting sync.Mutex // allows one call of wait at a time
}

// lane fills two cache lines, because processors fetch them in pairs.
type lane struct {
	inside atomic.Int64
	_      [120]byte
}

// enter returns the lane that the reader must leave. Call it before you read anything that the
// store may close.
func (r *readers) enter() *lane {
	var here byte // its address depends on the goroutine's stack, which spreads goroutines over the lanes
	at := uintptr(unsafe.Pointer(&here)) >> 11
	l := &r.lanes[r.phase.Load()&1][at%readerLanes]
	l.inside.Add(1)
	return l
}

func (l *lane) leave() { l.inside.Add(-1) }

// wait returns when every reader that was inside at the time of the call has left. While it waits
// for the lanes of one phase to become empty, new readers enter those of the other. It does this
// for both phases: a reader can be in the lanes of either, because the phase may change while it
// enters. The caller must not hold a lock that a reader needs.
func (r *readers) wait() {
	r.waiting.Lock()
	defer r.waiting.Unlock()
	for range 2 {
		old := (r.phase.Add(1) - 1) & 1
		for i := range r.lanes[old] {
			r.lanes[old][i].drain()
		}
	}
}

// drain waits until a lane is empty. A reader stays for at most one read from disk.
func (l *lane) drain() {
	for n := 0; l.inside.Load() != 0; n++ {
		if n < 100 {
			runtime.Gosched()
		} else {
			time.Sleep(100 * time.Microsecond)
		}
	}
}
