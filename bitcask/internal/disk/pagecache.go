package disk

import (
	"errors"
	"math"
	"math/bits"
	"os"
	"runtime"
	"sync/atomic"
	"time"

	"github.com/raftcask/raftcask/internal/sys/vfs"
)

// PageCache reads the values of one store. It knows which of them the system's page cache has, and
// measures the waits for the others. It keeps no values itself.
//
// Asking the system (mincore) takes longer than a get, so an answer is remembered until the end of
// an epoch. A page that is evicted within that time is read by a page fault, which is slow but
// correct.
type PageCache struct {
	pageShift int
	opened    time.Time
	threads   chan struct{} // a place for each system call that may wait for the disk
	epoch     atomic.Uint32
	_         [128]byte // all gets read the fields above, and those below change often

	answers   atomic.Int64 // that were remembered in this epoch
	coldUntil atomic.Int64 // ns since opened, or 0; see noteMiss
	waiting   atomic.Int64
	waits     atomic.Uint64
	waited    atomic.Int64 // ns

	sums blockSums // for Part
}

const (
	// groupPages is for how many pages one answer of the system holds.
	groupPages = 32
	// An epoch lasts epochPerAnswer for each of its answers, which takes about 1.5 µs. So asking
	// costs less than 1 % of a processor. The other constants limit its length.
	epochPerAnswer = 250 * time.Microsecond
	minEpoch       = 50 * time.Millisecond
	maxColdEpoch   = time.Second
	maxEpoch       = 30 * time.Second

	// maxThreads keeps a crowd of readers far below Go's limit of 10,000 threads.
	maxThreads = 1024
	// fetchBytes is how much of a record Fetch asks for. The system reads ahead in a longer one.
	fetchBytes = 128 << 10

	// A store is cold while reads wait for more than one part in coldShare of the time. A share of
	// the reads would not do: many warm reads would hide that all writes wait.
	coldShare = 10
	// coldAfter lets two waits of a millisecond pass.
	coldAfter = 25 * time.Millisecond
	// A store stays cold for coldMemory at most, and for slowMemory after very slow reads.
	coldMemory = time.Second
	slowMemory = 30 * time.Second
	// usualWait is the wait that Fetch is assumed to save. Without a map, a read counts as a wait
	// if it takes half as long.
	usualWait = time.Millisecond
)

// NewPageCache returns a PageCache. It needs no Close: its timer ends with the epoch.
func NewPageCache() *PageCache {
	return &PageCache{pageShift: bits.TrailingZeros(uint(os.Getpagesize())), opened: time.Now(), threads: make(chan struct{}, maxThreads)}
}

// Waiter is told before a read waits for the disk.
type Waiter interface{ Pause() }

// Value is Segment.Value, but uses the map where that is safe. waiter may be nil.
func (c *PageCache) Value(s *Segment, offset, size uint32, expireAt int64, key, buf []byte, waiter Waiter) ([]byte, error) {
	mem, end := s.Mapped(), int64(offset)+int64(size)
	if end > int64(len(mem)) {
		if !c.Has(s, offset, size) {
			return c.coldValue(s, offset, size, expireAt, key, buf, waiter)
		}
		return c.unmappedValue(s, offset, size, expireAt, key, buf, waiter)
	}
	if !c.has(s, mem, offset, size) {
		value, err := c.coldValue(s, offset, size, expireAt, key, buf, waiter)
		if err != nil || size > mappedBytes || c.has(s, mem, offset, size) {
			return value, err
		}
		// The file system has a cache of its own, as ZFS does. Only the map fills the page cache.
		return s.cachedValue(mem[offset:end], offset, expireAt, key, buf)
	}
	slow := &s.mapping.slow
	if !slow.wantsSample() {
		return s.cachedValue(mem[offset:end], offset, expireAt, key, buf)
	}
	if slow.frequent() {
		return c.unmappedValue(s, offset, size, expireAt, key, buf, waiter)
	}
	began := time.Now()
	value, err := s.cachedValue(mem[offset:end], offset, expireAt, key, buf)
	slow.note(time.Since(began), size)
	return value, err
}

