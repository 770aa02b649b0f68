package keydir

import (
	"sync"
	"sync/atomic"

	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// flushes knows which keys are stale (package keyspace). They stay in the Keydir until they are
// replaced or deleted, and their items say that they are stale.
type flushes struct {
	// versions is nil until the first flush, and replaced as a whole. It outlasts the markers: a get
	// may have found a stale item just before that item and its marker were deleted.
	versions atomic.Pointer[keyspace.Flushes]

	mu    sync.Mutex
	stale [keyspace.Databases]struct{ Keys, Expiring int }
}

// Flushes returns what is flushed now, or nil. Nobody may modify it.
func (d *Keydir) Flushes() *keyspace.Flushes { return d.flushes.versions.Load() }

// Flush makes the keys of a scope stale. All of them must have a lower version than the given one.
// No Put or Delete may run meanwhile.
func (d *Keydir) Flush(scope keyspace.Scope, version uint64) {
	var versions keyspace.Flushes
	if old := d.Flushes(); old != nil {
		versions = *old
	}
	versions[scope] = version
	d.flushes.versions.Store(&versions)
	if scope == keyspace.LeaseScope {
		return
	}
	all := d.keyCounts().Databases[scope]
	d.flushes.mu.Lock()
	defer d.flushes.mu.Unlock()
	d.flushes.stale[scope] = all
}

// LoadFlushes follows DropTombstones. It looks for markers, and counts the keys that they make
// stale. That takes a look at every key, but only if a node has stopped during a flush.
func (d *Keydir) LoadFlushes() {
	if _, leveled := d.Get(keyspace.Level); !leveled {
		return
	}
	var versions keyspace.Flushes
	for scope := range keyspace.Scopes {
		marker, _ := d.Get(scope.Marker())
		versions[scope] = marker.Version
	}
	if versions == (keyspace.Flushes{}) {
		return
	}
	d.flushes.versions.Store(&versions)
	v := d.View()
	defer v.Close()
	v.Range(nil, func(key []byte, it Item) { d.flushes.count(key, &it, 1) })
}

// markStale sets it.Stale.
func (f *flushes) markStale(key []byte, it *Item) {
	if versions := f.versions.Load(); versions != nil {
		it.Stale = versions.Stale(key, it.Version)
	}
}

// count adds delta to the number of stale keys, if the item is that of one.
func (f *flushes) count(key []byte, it *Item, delta int) {
	if !it.Stale {
		return
	}
	db, _, ok := keyspace.SplitDatabase(key)
	if !ok {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.stale[db].Keys += delta
	if it.ExpireAt != 0 {
		f.stale[db].Expiring += delta
	}
}

// subtractFrom takes the stale keys out of the counts.
func (f *flushes) subtractFrom(c *keyspace.KeyCounts) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for db, stale := range f.stale {
		c.Databases[db].Keys -= stale.Keys
		c.Databases[db].Expiring -= stale.Expiring
		c.Stale += stale.Keys
	}
}

func (f *flushes) clear() {
	f.versions.Store(nil)
	f.mu.Lock()
	defer f.mu.Unlock()
	clear(f.stale[:])
}

// item returns the item of a slot. r must be the record that the slot points to. f may be nil.
func (s *slot) item(r record, f *keyspace.Flushes) (it Item) {
	s.load(r, &it)
	it.Stale = f != nil && f.Stale(r.key(), it.Version)
	return it
}
