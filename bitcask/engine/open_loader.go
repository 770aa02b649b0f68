package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
	"github.com/raftcask/raftcask/bitcask/internal/keydir"
)

// loader fills a keydir from segments, for Open, OpenReadOnly and Adopt. If a segment has a hint,
// the loader reads only the hint, otherwise the whole segment. Only renewHints changes files.
type loader struct {
	store    *Store
	keys     *keydir.Keydir
	segments map[uint32]*segment
	hints    map[uint32]*disk.HintReader // by segment id
	bare     []*segment                  // segments without a hint; the active one is last
	foreign  []string                    // hints that were made from other files
	active   uint32                      // id of the active segment; 0 for Adopt

	last, lastTerm uint64   // index and term of the last entry in the log
	clears         []uint64 // indexes of the entries that clear the store, from the segments in bare
	mostBytes      int64    // the memory of the keydir if no two records had the same key
	// sample has the keys of the segments in bare. With it, the keydir gets its size at once.
	// Growing step by step would take a quarter of the time of a start.
	sample keydir.Sample

	mu    sync.Mutex  // guards the fields below while loadKeys runs; point.index and point.cleared do not change then
	point commitPoint // the highest entry that is known to be committed
	// Only for a replicated store: where the entries are, by segment id, and the entries that wait
	// for Commit.
	places  map[uint32][]disk.Place
	pending []*pendingEntry
}

// loadStore fills the keydir and the log index of a store whose segments are open.
func (s *Store) loadStore(ctx context.Context) error {
	m := &s.files.manifest
	l := &loader{
		store: s, keys: s.visible.keys, segments: s.visible.segments, hints: map[uint32]*disk.HintReader{}, active: m.Active,
		point: commitPoint{index: m.AppliedIndex, term: m.AppliedTerm, cleared: m.Cleared, time: m.Time},
	}
	if s.opts.Replicated {
		l.places = map[uint32][]disk.Place{}
	}
	defer l.close()
	if err := l.openHints(ctx); err != nil {
		return err
	}
	for _, seg := range l.bare {
		if err := errors.Join(l.survey(seg), context.Cause(ctx)); err != nil {
			return err
		}
	}
	for _, index := range l.clears {
		if index <= l.point.index {
			l.point.cleared = max(l.point.cleared, index)
		}
	}
	if err := l.loadKeys(ctx); err != nil {
		return err
	}
	slices.SortFunc(l.pending, func(a, b *pendingEntry) int { return cmp.Compare(a.Index, b.Index) })
	s.committer.pending = l.pending
	s.committer.point.Store(l.point)
	if err := l.fillLog(); err != nil {
		return err
	}
	l.renewHints()
	return nil
}

func (l *loader) close() {
	for _, h := range l.hints {
		h.Close()
	}
}

// openHints opens the hint of each sealed segment. A hint proves that all entries of its log
// segment are committed.
func (l *loader) openHints(ctx context.Context) error {
	for _, seg := range disk.ByID(l.segments) {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if seg.ID == l.active {
			continue
		}
		h, err := disk.OpenHint(l.store.fs, l.store.path, seg.Segment)
		if err != nil {
			if errors.Is(err, disk.ErrForeignHint) {
				l.foreign = append(l.foreign, disk.HintName(l.store.path, seg.ID))
			} else if !errors.Is(err, fs.ErrNotExist) {
				l.warnOfDamagedHint(err)
			}
			l.bare = append(l.bare, seg)
			continue
		}
		l.hints[seg.ID] = h
		seg.hinted.Store(true)
		l.point.cleared, l.point.time = max(l.point.cleared, h.Cleared), max(l.point.time, h.Time)
		if seg.Kind == disk.LogSegment {
			l.found(seg.last, h.LastTerm)
			if seg.last >= l.point.index {
				l.point.index, l.point.term, l.point.segment, l.point.end = seg.last, h.LastTerm, seg.ID, seg.Size.Load()
			}
		}
	}
	l.bare = append(l.bare, l.segments[l.active])
	if len(l.foreign) > 0 {
		l.store.logger.Warn("hints belong to other files, perhaps of a copy of this store: reading their segments instead; a hint is only a list of the segment's keys", "files", l.foreign)
	}
	return nil
}

