package repair

import (
	"context"
	"errors"
	"fmt"
	iofs "io/fs"
	"slices"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
	"github.com/raftcask/raftcask/internal/sys/vfs"
)

// VerifyReport is the result of Verify.
type VerifyReport struct {
	Segments       int           `json:"segments"` // live segments, and those of saved checkpoints
	Frames         uint64        `json:"frames"`
	Records        uint64        `json:"records"`
	Bytes          int64         `json:"bytes"` // size of the segments
	Hints          int           `json:"hints"`
	MissingHints   int           `json:"missing_hints"` // live sealed segments without a hint; an open store makes missing hints later
	HasCollections bool          `json:"-"`             // some record, live or not, is a part of a collection
	Damage         []disk.Damage `json:"damage"`
}

// Verify checks everything that the manifest in dir names. It leaves out the segments for which
// known returns true. known may be nil.
func Verify(ctx context.Context, fs vfs.FS, dir string, known func(*disk.Segment) bool) (VerifyReport, error) {
	var report VerifyReport
	fs = disk.ReadOnly(fs)
	set, err := disk.OpenFiles(fs, dir, disk.AllFiles)
	if errors.Is(err, disk.ErrCorrupt) {
		report.Damage = []disk.Damage{disk.DamageOf(dir, err)} // without the manifest, nothing else can be checked
		return report, nil
	}
	if err != nil {
		return report, err
	}
	defer func() { set.Close() }()
	report.Damage = append([]disk.Damage{}, set.Damage...) // in JSON this must not be null
	for _, seg := range set.Segments {
		if known != nil && known(seg) {
			continue
		}
		v := &verifier{ctx: ctx, fs: fs, dir: dir, set: set, report: &report}
		if err := v.verify(seg); err != nil {
			return report, err
		}
	}
	return report, nil
}

// verifier checks one segment and its hint.
type verifier struct {
	ctx    context.Context
	fs     vfs.FS
	dir    string
	set    *disk.FileSet
	report *VerifyReport

	frames, records uint64
	sum             disk.SegmentSum
	damage          []disk.Damage
}

func (v *verifier) verify(seg *disk.Segment) error {
	end, err := v.walk(seg)
	if err != nil {
		return err
	}
	active := seg.ID == v.set.Manifest.Active
	// Another process may have truncated its log while we were reading. So read again until two
	// reads in a row find the same damage.
	var before []disk.Damage
	for try := 0; active && try < disk.MaxRereads && !slices.Equal(v.damage, before); try++ {
		before = v.damage
		m, err := disk.ReadManifest(v.fs, v.dir)
		if err != nil {
			return fmt.Errorf("read the manifest again: %w", err)
		}
		if m != nil && m.Active == seg.ID {
			v.set.Manifest = m
		}
		if end, err = v.walk(seg); err != nil {
			return err
		}
	}
	r := v.report
	r.Segments++
	r.Frames, r.Records, r.Bytes = r.Frames+v.frames, r.Records+v.records, r.Bytes+end
	r.Damage = append(r.Damage, v.damage...)
	if active {
		return nil
	}
	var want *disk.HintSum
	if len(v.damage) == 0 {
		want = &v.sum.HintSum
	}
	live := slices.ContainsFunc(v.set.Manifest.Segments, func(sm disk.SegmentMeta) bool { return sm.ID == seg.ID })
	err = disk.CheckHint(v.fs, v.dir, seg, want, !live)
	switch {
	case err == nil:
		r.Hints++
	case vfs.IsOutOfDescriptors(err):
		return err
	case !errors.Is(err, iofs.ErrNotExist):
		r.Damage = append(r.Damage, disk.DamageOf(disk.HintName(v.dir, seg.ID), err))
	case live:
		r.MissingHints++
	}
	return nil
}

func (v *verifier) walk(seg *disk.Segment) (end int64, err error) {
	v.frames, v.records, v.sum, v.damage = 0, 0, disk.SegmentSum{}, nil
	m := v.set.Manifest
	w := &disk.Walker{
		Seg: seg, Limit: seg.Size.Load(), Tail: seg.ID == m.Active, Synced: m.SyncedUpTo(seg.ID),
		Spend: func(int64) error { return v.ctx.Err() },
		Frame: func(_ *disk.Frame, p *disk.Entry) error {
			v.frames++
			v.records += uint64(len(p.Records))
			v.sum.Add(p)
			for i := range p.Records {
				if p.Records[i].Flags&disk.FlagsOfKind != 0 {
					v.report.HasCollections = true
				}
			}
			return nil
		},
		Damage: func(d disk.Damage, _ *disk.Entry) error { v.damage = append(v.damage, d); return nil },
	}
	return w.Walk()
}
