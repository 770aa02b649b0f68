package engine

import (
	"maps"
	"sync"
	"sync/atomic"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
	"github.com/raftcask/raftcask/bitcask/internal/keydir"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// liveData is what readers see, with the lock that guards it. Commit holds the lock while it makes
// an entry visible, so a reader with the lock sees all of it or nothing (I3).
type liveData struct {
	*config
	sortNow wait.Signal // for sortKeys
	sorting sync.Mutex  // held by the goroutine that runs the sorter; lock it before visible
	cache   *disk.PageCache

	sync.RWMutex
	keys     *keydir.Keydir
	orders   *orders             // nil until somebody needs them
	segments map[uint32]*segment // the live set; replaced, never changed
	history  *pinHistory
	interim  *interim // nil unless Adopt is loading keys; see rlockKeys

	// published is a copy of keys and segments for gets, which take no lock.
	published atomic.Pointer[shown]
	// batches is odd while an entry with several records becomes visible, and during an interim. It
	// changes only under the lock.
	batches   atomic.Uint64
	replacing atomic.Bool // see Adopting
	readers   readers
}

// liveSegments returns the current live set.
func (v *liveData) liveSegments() map[uint32]*segment {
	v.RLock()
	defer v.RUnlock()
	return v.segments
}

// setSegments replaces the live set with a changed copy.
func (v *liveData) setSegments(change func(set map[uint32]*segment)) {
	v.Lock()
	defer v.Unlock()
	set := maps.Clone(v.segments)
	change(set)
	v.segments = set
	v.publishLocked()
}

// publishLocked shows the contents of visible to all gets that begin from now on. Earlier gets may
// still read the previous contents: call readers.wait before you close those.
func (v *liveData) publishLocked() {
	v.published.Store(&shown{keys: v.keys, segments: v.segments})
}

func (v *liveData) clearLocked() {
	v.detachPinsLocked()
	v.keys.Clear()
	v.orders.clear()
	for _, seg := range v.segments {
		seg.liveBytes.Store(0)
		seg.liveRecords.Store(0)
		seg.tombstoneBytes.Store(0) // after a clear, older tombstones are not needed
	}
}

// markDeadLocked subtracts a record from the live ones of its segment, because the keydir no longer
// points to it.
func (v *liveData) markDeadLocked(old keydir.Item) {
	if seg := v.segments[old.Segment]; seg != nil {
		seg.addLive(-int64(old.Size))
	}
}