func (l *loader) warnOfDamagedHint(err error) {
	l.store.logger.Warn("a hint is damaged: reading its segment instead; a hint is only a list of the segment's keys", "error", err)
}

// renewHints removes the foreign hints, which are made again like missing ones, and adds the mark
// to those of older releases. If that fails, the next start checks them again.
func (l *loader) renewHints() {
	s := l.store
	if s.readOnly {
		return
	}
	for _, name := range l.foreign {
		_ = s.fs.Remove(name)
	}
	for _, h := range l.hints {
		_ = h.SaveMark(s.fs)
	}
}

func (l *loader) found(index, term uint64) {
	if index >= l.last {
		l.last, l.lastTerm = index, term
	}
}

// survey finds out where a log segment ends, how far it is committed, and which of its entries
// clear the store. Only the active segment may end in a torn write.
func (l *loader) survey(seg *segment) error {
	if seg.Kind == disk.MergedSegment {
		l.mostBytes += 2 * seg.Size.Load() // at worst, its records are tiny
		return nil
	}
	s := l.store
	crc, synced := seg.Seed, s.files.manifest.SyncedUpTo(seg.ID)
	seg.first, seg.last = 0, 0
	w := &disk.Walker{Seg: seg.Segment, Limit: seg.Size.Load(), Tail: seg.ID == l.active, Synced: synced}
	w.Frame = func(f *disk.Frame, p *disk.Entry) error {
		if seg.first == 0 {
			seg.first = f.Index
		}
		seg.last, crc, synced = f.Index, f.CRC, max(synced, int64(f.Synced))
		l.found(f.Index, f.Term)
		committed := f.Committed(s.opts.Replicated)
		if !s.opts.Replicated && !s.readOnly {
			committed = f.Index // the store will append after this entry, so the entry counts as committed
		}
		l.point.index = max(l.point.index, committed)
		for i := range p.Records {
			key := p.Records[i].Key
			l.mostBytes += keydir.BytesFor(1, len(key))
			l.sample.Add(l.keys.Hash(key), key)
		}
		if p.Clears() {
			l.clears = append(l.clears, p.Index)
		}
		return nil
	}
	end, err := w.Walk()
	if err != nil || seg.ID != l.active {
		return err
	}
	seg.Size.Store(end)
	seg.synced.Store(min(synced, end))
	s.appender.resume(seg, crc, w.Limit)
	return nil
}

// loadKeys fills the keydir. That takes one pass over the segments, or several if memory is short.
func (l *loader) loadKeys(ctx context.Context) error {
	var jobs []func(*keyBatch) error
	for _, seg := range l.bare { // first, because they take longest
		jobs = append(jobs, func(b *keyBatch) error { return l.readSegment(b, seg) })
	}
	var keys, keyBytes int
	byKeys := func(a, b uint32) int { return cmp.Compare(l.hints[b].Keys, l.hints[a].Keys) }
	for _, id := range slices.SortedFunc(maps.Keys(l.hints), byKeys) { // largest first, so that the workers finish at about the same time
		h := l.hints[id]
		keys += int(h.Keys)
		keyBytes += h.KeyBytes()
		jobs = append(jobs, func(b *keyBatch) error { return l.readHint(b, l.segments[id], h) })
	}
	l.mostBytes += keydir.BytesFor(keys, keyBytes)
	defer l.keys.LoadFlushes()
	if keys > 1e6 {
		l.store.logger.Info("loading keys", "dir", l.store.path, "records_in_hints", keys, "segments", len(jobs))
	}
	// The sample's keys may be in hints too. EndPass frees such an excess only if it is large.
	if bareKeys, bareBytes := l.sample.Estimate(); bareKeys > keys/2 {
		keys, keyBytes = keys+bareKeys, keyBytes+bareBytes
	}
	load := l.keys.NewLoad(func(it keydir.Item) { l.segments[it.Segment].addLive(-int64(it.Size)) })
	for pass := 1; !load.Done(); pass++ {
		room := l.room()
		if pass > 1 {
			l.store.logger.Info("memory is short: reading the keys again, for a further part of the index", "dir", l.store.path, "pass", pass, "room_bytes", room)
		}
		l.pending = nil
		load.BeginPass(room, keys, keyBytes)
		err := l.run(ctx, load, jobs, int(min(int64(l.store.opts.OpenWorkers), 1+room/workerRoomBytes)))
		load.EndPass()
		if err != nil {
			return err
		}
	}
	return nil
}

