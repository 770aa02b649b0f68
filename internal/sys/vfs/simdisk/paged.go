package simdisk

import (
	"path/filepath"
	"sync"
	"time"

	"github.com/raftcask/raftcask/internal/sys/vfs"
)

// Paged is a Mem behind a page cache, for tests in virtual time. Its disk serves any number of reads
// at once, and each takes the same time. Unlike a kernel, it never reads ahead. Only segments are ever
// evicted: a node reads its other files with mutexes held, where a wait would stop virtual time.
type Paged struct {
	*Mem
	latency time.Duration

	mu           sync.Mutex
	evicted      bool                 // only the pages in arrivals are cached
	arrivals     map[pageID]time.Time // when the cache got each page, or will get it
	reads, pages int
	bypassBytes  int64
}

type pageID struct {
	node   *inode
	number int64
}

// NewPaged returns a Paged whose cache has everything.
func NewPaged(disk *Mem, latency time.Duration) *Paged {
	return &Paged{Mem: disk, latency: latency, bypassBytes: -1}
}

// Evict empties the cache.
func (p *Paged) Evict() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.evicted, p.arrivals = true, map[pageID]time.Time{}
}

// Fill brings everything into the cache.
func (p *Paged) Fill() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.evicted, p.arrivals = false, nil
}

// Bypass makes each read of exactly this size miss the cache, and leaves it out of Reads. So a test
// can have a reader in the background that always waits for the disk. Call it before the first use.
func (p *Paged) Bypass(bytes int64) { p.bypassBytes = bytes }

// Reads returns how many reads the disk has begun, and their size.
func (p *Paged) Reads() (count, bytes int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.reads, p.pages * pageBytes
}

// Create implements FS.
func (p *Paged) Create(name string) (vfs.File, error) { return p.wrap(p.Mem.Create(name)) }

// Open implements FS.
func (p *Paged) Open(name string) (vfs.File, error) { return p.wrap(p.Mem.Open(name)) }

// OpenRead implements FS.
func (p *Paged) OpenRead(name string) (vfs.File, error) { return p.wrap(p.Mem.OpenRead(name)) }

func (p *Paged) wrap(file vfs.File, err error) (vfs.File, error) {
	if inner, ok := file.(*memFile); ok && filepath.Ext(inner.name) == ".seg" {
		return &pagedFile{File: inner, node: inner.node, disk: p}, nil
	}
	return file, err
}

type pagedFile struct {
	vfs.File
	node *inode
	disk *Paged
}

// eachPage calls fn with the disk locked, for each page of a range that may be missing.
func (f *pagedFile) eachPage(offset, bytes int64, fn func(id pageID)) {
	f.disk.mu.Lock()
	defer f.disk.mu.Unlock()
	for number := offset / pageBytes; f.disk.evicted && number*pageBytes < offset+bytes; number++ {
		fn(pageID{f.node, number})
	}
}

// Cached implements vfs.CacheProber.
func (f *pagedFile) Cached(offset, bytes int64) bool {
	all := bytes != f.disk.bypassBytes
	f.eachPage(offset, bytes, func(id pageID) {
		at, requested := f.disk.arrivals[id]
		all = all && requested && !at.After(time.Now())
	})
	return all
}

// Fetch implements vfs.Fetcher.
func (f *pagedFile) Fetch(offset, bytes int64, _ []byte) { f.request(offset, bytes) }

// request begins one read for each run of missing pages, and returns when the last page will arrive.
func (f *pagedFile) request(offset, bytes int64) (last time.Time) {
	d, inRun := f.disk, false
	if bytes == d.bypassBytes {
		return time.Now().Add(d.latency)
	}
	f.eachPage(offset, bytes, func(id pageID) {
		at, requested := d.arrivals[id]
		if !requested {
			at = time.Now().Add(d.latency)
			d.arrivals[id] = at
			d.pages++
			if !inRun {
				d.reads++
			}
		}
		inRun = !requested
		if at.After(last) {
			last = at
		}
	})
	return last
}

func (f *pagedFile) ReadAt(p []byte, offset int64) (int, error) {
	time.Sleep(time.Until(f.request(offset, int64(len(p)))))
	return f.File.ReadAt(p, offset)
}

func (f *pagedFile) WriteAt(p []byte, offset int64) (int, error) {
	f.eachPage(offset, int64(len(p)), func(id pageID) { f.disk.arrivals[id] = time.Time{} })
	return f.File.WriteAt(p, offset)
}
