package repair

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"path/filepath"
	"slices"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
	"github.com/raftcask/raftcask/bitcask/internal/keydir"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/sys/vfs"
)

// SalvageReport says what Salvage saved and what it could not save.
type SalvageReport struct {
	Keys  int   `json:"keys"`  // number of keys that were copied, without hidden ones
	Bytes int64 `json:"bytes"` // size of these keys and their values
	// Last and LastTerm are the index and term of the last known entry. Of several nodes, the one
	// with the highest LastTerm has the newest data. If these are equal, it is the one with the
	// highest Last.
	Last     uint64 `json:"last_entry"`
	LastTerm uint64 `json:"last_term"`
	// Damage lists every place that cannot be read.
	Damage []disk.Damage `json:"damage"`
	// Lost lists the keys whose newest value cannot be read. Only hints tell which keys these are:
	// if a damaged segment has no hint, its lost keys are missing here.
	Lost []LostKey `json:"lost"`
	// Warnings say what may be wrong in the copy.
	Warnings []string `json:"warnings,omitempty"`
}

// Whole reports whether the copy is certainly complete and correct.
func (r *SalvageReport) Whole() bool { return len(r.Damage)+len(r.Lost)+len(r.Warnings) == 0 }

// LostKey is a key whose newest value cannot be read.
type LostKey struct {
	Key    []byte `json:"key"`
	Index  uint64 `json:"index"` // index of the entry that wrote the lost value
	File   string `json:"file"`
	Offset int64  `json:"offset"`
	// Older is the index of an older value that was copied instead, 0 if there is none.
	Older uint64 `json:"older,omitempty"`
}

// NewSalvager returns a salvager for the store in dir. Call Load, then CopyTo, and always Close.
// Salvager.Report lists what cannot be saved.
func NewSalvager(ctx context.Context, fs vfs.FS, dir string, replicated bool) *Salvager {
	shortage := &shortageWatch{FS: fs}
	return &Salvager{
		ctx: ctx, fs: disk.ReadOnly(shortage), shortage: shortage, dir: dir, replicated: replicated, Report: SalvageReport{Damage: []disk.Damage{}, Lost: []LostKey{}},
		keys: keydir.New(0), segments: map[uint32]*disk.Segment{}, files: map[uint32]*disk.Segment{},
		entered: map[uint32]map[uint32]bool{}, lost: map[string]LostKey{},
	}
}

// Salvager first finds out what can be read, then copies it.
type Salvager struct {
	Collections bool // CopyTo has copied a part of a collection
	ctx         context.Context
	fs          vfs.FS // refuses changes
	shortage    *shortageWatch
	dir         string
	replicated  bool
	Report      SalvageReport

	keys     *keydir.Keydir
	segments map[uint32]*disk.Segment
	active   uint32
	synced   int64

	// files describes the segments as they would be without damage. A hint must match this
	// description, not the damaged file.
	files map[uint32]*disk.Segment

	// dropped is used only if there is no manifest. It maps the id of a log segment to the lowest
	// index in later log segments. The segment's own entries from that index on were replaced.
	dropped map[uint32]uint64
	limit   uint64 // the highest index that is known to be committed
	beyond  int    // number of entries above limit
	inDoubt bool   // one of these entries changes a key
	cleared uint64
	clears  []clearAt // entries that clear the store
	// entered has the offsets of the readable records in each damaged segment, by segment id.
	entered map[uint32]map[uint32]bool
	lost    map[string]LostKey
}

// clearAt is an entry that clears the store.
type clearAt struct {
	seg   *disk.Segment
	index uint64
}

// Close closes the files.
func (sv *Salvager) Close() {
	for _, seg := range sv.segments {
		seg.Close()
	}
	sv.keys.Close()
}

// Load finds out what can be read.
func (sv *Salvager) Load() error {
	if err := sv.open(); err != nil {
		return err
	}
	for _, seg := range sv.files {
		sv.surveyHint(seg)
	}
	segments := disk.ByID(sv.segments)
	for _, seg := range segments {
		if err := sv.survey(seg); err != nil {
			return err
		}
	}
	for _, c := range sv.clears {
		if sv.counts(c.seg, c.index) && !sv.isBeyond(c.seg, c.index) {
			sv.cleared = max(sv.cleared, c.index)
		}
	}
	for _, seg := range segments {
		err := sv.eachEntry(seg, func(p *disk.Entry) error {
			sv.enterEntry(seg, p)
			return nil
		})
		if err != nil {
			return err
		}
	}
	for id := range sv.entered {
		sv.enterHint(sv.files[id])
	}
	sv.reportLost()
	if sv.inDoubt {
		sv.Report.Warnings = append(sv.Report.Warnings,
			fmt.Sprintf("the entries after entry %d (%d in all) may not be committed: their values were copied, because they may have been acknowledged; their deletes were ignored", sv.limit, sv.beyond))
	}
	sv.keys.DropTombstones()
	return sv.shortage.err
}