// run reads several segments at a time, on a number of goroutines. The order does not matter,
// because the highest version of a key wins.
func (l *loader) run(ctx context.Context, load *keydir.Load, jobs []func(*keyBatch) error, goroutines int) error {
	var next atomic.Int64
	var workers sync.WaitGroup
	var failed atomic.Pointer[error]
	for range min(goroutines, len(jobs)) {
		workers.Go(func() {
			b := &keyBatch{loader: l, batch: load.NewBatch()}
			for i := next.Add(1); i <= int64(len(jobs)) && failed.Load() == nil; i = next.Add(1) {
				if err := cmp.Or(jobs[i-1](b), context.Cause(ctx)); err != nil {
					failed.CompareAndSwap(nil, &err)
				}
				b.put()
			}
		})
	}
	workers.Wait()
	if err := failed.Load(); err != nil {
		return *err
	}
	return nil
}

// readHint loads a hint. If the hint turns out to be damaged, readHint reads the segment instead.
// Loading the same key twice is harmless.
func (l *loader) readHint(b *keyBatch, seg *segment, h *disk.HintReader) error {
	if !seg.hinted.Load() { // an earlier pass has found the damage
		return l.readSegment(b, seg)
	}
	b.begin(seg)
	var places []disk.Place
	needed := l.neededAsLog(seg)
	err := h.Each(func(k disk.Change) { b.add(&k) }, func(at disk.Place) {
		if needed {
			places = append(places, at)
		}
	})
	if err != nil {
		l.warnOfDamagedHint(err)
		seg.hinted.Store(false) // so the hint is made again in the background
		return l.readSegment(b, seg)
	}
	if l.active != 0 { // Adopt has only hints that Receive has proved
		seg.unproven.Store(new(h.Sum))
	}
	l.keepPlaces(seg, places)
	return nil
}

// readSegment loads the committed records of a segment. The entries after them wait for Commit.
func (l *loader) readSegment(b *keyBatch, seg *segment) error {
	b.begin(seg)
	var places []disk.Place
	var last commitPoint
	needed := l.neededAsLog(seg)
	err := seg.Scan(func(f *disk.Frame, p *disk.Entry) error {
		if needed {
			places = append(places, disk.Place{Offset: uint32(f.Offset / disk.FrameAlign), Prev: p.Prev})
		}
		if seg.Kind == disk.LogSegment && f.Index > l.point.index {
			return l.wait(seg, f, len(p.Records) > 0)
		}
		last = commitPoint{index: f.Index, term: f.Term, time: max(last.time, p.Time), segment: seg.ID, end: f.End()}
		for i := range p.Records {
			b.add(&p.Records[i])
		}
		return nil
	})
	l.keepPlaces(seg, places)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.point.time = max(l.point.time, last.time)
	switch {
	case seg.Kind == disk.MergedSegment || last.index == 0:
	case last.index == l.point.index:
		l.point.term, l.point.segment, l.point.end = last.term, last.segment, last.end
	case seg.ID == l.active: // a power loss removed applied entries that were not synced: the log does not reach point.index
		l.point.segment, l.point.end = last.segment, last.end
	}
	return err
}

// wait keeps an entry for Commit. Only a replicated store has such entries. Otherwise
// wait only notes whether the entry changes keys.
func (l *loader) wait(seg *segment, f *disk.Frame, changes bool) error {
	if l.places == nil {
		l.mu.Lock()
		defer l.mu.Unlock()
		if c := &l.store.committer; changes {
			c.unloaded = max(c.unloaded, f.Index)
		}
		return nil
	}
	p := &pendingEntry{segment: seg}
	if err := p.ParseFrame(seg.Kind, f); err != nil {
		return err
	}
	for i := range p.Records { // the reader reuses its buffer, and Commit needs no values
		p.Records[i].Key = slices.Clone(p.Records[i].Key)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.pending = append(l.pending, p)
	return nil
}

// neededAsLog reports whether fillLog needs the places of a segment. The loader does not keep the
// places of other segments, which could take some hundred megabytes.
func (l *loader) neededAsLog(seg *segment) bool {
	return l.places != nil && seg.Kind == disk.LogSegment && seg.last > l.store.log.forgotten.Load()
}

func (l *loader) keepPlaces(seg *segment, places []disk.Place) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.places != nil {
		l.places[seg.ID] = places
	}
}

