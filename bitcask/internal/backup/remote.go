package backup

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"path/filepath"
	"time"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
	"github.com/raftcask/raftcask/internal/sys/vfs"
)

// Origin says where a backup of a replicated store came from. The backup records it.
type Origin struct {
	// Cluster is the same for all stores that have the same log. Their backups may share a
	// directory.
	Cluster string `json:"cluster_id"`
	Addr    string `json:"addr"` // at which the store was reached
	// The log has skipped the indexes between these two. A backup that ends there has entries that
	// the store has lost.
	SkippedFrom uint64 `json:"skipped_from,omitempty"`
	SkippedTo   uint64 `json:"skipped_to,omitempty"`
}

// info is the Info of a backup's checkpoint. Unlike the rest of a manifest, it may have fields that
// a reader does not know.
type info struct {
	Origin
	Keys *int `json:"keys,omitempty"` // nil if the store did not count them
}

// Info returns the value for Source.Meta.Info.
func Info(o Origin, keys *int) []byte {
	data, _ := json.Marshal(info{o, keys}) // these are strings and numbers
	return data
}

// infoOf returns the zero value for a backup that records nothing.
func infoOf(c *disk.Checkpoint) (i info) {
	if json.Unmarshal(c.Info, &i) != nil {
		return info{}
	}
	return i
}

func originOf(c *disk.Checkpoint) Origin { return infoOf(c).Origin }

// infoIn returns the zero value unless dir is one backup whose manifest can be read.
func infoIn(fs vfs.FS, dir string) info {
	m, err := disk.ReadManifest(fs, dir)
	if err != nil || m == nil || backupIn(m) == nil {
		return info{}
	}
	return infoOf(backupIn(m))
}

// OriginIn returns the origin of the backup in dir, or of its newest generation. It returns the zero
// value if there is none.
func OriginIn(fs vfs.FS, dir string) Origin {
	if h, _ := ReadHistory(fs, dir); h != nil && len(h.Generations) > 0 {
		dir = filepath.Join(dir, h.Generations[len(h.Generations)-1].Name())
	}
	return infoIn(fs, dir).Origin
}

// KeysIn returns the number of keys that the generation in dir records, or nil.
func KeysIn(fs vfs.FS, dir string) *int { return infoIn(fs, dir).Keys }

// description is what another process must know of a checkpoint to copy it.
type description struct {
	StoreID    disk.UID        `json:"store_id"`
	Checkpoint disk.Checkpoint `json:"checkpoint"`
	Keys       *int            `json:"keys,omitempty"`
}

// Describe returns the value for Remote.Description.
func Describe(store disk.UID, c disk.Checkpoint, keys *int) ([]byte, error) {
	return json.Marshal(description{store, c, keys})
}

// Remote is a checkpoint that another process holds.
type Remote struct {
	Origin      Origin
	Description []byte // from Checkpoint.Describe
	// Read fills p as Checkpoint.ReadSegment does. It is called by one goroutine, mostly for
	// consecutive parts of 1 MiB. After an error it is not called again.
	Read func(segment uint32, p []byte, offset int64) error
	// Progress, if not nil, is told how many bytes are copied or found in place. It is called
	// after about each MiB that is copied or verified, so it can slow the backup down.
	Progress func(done, total int64)
	FS       vfs.FS // has the directory of Backup; nil: that of the machine
}

// Backup does for the checkpoint what Store.Backup does for a store. dst may also hold older
// backups of another store of the same cluster.
func (r *Remote) Backup(ctx context.Context, dst string) (Report, error) {
	source, err := r.open()
	if err != nil {
		return Report{}, err
	}
	return Make(ctx, vfs.OrOS(r.FS), dst, source, 0, time.Now())
}

// Archive writes a backup of the checkpoint to w, as a tar archive. It checks every frame on the
// way. After an error, the archive lacks its end, and RestoreArchive refuses it.
func (r *Remote) Archive(ctx context.Context, w io.Writer) (Report, error) {
	source, err := r.open()
	if err != nil {
		return Report{}, err
	}
	return writeArchive(ctx, w, source)
}

func (r *Remote) open() (*Source, error) {
	var d description
	if err := json.Unmarshal(r.Description, &d); err != nil {
		return nil, fmt.Errorf("read the description of the checkpoint: %w", err)
	}
	if err := checkCheckpoint(&d.Checkpoint); err != nil {
		return nil, fmt.Errorf("the description of the checkpoint is wrong: %w", err)
	}
	source := &Source{Path: r.Origin.Addr, StoreID: d.StoreID, Meta: d.Checkpoint, Progress: r.Progress}
	source.Meta.Info = Info(r.Origin, d.Keys)
	// A failed read must fail the backup, also where the caller takes it for a damaged segment.
	var failed error
	source.Finish = func() error { return failed }
	for _, meta := range d.Checkpoint.Segments {
		seg, err := disk.CheckSegment(sourceFile{size: meta.Size, read: func(p []byte, offset int64) error {
			if failed == nil {
				failed = r.Read(meta.ID, p, offset)
			}
			return failed
		}}, r.Origin.Addr, meta)
		if err != nil {
			return nil, err
		}
		source.Files = append(source.Files, seg)
	}
	return source, nil
}

// checkCheckpoint checks a description that comes from outside.
func checkCheckpoint(c *disk.Checkpoint) error {
	if c.AppliedIndex > math.MaxInt64/2 || c.AppliedTerm > math.MaxInt64/2 {
		return fmt.Errorf("entry %d of term %d is out of range", c.AppliedIndex, c.AppliedTerm)
	}
	var previous uint32
	for _, m := range c.Segments {
		switch {
		case m.ID <= previous || m.ID > math.MaxInt32:
			return fmt.Errorf("segment id %d is out of order or out of range", m.ID)
		case m.Size < disk.SegmentHeaderBytes || m.Size > math.MaxUint32:
			return fmt.Errorf("segment %d cannot have %d bytes", m.ID, m.Size)
		case m.First > m.Last || m.Last > c.AppliedIndex:
			return fmt.Errorf("segment %d cannot have the entries from %d to %d", m.ID, m.First, m.Last)
		}
		previous = m.ID
	}
	return nil
}

// sourceFile is a segment that is not on this machine's disk. A backup only reads its source, so
// the other methods of vfs.File are missing.
type sourceFile struct {
	vfs.File
	size int64
	read func(p []byte, offset int64) error
}

func (f sourceFile) Size() (int64, error) { return f.size, nil }

func (f sourceFile) ReadAt(p []byte, offset int64) (int, error) {
	if offset+int64(len(p)) > f.size {
		return 0, io.EOF
	}
	if err := f.read(p, offset); err != nil {
		return 0, err
	}
	return len(p), nil
}

// Remote implements disk.RemoteFile.
func (sourceFile) Remote() {}