// open opens the files that the manifest names. If there is no readable manifest, it opens every
// segment.
func (sv *Salvager) open() error {
	m, err := disk.ReadManifest(sv.fs, sv.dir)
	if errors.Is(err, disk.ErrCorrupt) || (err == nil && m == nil) {
		reason := "is missing"
		if err != nil {
			sv.Report.Damage = append(sv.Report.Damage, disk.DamageOf(filepath.Join(sv.dir, disk.ManifestName), err))
			reason = "is damaged"
		}
		return sv.openAll(reason)
	}
	if err != nil {
		return err
	}
	sv.active, sv.synced = m.Active, m.SyncedUpTo(m.Active)
	sv.limit, sv.cleared = m.AppliedIndex, m.Cleared
	sv.noteEnd(m.AppliedIndex, m.AppliedTerm)
	for _, sm := range m.Segments {
		sv.files[sm.ID] = asItShouldBe(sv.dir, sm.ID, sm.UID, sm.Kind, sm.Size)
		seg, damage := openToSalvage(sv.fs, sv.dir, sm)
		if damage != nil {
			sv.Report.Damage = append(sv.Report.Damage, *damage)
			sv.entered[sm.ID] = map[uint32]bool{}
		}
		if seg != nil {
			sv.segments[seg.ID] = seg
		}
	}
	return nil
}

// openAll opens every segment in the directory, because no manifest can be read.
func (sv *Salvager) openAll(reason string) error {
	names, err := sv.fs.List(sv.dir)
	if err != nil {
		return err
	}
	for _, name := range names {
		id, ok := disk.SegmentID(name)
		if !ok {
			continue
		}
		seg, damage := openUnnamed(sv.fs, sv.dir, id)
		if damage != nil {
			sv.Report.Damage = append(sv.Report.Damage, *damage)
			continue
		}
		sv.segments[seg.ID] = seg
		sv.files[seg.ID] = asItShouldBe(sv.dir, seg.ID, seg.UID, seg.Kind, seg.Size.Load())
		if seg.Kind == disk.LogSegment {
			sv.active = max(sv.active, seg.ID)
		}
	}
	if len(sv.segments)+len(sv.Report.Damage) == 0 {
		return disk.ErrNoStore
	}
	sv.findDropped()
	sv.Report.Warnings = append(sv.Report.Warnings,
		fmt.Sprintf("%s %s: every segment file was read, and some deleted keys may be back, because merges had removed their deletes", disk.ManifestName, reason))
	return nil
}

// findDropped finds the entries that were dropped from the end of the log. They are still in the
// files, because only the manifest says where a segment ends. The next log segment begins with the
// entries that replaced them.
func (sv *Salvager) findDropped() {
	sv.dropped = map[uint32]uint64{}
	var next uint64
	for _, seg := range slices.Backward(disk.ByID(sv.segments)) {
		if seg.Kind != disk.LogSegment {
			continue
		}
		if next != 0 {
			sv.dropped[seg.ID] = next
		}
		var b [disk.FrameHeaderBytes]byte
		if n, _ := seg.ReadAt(b[:], disk.SegmentHeaderBytes); n < len(b) {
			continue // it has no entries
		}
		if h, err := disk.ParseFrameHeader(b[:], seg.Seed, disk.SegmentHeaderBytes); err == nil && (next == 0 || h.Index < next) {
			next = h.Index
		}
	}
}

// counts returns false for an entry that was dropped from the log (findDropped).
func (sv *Salvager) counts(seg *disk.Segment, index uint64) bool {
	next, cut := sv.dropped[seg.ID]
	return seg.Kind == disk.MergedSegment || !cut || index < next
}

// isBeyond reports whether an entry may be uncommitted.
func (sv *Salvager) isBeyond(seg *disk.Segment, index uint64) bool {
	return seg.Kind == disk.LogSegment && index > sv.limit
}