// fillLog indexes the entries that are still needed as log. In a replicated store it refuses a log
// that has a gap, or that ends before the last committed entry. A cluster syncs entries before it
// commits them, so such a log is damaged.
func (l *loader) fillLog() error {
	s, lg := l.store, &l.store.log
	forgotten := lg.forgotten.Load()
	lg.last = forgotten
	for _, seg := range disk.ByID(l.segments) {
		if seg.Kind != disk.LogSegment || seg.first == 0 || seg.last <= forgotten {
			continue
		}
		first := max(seg.first, forgotten+1)
		if s.opts.Replicated {
			places, needed := l.places[seg.ID], int(seg.last-first+1) // count the places from the end, because the segment may begin with entries that are no longer needed
			if (lg.first != 0 && first != lg.last+1) || len(places) < needed {
				return &CorruptError{File: seg.Name, Reason: fmt.Sprintf("entries are missing: the log before this segment ends at entry %d, and the segment has %d entries, up to entry %d", lg.last, len(places), seg.last)}
			}
			lg.places = append(lg.places, segmentPlaces{segment: seg, first: first, places: places[len(places)-needed:]})
		}
		if lg.first == 0 {
			lg.first = first
		}
		lg.last = seg.last
	}
	switch {
	case lg.first == 0:
	case s.opts.Replicated && lg.first > l.point.index+1:
		return &CorruptError{File: s.path, Reason: fmt.Sprintf("entries are missing: the log begins at entry %d, but the data before it ends at entry %d", lg.first, l.point.index)}
	case l.lastTerm != 0 && lg.last < l.point.index:
		return &CorruptError{File: s.path, Reason: fmt.Sprintf("the log ends at entry %d, but %d was committed", lg.last, l.point.index)}
	}
	return nil
}

// keyBatch collects keys of one segment before they enter the keydir.
type keyBatch struct {
	loader *loader
	batch  *keydir.Batch
	seg    *segment
	// The segment gets these counts with the batch. Atomic additions for each record would take a
	// sixth of the time of a start.
	records, tombstoneBytes int64
}

// begin prepares for add, which counts all records of a segment each time that they are read.
func (b *keyBatch) begin(seg *segment) {
	b.put()
	b.seg = seg
	seg.records.Store(0)
	seg.tombstoneBytes.Store(0)
}

// add puts a record of the segment into the batch.
func (b *keyBatch) add(r *disk.Change) {
	if r.Version < b.loader.point.cleared || r.Flags&disk.FlagClear != 0 {
		return
	}
	deleted := r.Flags&disk.FlagDelete != 0
	if deleted {
		b.tombstoneBytes += int64(r.Size)
	} else {
		b.records++
	}
	it := keydir.Item{
		Position: keydir.Position{Segment: b.seg.ID, Offset: r.Offset, Size: r.Size},
		Version:  r.Version, ExpireAt: r.ExpireAt, Kind: r.Flags.Kind(), Tombstone: deleted,
	}
	if !b.batch.Add(r.Key, it) {
		b.put()
	}
}

// put moves the batch into the keydir and updates the counters of the segments.
func (b *keyBatch) put() {
	if b.seg == nil {
		return
	}
	var liveRecords, liveBytes int64
	b.batch.PutIfNewer(func(it, old keydir.Item, existed, stored bool) {
		if !stored || (existed && old.Position == it.Position) {
			return
		}
		if existed && !old.Tombstone {
			b.loader.segments[old.Segment].addLive(-int64(old.Size))
		}
		if !it.Tombstone {
			liveRecords, liveBytes = liveRecords+1, liveBytes+int64(it.Size)
		}
	})
	b.seg.liveRecords.Add(liveRecords)
	b.seg.liveBytes.Add(liveBytes)
	b.seg.records.Add(b.records)
	b.seg.tombstoneBytes.Add(b.tombstoneBytes)
	b.records, b.tombstoneBytes = 0, 0
}
