package simdisk

import (
	"io"
	"io/fs"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"syscall"
)

// memFile is an open handle.
type memFile struct {
	m        *Mem
	node     *inode
	name     string
	writable bool
	closed   atomic.Bool
}

// check returns the error of an operation that cannot begin. Every operation calls it first.
func (f *memFile) check(op string, writes bool, off int64) error {
	var err error
	switch {
	case f.closed.Load():
		err = fs.ErrClosed
	case writes && !f.writable:
		err = syscall.EBADF
	case off < 0:
		err = syscall.EINVAL
	default:
		return nil
	}
	return pathError(op, f.name, err)
}

func (f *memFile) ReadAt(p []byte, off int64) (int, error) {
	f.m.mu.RLock()
	defer f.m.mu.RUnlock()
	if err := f.check("read", false, off); err != nil {
		return 0, err
	}
	n := f.node.data.read(p, off)
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}

func (f *memFile) WriteAt(p []byte, off int64) (int, error) {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	if err := f.check("write", true, off); err != nil {
		return 0, err
	}
	fits := f.m.fitsLocked(f.node, off, len(p))
	f.node.data.write(p[:fits], off)
	if fits < len(p) {
		return fits, pathError("write", f.name, syscall.ENOSPC)
	}
	return len(p), nil
}

func (f *memFile) Sync() error {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	if err := f.check("sync", false, 0); err != nil {
		return err
	}
	f.node.data.sync()
	return nil
}

func (f *memFile) Truncate(size int64) error {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	if err := f.check("truncate", true, size); err != nil {
		return err
	}
	f.node.data.truncate(size)
	return nil
}

func (f *memFile) Preallocate(size int64) error {
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	if err := f.check("preallocate", true, size); err != nil {
		return err
	}
	if size > f.node.data.size {
		if f.m.roomLocked(f.node, size) < 0 {
			return pathError("allocate", f.name, syscall.ENOSPC)
		}
		f.node.data.truncate(size)
	}
	return nil
}

func (f *memFile) Size() (int64, error) {
	f.m.mu.RLock()
	defer f.m.mu.RUnlock()
	if err := f.check("stat", false, 0); err != nil {
		return 0, err
	}
	return f.node.data.size, nil
}

func (f *memFile) Close() error {
	if f.closed.Swap(true) {
		return pathError("close", f.name, fs.ErrClosed)
	}
	return nil
}

// WriteBack implements WriteBacker. It does nothing: unsynced data may survive a power loss in any
// case.
func (f *memFile) WriteBack(_, _ int64) error { return nil }

const (
	sectorBytes = 512  // a disk writes a whole sector or nothing of it
	pageBytes   = 4096 // unit of memory
)

type sector [sectorBytes]byte

type page struct {
	bytes  [pageBytes]byte
	shared atomic.Bool // with a clone of the disk, so the bytes never change again
}

// content is what a file holds now, and what is needed to restore its state at the last sync. In
// the last page, the bytes after size are zero.
type content struct {
	size   int64
	synced int64   // size at the last sync
	pages  []*page // nil: zeros
	// old is the synced content of each sector changed since the last sync; nil: zeros.
	old map[int64]*sector
	// clean is the synced content of each sector whose sync failed; see Mem.FailSync.
	clean map[int64]*sector
}

// read copies bytes from an offset of the file into p, and returns how many it copied.
func (c *content) read(p []byte, off int64) int {
	if off >= c.size {
		return 0
	}
	p = p[:min(int64(len(p)), c.size-off)]
	for done := 0; done < len(p); {
		at := off + int64(done)
		part := p[done:min(len(p), done+pageBytes-int(at%pageBytes))]
		if pg := c.page(at / pageBytes); pg != nil {
			copy(part, pg.bytes[at%pageBytes:])
		} else {
			clear(part)
		}
		done += len(part)
	}
	return len(p)
}

func (c *content) page(i int64) *page {
	if i >= int64(len(c.pages)) {
		return nil
	}
	return c.pages[i]
}