func asItShouldBe(dir string, id uint32, content disk.UID, kind disk.SegmentKind, size int64) *disk.Segment {
	seg := &disk.Segment{ID: id, UID: content, Kind: kind, Name: disk.SegmentName(dir, id)}
	seg.Size.Store(size)
	return seg
}

func openUnnamed(fs vfs.FS, dir string, id uint32) (*disk.Segment, *disk.Damage) {
	name := disk.SegmentName(dir, id)
	fail := func(err error) (*disk.Segment, *disk.Damage) { d := disk.DamageOf(name, err); return nil, &d }
	file, err := vfs.Look(func() (vfs.File, error) { return fs.OpenRead(name) })
	if err != nil {
		return fail(err)
	}
	size, err := vfs.Look(file.Size)
	var header [disk.SegmentHeaderBytes]byte
	if err == nil {
		_, err = vfs.ReadAt(file, header[:], 0, vfs.ReadRetryTime)
	}
	seg := &disk.Segment{ID: id, Name: name, File: file}
	if err == nil {
		seg.Kind, seg.UID, seg.Seed, err = disk.DecodeSegmentHeader(header[:])
	}
	if err != nil {
		_ = file.Close() // the file was only read, so an error does no harm
		return fail(err)
	}
	seg.Size.Store(size)
	return seg, nil
}

// openToSalvage opens a segment in spite of a damaged header or a wrong length. It can return both
// a segment and damage.
func openToSalvage(fs vfs.FS, dir string, m disk.SegmentMeta) (*disk.Segment, *disk.Damage) {
	seg, err := disk.OpenSegment(fs, dir, m)
	if err == nil {
		return seg, nil
	}
	damage := disk.DamageOf(disk.SegmentName(dir, m.ID), err)
	file, err := fs.OpenRead(disk.SegmentName(dir, m.ID))
	if err != nil {
		return nil, &damage
	}
	seg = &disk.Segment{ID: m.ID, Kind: m.Kind, UID: m.UID, Name: disk.SegmentName(dir, m.ID), File: file}
	size, err := file.Size()
	seed, ok := seedInSpite(file, m, size)
	if err != nil || !ok {
		_ = file.Close() // the file was only read, so an error does no harm
		return nil, &damage
	}
	seg.Seed = seed
	seg.Size.Store(min(m.Size, size))
	return seg, &damage
}

// seedInSpite recovers the seed of a segment with a damaged header. The seed is the CRC at the end
// of the header. There are three candidates: the stored CRC, the one computed from the damaged
// header, and the one computed from a header that is rebuilt with the manifest. The correct one
// matches the first frame.
func seedInSpite(file vfs.File, m disk.SegmentMeta, size int64) (uint32, bool) {
	var b [disk.SegmentHeaderBytes + disk.FrameHeaderBytes]byte
	if n, _ := vfs.ReadAt(file, b[:], 0, 0); n < len(b) {
		return 0, false // there are no frames, so there is nothing to save
	}
	rebuilt := slices.Clone(b[:disk.SegmentHeaderBytes])
	copy(rebuilt, disk.SegmentMagic)
	clear(rebuilt[8:16])
	binary.LittleEndian.PutUint16(rebuilt[8:], disk.SegmentFormat)
	rebuilt[10] = byte(m.Kind)
	copy(rebuilt[16:], m.UID[:])
	for _, seed := range []uint32{
		binary.LittleEndian.Uint32(b[60:]), crc32.Checksum(b[:60], disk.Castagnoli), crc32.Checksum(rebuilt[:60], disk.Castagnoli),
	} {
		if h, err := disk.ParseFrameHeader(b[disk.SegmentHeaderBytes:], seed, disk.SegmentHeaderBytes); err == nil && h.Size() <= size {
			return seed, true
		}
	}
	return 0, false
}

func (sv *Salvager) walk(seg *disk.Segment, frame func(*disk.Frame, *disk.Entry) error, damage func(disk.Damage, *disk.Entry) error) error {
	w := &disk.Walker{
		Seg: seg, Limit: seg.Size.Load(), Tail: seg.ID == sv.active, Synced: sv.synced,
		Spend: func(int64) error { return sv.ctx.Err() }, Frame: frame, Damage: damage,
	}
	_, err := w.Walk()
	return err
}

