package keydir

import (
	"sync"
	"sync/atomic"
)

// Load fills a Keydir within a limit of memory, from records that come in any order.
//
// A deleted key takes memory until all records have come, and nobody knows beforehand how many such
// keys there are. So a pass begins with all shards that are left. Whenever these outgrow its room,
// it gives up the last of them. At its end it drops the tombstones, and the next pass gets all
// records again. If everything fits, there is one pass.
//
//	load := d.NewLoad(dropped)
//	for !load.Done() {
//		load.BeginPass(roomBytes, keys, keyBytes)
//		b := load.NewBatch() // and put all records
//		load.EndPass()
//	}
type Load struct {
	d       *Keydir
	dropped func(Item)
	// The present pass loads the shards from first up to, but not including, end.
	first     int
	end       atomic.Int32
	roomBytes int64
	shrinking sync.Mutex // held while end falls
}

// tableBytes is about what a key takes in a table.
const tableBytes = 21

// BytesFor returns about how much memory a number of keys take, whose total length is keyBytes.
func BytesFor(keys, keyBytes int) int64 {
	return int64(keys)*(tableBytes+headerBytes) + int64(keyBytes)
}

// NewLoad begins to fill an empty Keydir. It calls dropped for each item that a pass has stored and
// then given up, except for tombstones. dropped must not call the Keydir.
func (d *Keydir) NewLoad(dropped func(Item)) *Load { return &Load{d: d, dropped: dropped} }

// Done reports whether all shards are loaded.
func (l *Load) Done() bool { return l.first == shards }

// BeginPass begins a pass that may take about roomBytes. The other arguments are those of Expect.
func (l *Load) BeginPass(roomBytes int64, keys, keyBytes int) {
	l.end.Store(shards)
	l.roomBytes = roomBytes
	expected := BytesFor(keys, keyBytes) / shards * int64(shards-l.first)
	if expected > roomBytes { // many of the records may have the same key
		share := float64(roomBytes) / float64(expected) / 2
		keys, keyBytes = int(float64(keys)*share), int(float64(keyBytes)*share)
	}
	l.d.Expect(keys, keyBytes)
}

// NewBatch returns an empty batch, which ignores the keys of other passes.
func (l *Load) NewBatch() *Batch { return &Batch{d: l.d, load: l} }

// EndPass drops the tombstones. No batch may be in use.
func (l *Load) EndPass() {
	l.d.DropTombstones()
	l.first = int(l.end.Load())
}

// wants reports whether the present pass loads a shard. A nil Load wants all.
func (l *Load) wants(shard int) bool {
	return l == nil || (shard >= l.first && shard < int(l.end.Load()))
}

// keepInRoom gives up shards if the pass has outgrown its room, until a quarter of that is free. It
// keeps one shard in any case.
func (l *Load) keepInRoom() {
	if l == nil || l.d.Bytes() <= l.roomBytes {
		return
	}
	l.shrinking.Lock()
	defer l.shrinking.Unlock()
	end, keep, bytes := int(l.end.Load()), l.first+1, int64(0)
	for i := l.first; i < end; i++ {
		bytes += l.d.shards[i].bytes()
		if bytes <= l.roomBytes/4*3 {
			keep = i + 1
		}
	}
	if bytes <= l.roomBytes {
		return
	}
	l.end.Store(int32(keep)) // first, so that no batch fills a shard again
	for i := keep; i < end; i++ {
		l.giveUp(&l.d.shards[i])
	}
}

func (l *Load) giveUp(s *shard) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range s.slots {
		if s.slots[i].addr == 0 {
			continue
		}
		var it Item
		s.load(i, &it)
		if !it.Tombstone {
			l.dropped(it)
		}
	}
	s.reset(l.d)
}

// bytes returns about how much memory the shard has.
func (s *shard) bytes() int64 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.holding == nil {
		return 0
	}
	a := &s.holding.arena
	return int64(len(s.slots)*slotBytes + max(a.bytes, a.expect))
}