// ownPage returns the bytes of a page for a change.
func (c *content) ownPage(i int64) *[pageBytes]byte {
	switch pg := c.pages[i]; {
	case pg == nil:
		c.pages[i] = new(page)
	case pg.shared.Load():
		c.pages[i] = &page{bytes: pg.bytes}
	}
	return &c.pages[i].bytes
}

// write puts p at an offset of the file, and makes the file longer if needed.
func (c *content) write(p []byte, off int64) {
	if len(p) == 0 {
		return
	}
	end := off + int64(len(p))
	if end > c.size {
		c.truncate(end)
	}
	c.dirty(off, end)
	for s := off / sectorBytes; s*sectorBytes < end; s++ {
		c.save(s)
	}
	for len(p) > 0 {
		i := off / pageBytes
		if missing := i + 1 - int64(len(c.pages)); missing > 0 {
			c.pages = append(c.pages, make([]*page, missing)...)
		}
		n := copy(c.ownPage(i)[off%pageBytes:], p)
		p, off = p[n:], off+int64(n)
	}
}

// save keeps the synced content of a sector before its first change.
func (c *content) save(s int64) {
	if _, saved := c.old[s]; saved {
		return
	}
	if c.old == nil {
		c.old = make(map[int64]*sector)
	}
	const perPage = pageBytes / sectorBytes
	pg := c.page(s / perPage)
	if pg == nil {
		c.old[s] = nil
		return
	}
	old := sector(pg.bytes[s%perPage*sectorBytes:])
	c.old[s] = &old
}

// truncate sets the size, and saves what it cuts off.
func (c *content) truncate(size int64) {
	c.dirty(size, c.size)
	for at := size; at < c.size; {
		next := min(at-at%sectorBytes+sectorBytes, c.size)
		if c.page(at/pageBytes) == nil { // a hole: nothing to keep in this whole page
			at = at - at%pageBytes + pageBytes
			continue
		}
		c.save(at / sectorBytes)
		clear(c.ownPage(at / pageBytes)[at%pageBytes : (next-1)%pageBytes+1])
		at = next
	}
	if whole := (size + pageBytes - 1) / pageBytes; whole < int64(len(c.pages)) {
		clear(c.pages[whole:])
		c.pages = c.pages[:whole]
	}
	c.size = size
}

// failSync marks all pages as clean, without syncing them.
func (c *content) failSync() {
	if c.clean == nil {
		c.clean = make(map[int64]*sector)
	}
	for s, old := range c.old {
		if _, known := c.clean[s]; !known {
			c.clean[s] = old
		}
	}
	c.old = nil
}

// dirty makes the next sync write the pages between two offsets.
func (c *content) dirty(from, to int64) {
	for s, old := range c.clean {
		page := s * sectorBytes / pageBytes * pageBytes
		if page >= to || page+pageBytes <= from {
			continue
		}
		if c.old == nil {
			c.old = make(map[int64]*sector)
		}
		c.old[s] = old
		delete(c.clean, s)
	}
}

func (c *content) sync() {
	c.old = nil
	c.synced = c.size
}

func (c *content) clone() content {
	n := *c
	n.old, n.clean = maps.Clone(c.old), maps.Clone(c.clean) // the sectors themselves never change
	n.pages = slices.Clone(c.pages)
	for _, pg := range n.pages {
		if pg != nil {
			pg.shared.Store(true)
		}
	}
	return n
}

// crash changes the contents as a power loss might: see Mem.CrashClone.
func (c *content) crash(rng *rand.Rand) {
	before, size := c.size, c.size
	if rng == nil || rng.IntN(2) == 0 {
		size = c.synced
	}
	c.dirty(0, math.MaxInt64)
	for _, s := range slices.Sorted(maps.Keys(c.old)) {
		at := s * sectorBytes
		// Sectors beyond the current size were cut off. If the file gets its old size back, their
		// old content comes back too.
		if at < before && rng != nil && rng.IntN(2) == 0 {
			continue
		}
		old := c.old[s]
		if old == nil {
			old = new(sector)
		}
		c.write(old[:], at)
	}
	c.truncate(size)
	c.sync()
}