// eachEntry calls fn for each entry. A damaged entry has only the records that can be read.
func (sv *Salvager) eachEntry(seg *disk.Segment, fn func(*disk.Entry) error) error {
	return sv.walk(seg, func(_ *disk.Frame, p *disk.Entry) error { return fn(p) }, func(_ disk.Damage, p *disk.Entry) error {
		if p == nil {
			return nil
		}
		return fn(p)
	})
}

// surveyHint learns from a hint how far the log is committed, and what was cleared.
func (sv *Salvager) surveyHint(seg *disk.Segment) {
	h, err := disk.OpenHintOfRemains(sv.fs, sv.dir, seg, sv.segments[seg.ID])
	if err != nil {
		return
	}
	defer h.Close()
	sv.cleared = max(sv.cleared, h.Cleared)
	if h.Places > 0 {
		sv.limit = max(sv.limit, h.FirstPlace+h.Places-1) // a hint proves that its segment is committed
	}
}

// survey learns from a segment how far the log is committed, and which entries clear the store. It
// also finds the segment's damage.
func (sv *Salvager) survey(seg *disk.Segment) error {
	note := func(p *disk.Entry) {
		if seg.Kind == disk.LogSegment && p.Clears() {
			sv.clears = append(sv.clears, clearAt{seg, p.Index})
		}
	}
	return sv.walk(seg, func(f *disk.Frame, p *disk.Entry) error {
		if seg.Kind == disk.LogSegment {
			sv.limit = max(sv.limit, f.Committed(sv.replicated))
		}
		note(p)
		return nil
	}, func(d disk.Damage, p *disk.Entry) error {
		sv.Report.Damage = append(sv.Report.Damage, d)
		if sv.entered[seg.ID] == nil {
			sv.entered[seg.ID] = map[uint32]bool{}
		}
		if p != nil {
			note(p)
			if p.Term == 0 && seg.Kind == disk.LogSegment && !sv.replicated {
				sv.limit = max(sv.limit, p.Index)
			}
		}
		return nil
	})
}

// enterEntry adds the records of an entry to the keydir.
func (sv *Salvager) enterEntry(seg *disk.Segment, p *disk.Entry) {
	if !sv.counts(seg, p.Index) {
		return
	}
	if seg.Kind == disk.LogSegment {
		sv.noteEnd(p.Index, p.Term)
	}
	beyond := sv.isBeyond(seg, p.Index)
	if beyond {
		sv.beyond++
		sv.inDoubt = sv.inDoubt || len(p.Records) > 0
	}
	keepsDeletes := !beyond || slices.ContainsFunc(p.Records, changesCollection)
	for i := range p.Records {
		r := &p.Records[i]
		if r.Flags&disk.FlagClear != 0 || (!keepsDeletes && r.Flags&disk.FlagDelete != 0) {
			continue
		}
		if entered := sv.entered[seg.ID]; entered != nil {
			entered[r.Offset] = true
		}
		sv.enter(r.Key, keydir.Item{
			Position: keydir.Position{Segment: seg.ID, Offset: r.Offset, Size: r.Size},
			Version:  r.Version, ExpireAt: r.ExpireAt, Tombstone: r.Flags&disk.FlagDelete != 0,
		})
	}
}

// changesCollection reports whether a record shows that its entry must count as a whole. Without
// its deletes, a deleted or renamed head would share its nodes with the trash or with another head.
func changesCollection(r disk.Change) bool {
	return r.Flags.Kind() != keyspace.String || keyspace.IsNode(r.Key)
}

func (sv *Salvager) noteEnd(index, term uint64) {
	r := &sv.Report
	if term > r.LastTerm || (term == r.LastTerm && index > r.Last) {
		r.Last, r.LastTerm = index, term
	}
}

func (sv *Salvager) enter(key []byte, it keydir.Item) {
	if it.Version >= sv.cleared {
		sv.keys.PutIfNewer(key, it)
	}
}