// cachedValue is Value for a record in the map that the page cache has.
func (s *Segment) cachedValue(record []byte, offset uint32, expireAt int64, key, buf []byte) ([]byte, error) {
	size := uint32(len(record))
	if n := ValueLen(size, len(key), expireAt, s.Kind == MergedSegment); n >= 0 && size <= mappedBytes {
		value, err := s.mappedValue(record, int(size)-n, offset, key, buf)
		if err == nil || !errors.Is(err, errFault) {
			return value, err
		}
	}
	return s.Value(offset, size, expireAt, key, buf)
}

// coldValue is Value for a record that the page cache lacks.
func (c *PageCache) coldValue(s *Segment, offset, size uint32, expireAt int64, key, buf []byte, waiter Waiter) ([]byte, error) {
	if waiter != nil {
		waiter.Pause()
	}
	began := c.beginWait(s, offset, size)
	defer c.endWait(began)
	return s.Value(offset, size, expireAt, key, buf)
}

// OneValue is Value for a read that is not one of many. In a cold store, a record between uncached
// pages has probably just arrived, and its first page fault costs far more than a system call.
func (c *PageCache) OneValue(s *Segment, offset, size uint32, expireAt int64, key, buf []byte) ([]byte, error) {
	if c.coldUntil.Load() != 0 && !s.mapping.slow.frequent() && c.isolated(s, offset, size) {
		return s.Value(offset, size, expireAt, key, buf)
	}
	return c.Value(s, offset, size, expireAt, key, buf, nil)
}

// isolated reports whether a cold store has a record in the cache, but not all of its group.
func (c *PageCache) isolated(s *Segment, offset, size uint32) bool {
	mem := s.Mapped()
	if !c.Cold() || int64(offset)+int64(size) > int64(len(mem)) || !c.has(s, mem, offset, size) {
		return false
	}
	return uint32(s.mapping.groups[offset>>c.pageShift/groupPages].Load()) != math.MaxUint32
}

// unmappedValue is Value where only the time of a read tells whether it has waited.
func (c *PageCache) unmappedValue(s *Segment, offset, size uint32, expireAt int64, key, buf []byte, waiter Waiter) ([]byte, error) {
	if waiter != nil && c.Cold() {
		waiter.Pause()
	}
	began := time.Now()
	value, err := s.Value(offset, size, expireAt, key, buf)
	took := time.Since(began)
	s.mapping.slow.note(took, size)
	if took > usualWait/2 && size <= fetchBytes && err == nil {
		c.noteWait(took)
	}
	return value, err
}

// Has reports whether a record can be read without the disk. It returns true if it cannot tell.
func (c *PageCache) Has(s *Segment, offset, size uint32) bool {
	if mem := s.Mapped(); int64(offset)+int64(size) <= int64(len(mem)) {
		return c.has(s, mem, offset, size)
	}
	prober, ok := s.File.(vfs.CacheProber)
	return !ok || prober.Cached(int64(offset), int64(min(size, fetchBytes)))
}

// SurelyHas is Has, but returns false if it cannot tell without a read from the disk.
func (c *PageCache) SurelyHas(s *Segment, offset, size uint32) bool {
	_, probes := s.File.(vfs.CacheProber)
	tells := probes || s.Mapped() != nil && !s.mapping.slow.frequent() && !vfs.AskingReads()
	return tells && c.Has(s, offset, size)
}

// has is Has for a record within the map. Each element of mapping.groups has an epoch in its upper
// half, and in the lower one a bit for each page that was found in that epoch.
func (c *PageCache) has(s *Segment, mem []byte, offset, size uint32) bool {
	epoch := c.epoch.Load()
	last := (uint64(offset) + uint64(min(size, fetchBytes)) - 1) >> c.pageShift
	for page := uint64(offset) >> c.pageShift; page <= last; page++ {
		group := &s.mapping.groups[page/groupPages]
		known := group.Load()
		if uint32(known>>32) == epoch && known&(1<<(page%groupPages)) != 0 {
			continue
		}
		if !c.ask(s.File, group, mem, page, last) {
			return false
		}
	}
	return true
}

