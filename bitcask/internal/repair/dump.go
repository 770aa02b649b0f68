package repair

import (
	"context"
	"fmt"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/sys/vfs"
)

// DumpRecord is one change in a segment, or a damaged place.
type DumpRecord struct {
	File   string `json:"file"`
	Offset int64  `json:"offset"` // start of the record, the frame or the damaged place
	// Op is put, delete, clear, entry (opaque to the engine), void (a batch that changes no keys:
	// it is empty, or was evaluated in another term) or damage.
	Op       string    `json:"op"`
	Index    uint64    `json:"index"` // index of the log entry that wrote the record
	Term     uint64    `json:"term,omitempty"`
	Kind     disk.Kind `json:"kind,omitempty"` // if Op is entry
	Type     string    `json:"type,omitempty"` // of a put that is no string: list, hash, set, zset, stream, node or trash
	Key      []byte    `json:"key,omitempty"`
	Value    []byte    `json:"value,omitempty"`
	ExpireAt int64     `json:"expire_at,omitempty"` // ms since 1970
	Bytes    int64     `json:"bytes"`               // size of the record, the frame or the damaged place
	Reason   string    `json:"reason,omitempty"`    // what is wrong, if Op is damage
}

// Dump passes every record to fn, in the order of the files.
func Dump(ctx context.Context, fs vfs.FS, dir string, fn func(*DumpRecord) error) error {
	set, err := disk.OpenFiles(disk.ReadOnly(fs), dir, disk.AllFiles)
	if err != nil {
		return fmt.Errorf("bitcask: dump %s: %w", dir, err)
	}
	defer set.Close()
	for _, d := range set.Damage {
		if err := fn(dumpDamage(d)); err != nil {
			return err
		}
	}
	for _, seg := range set.Segments {
		if err := dumpSegment(ctx, seg, set.Manifest, fn); err != nil {
			return err
		}
	}
	return nil
}

func dumpSegment(ctx context.Context, seg *disk.Segment, m *disk.Manifest, fn func(*DumpRecord) error) error {
	w := &disk.Walker{
		Seg: seg, Limit: seg.Size.Load(), Tail: seg.ID == m.Active, Synced: m.SyncedUpTo(seg.ID),
		Spend:  func(int64) error { return ctx.Err() },
		Frame:  func(f *disk.Frame, p *disk.Entry) error { return dumpFrame(seg, f, p, fn) },
		Damage: func(d disk.Damage, _ *disk.Entry) error { return fn(dumpDamage(d)) },
	}
	_, err := w.Walk()
	return err
}

func dumpDamage(d disk.Damage) *DumpRecord {
	return &DumpRecord{File: d.File, Offset: d.Offset, Op: "damage", Bytes: d.Bytes, Reason: d.Reason}
}

func dumpFrame(seg *disk.Segment, f *disk.Frame, p *disk.Entry, fn func(*DumpRecord) error) error {
	switch {
	case f.Kind != disk.KindData && f.Kind != disk.KindMerged:
		return fn(&DumpRecord{File: seg.Name, Offset: f.Offset, Op: "entry", Index: f.Index, Term: f.Term, Kind: f.Kind, Bytes: f.Size()})
	case len(p.Records) == 0:
		return fn(&DumpRecord{File: seg.Name, Offset: f.Offset, Op: "void", Index: f.Index, Term: f.Term, Bytes: f.Size()})
	}
	for i := range p.Records {
		r := &p.Records[i]
		d := &DumpRecord{File: seg.Name, Offset: int64(r.Offset), Index: r.Version, Term: f.Term, Key: r.Key, ExpireAt: r.ExpireAt, Bytes: int64(r.Size)}
		switch {
		case r.Flags&disk.FlagClear != 0:
			d.Op = "clear"
		case r.Flags&disk.FlagDelete != 0:
			d.Op = "delete"
		default:
			d.Op = "put"
			d.Value = f.Value(r)
			if kind := r.Flags.Kind(); kind != keyspace.String {
				d.Type = kind.String()
			}
		}
		if err := fn(d); err != nil {
			return err
		}
	}
	return nil
}