// enterHint finds in the hint of a damaged segment the records that cannot be read any more. It
// adds the deletes among them to the keydir, and notes the others as lost.
func (sv *Salvager) enterHint(seg *disk.Segment) {
	h, err := disk.OpenHintOfRemains(sv.fs, sv.dir, seg, sv.segments[seg.ID])
	if err != nil {
		sv.Report.Warnings = append(sv.Report.Warnings, fmt.Sprintf("%s has no usable hint, so nobody can tell which keys were set or deleted in its damaged places", seg.Name))
		return
	}
	defer h.Close()
	entered := sv.entered[seg.ID]
	err = h.Each(func(k disk.Change) {
		if entered[k.Offset] || k.Version < sv.cleared {
			return
		}
		it := keydir.Item{Position: keydir.Position{Segment: seg.ID, Offset: k.Offset, Size: k.Size}, Version: k.Version, Tombstone: true}
		if k.Flags&disk.FlagDelete != 0 {
			sv.enterLostDelete(k.Key, it)
			return
		}
		have, ok := sv.lost[string(k.Key)]
		if !ok || k.Version >= have.Index {
			sv.lost[string(k.Key)] = LostKey{Key: slices.Clone(k.Key), Index: k.Version, File: seg.Name, Offset: int64(k.Offset)}
		}
	}, nil)
	if err != nil {
		sv.Report.Warnings = append(sv.Report.Warnings, fmt.Sprintf("%v: not all keys in the damaged places of %s are known", err, seg.Name))
	}
}

// enterLostDelete adds a delete to the keydir, unless a later record of the same batch set the key
// again.
func (sv *Salvager) enterLostDelete(key []byte, it keydir.Item) {
	if have, ok := sv.keys.Get(key); ok && after(have.Version, have.Position, it.Version, it.Position) {
		return
	}
	sv.keys.PutIfNewer(key, it)
}

// after reports whether the first record was written later than the other one. Records of one batch
// have the same version. For them, the offset decides.
func after(version uint64, at keydir.Position, otherVersion uint64, other keydir.Position) bool {
	return version > otherVersion || (version == otherVersion && at.Segment == other.Segment && at.Offset > other.Offset)
}

// reportLost adds the lost values to the report, except those that a newer record replaced.
func (sv *Salvager) reportLost() {
	for key, l := range sv.lost {
		have, ok := sv.keys.Get([]byte(key))
		if ok && have.Version >= l.Index && (have.Version > l.Index || disk.SegmentName(sv.dir, have.Segment) != l.File || int64(have.Offset) > l.Offset) {
			continue
		}
		if ok && !have.Tombstone {
			l.Older = have.Version
		}
		sv.Report.Lost = append(sv.Report.Lost, l)
	}
	slices.SortFunc(sv.Report.Lost, func(a, b LostKey) int {
		return cmp.Or(cmp.Compare(a.File, b.File), cmp.Compare(a.Offset, b.Offset))
	})
}

// CopyTo calls put for every key in the keydir, with its value, in the order of the records on
// disk.
func (sv *Salvager) CopyTo(put func(key, value []byte, expireAt int64, kind keyspace.Kind) error) error {
	var buf []byte
	missing := sv.keys.Len()
	sv.keys.LoadFlushes()
	rule := keyspace.RuleOf(func(key []byte) bool { _, found := sv.keys.Get(key); return found })
	for _, seg := range disk.ByID(sv.segments) {
		err := sv.eachEntry(seg, func(p *disk.Entry) error {
			for i := range p.Records {
				r := &p.Records[i]
				if !sv.keys.Holds(r.Key, seg.ID, r.Offset) {
					continue
				}
				// The copy has new versions, so a marker would flush other keys there. The stale
				// keys become expired ones instead.
				if _, marker := keyspace.ScopeOfMarker(r.Key); marker && rule.Whole {
					missing--
					continue
				}
				expireAt, stale := r.ExpireAt, sv.keys.Flushes().Stale(r.Key, r.Version)
				if stale {
					expireAt = 1
				}
				value, err := seg.Value(r.Offset, r.Size, r.ExpireAt, r.Key, buf[:0])
				if err != nil {
					continue // the key is reported as missing below
				}
				buf = value
				if err := put(r.Key, value, expireAt, r.Flags.Kind()); err != nil {
					return err
				}
				sv.Collections = sv.Collections || r.Flags.Kind() != keyspace.String
				missing--
				if rule.Counts(r.Key) && !stale {
					sv.Report.Keys++
				}
				sv.Report.Bytes += int64(len(r.Key) + len(value))
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	if missing > 0 {
		sv.Report.Warnings = append(sv.Report.Warnings, fmt.Sprintf("%d keys are missing, though they could be read a moment ago: the disk is failing", missing))
	}
	return nil
}