// ask reports whether the page cache has the pages first to last, as far as they are in one group.
func (c *PageCache) ask(file vfs.File, group *atomic.Uint64, mem []byte, first, last uint64) bool {
	epoch, start := c.epoch.Load(), first/groupPages*groupPages
	pages := uint32((uint64(1)<<min(last-first+1, groupPages) - 1) << (first - start))
	resident := vfs.Cached(file, mem[start<<c.pageShift:min((start+groupPages)<<c.pageShift, uint64(len(mem)))], int64(start<<c.pageShift), pages)
	if resident&pages != pages {
		return false
	}
	// Where pages are missing, the system may be evicting. It spares only those that are in use.
	if resident == math.MaxUint32 {
		pages = resident
	} else if known := group.Load(); uint32(known>>32) == epoch {
		if resident == pages { // the system may not have told of the other pages
			resident = math.MaxUint32
		}
		pages |= uint32(known) & resident
	}
	group.Store(uint64(epoch)<<32 | uint64(pages))
	answers := c.answers.Add(1)
	if answers == 1 {
		c.endEpochLater(time.Now())
	}
	return true
}

func (c *PageCache) endEpochLater(began time.Time) {
	time.AfterFunc(minEpoch, func() {
		length := min(time.Duration(c.answers.Load())*epochPerAnswer, maxEpoch)
		if c.Cold() {
			length = min(length, maxColdEpoch)
		}
		if time.Since(began) < length {
			c.endEpochLater(began)
			return
		}
		c.answers.Store(0) // first, so that each answer of the next epoch has a timer
		c.epoch.Add(1)
	})
}

// Load reads a record into the page cache. It leaves errors to the reader of the value.
func (c *PageCache) Load(s *Segment, offset, size uint32) {
	if c.Has(s, offset, size) {
		return
	}
	began := c.beginWait(s, offset, size)
	defer c.endWait(began)
	b, _ := smallRecords.Get().(*[mappedBytes]byte)
	defer smallRecords.Put(b)
	for at, end := int64(offset), int64(offset)+int64(size); at < end; at += mappedBytes {
		if _, err := s.File.ReadAt(b[:min(end-at, mappedBytes)], at); err != nil {
			return
		}
	}
}

// beginWait comes before a read from the disk. A system call keeps its processor until Go's monitor
// notices that. So the disk begins now, and the goroutines that are ready run first.
func (c *PageCache) beginWait(s *Segment, offset, size uint32) (began time.Time) {
	began = time.Now()
	c.waiting.Add(1)
	c.threads <- struct{}{}
	s.fetch(offset, min(size, fetchBytes))
	runtime.Gosched()
	return began
}

func (c *PageCache) endWait(began time.Time) {
	<-c.threads
	c.noteWait(time.Since(began))
	c.waiting.Add(-1)
}

func (c *PageCache) noteWait(took time.Duration) {
	c.waits.Add(1)
	c.waited.Add(int64(took))
	c.noteMiss(took)
}

// noteMiss fills a leaky bucket, which is empty at coldUntil. A lost update does no harm.
func (c *PageCache) noteMiss(took time.Duration) {
	now := time.Since(c.opened)
	level := max(time.Duration(c.coldUntil.Load())-now, 0)
	more := min(coldShare*took, slowMemory)
	c.coldUntil.Store(int64(now + max(level, more, min(level+more, coldMemory))))
}

// Cold reports whether a read waits for the disk now, or reads have lately waited much.
func (c *PageCache) Cold() bool {
	if c.waiting.Load() > 0 {
		return true
	}
	until := c.coldUntil.Load()
	if until == 0 {
		return false
	}
	level := time.Duration(until) - time.Since(c.opened)
	if level <= 0 {
		c.coldUntil.CompareAndSwap(until, 0) // a warm store does not read the clock
	}
	return level > coldAfter
}

// Waits returns how many reads wait for the disk now, how many have done so, and for how long.
func (c *PageCache) Waits() (now int, ended uint64, total time.Duration) {
	return int(c.waiting.Load()), c.waits.Load(), time.Duration(c.waited.Load())
}
