package disk

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	iofs "io/fs"
	"path/filepath"
	"slices"

	"github.com/raftcask/raftcask/internal/sys/vfs"
)

// The names of files in a store, and the format of the manifest.
const (
	ManifestName   = "MANIFEST"
	ManifestFormat = 1
	LockName       = "LOCK"
	// StagingPrefix is the first part of the name of a directory that receives a checkpoint or a
	// backup.
	StagingPrefix = "incoming-"
)

// Manifest lists the segments of a store. A segment that it does not name is not part of the store.
// The manifest is small (about 200 bytes per segment), so each edit writes a whole new file, and
// renames it to MANIFEST. It is JSON, because people read it during incidents.
type Manifest struct {
	Format  int    `json:"format"`
	StoreID UID    `json:"store_id"`
	NextID  uint32 `json:"next_id"` // id of the next segment; ids are never used twice
	// AppliedIndex is the highest index that was known to be committed when the manifest was
	// written. Open may find a higher one in the log.
	AppliedIndex uint64 `json:"applied_index"`
	AppliedTerm  uint64 `json:"applied_term"`
	// Cleared is the version of the last clear: records with a lower version are deleted.
	Cleared uint64 `json:"cleared,omitempty"`
	// Forgotten is the index up to which entries are no longer needed as log.
	Forgotten uint64 `json:"forgotten,omitempty"`
	// Time is the highest leader time of any committed entry, in ms since 1970.
	Time        int64         `json:"time,omitempty"`
	Segments    []SegmentMeta `json:"segments"`
	Active      uint32        `json:"active"`
	Checkpoints []Checkpoint  `json:"checkpoints,omitempty"`
}

// SegmentMeta describes one segment.
type SegmentMeta struct {
	ID   uint32      `json:"id"`
	UID  UID         `json:"uid"`
	Kind SegmentKind `json:"kind"` // 1 log, 2 merged
	// Size is the offset at which the last frame of a sealed segment ends, and 0 for the active
	// segment.
	Size int64 `json:"size,omitempty"`
	// Synced is an offset up to which the active segment has been synced.
	Synced int64 `json:"synced,omitempty"`
	// First and Last are the lowest and highest entry index in the segment. In a merged segment,
	// they are versions.
	First uint64 `json:"first,omitempty"`
	Last  uint64 `json:"last,omitempty"`
}

// Checkpoint is a saved checkpoint. Its segments are kept until another checkpoint replaces it.
type Checkpoint struct {
	Name         string        `json:"name"`
	AppliedIndex uint64        `json:"applied_index"`
	AppliedTerm  uint64        `json:"applied_term"`
	Cleared      uint64        `json:"cleared,omitempty"`
	Time         int64         `json:"time,omitempty"`
	Segments     []SegmentMeta `json:"segments"` // each Size covers only the part that belongs to the checkpoint
	Info         []byte        `json:"info"`     // opaque data from the caller
	// Emptied means that the store has given up the checkpoint's segments, because the disk was
	// full. AppliedIndex and AppliedTerm are still valid.
	Emptied bool `json:"emptied,omitempty"`
}

// EncodeManifest returns the contents of the file.
func EncodeManifest(m *Manifest) ([]byte, error) {
	body, err := json.MarshalIndent(m, "", " ")
	if err != nil {
		return nil, fmt.Errorf("encode the manifest: %w", err)
	}
	body = append(body, '\n')
	head := manifestHead(body)
	return append([]byte(head), body...), nil
}

func manifestHead(body []byte) string {
	return fmt.Sprintf("raftcask manifest %d length %d crc32c %08x\n", ManifestFormat, len(body), crc32.Checksum(body, Castagnoli))
}

// DecodeManifest checks and parses the contents of the file.
func DecodeManifest(data []byte) (*Manifest, error) {
	head, body, ok := bytes.Cut(data, []byte("\n"))
	if !ok {
		return nil, errors.New("it has no first line")
	}
	var format, length int
	var sum uint32
	if _, err := fmt.Sscanf(string(head), "raftcask manifest %d length %d crc32c %08x", &format, &length, &sum); err != nil {
		return nil, errors.New("its first line is damaged")
	}
	if format != ManifestFormat {
		return nil, fmt.Errorf("manifest format %d is not known to this version", format)
	}
	if want := manifestHead(body); string(head)+"\n" != want {
		return nil, fmt.Errorf("its first line should be %q", want)
	}
	m := new(Manifest)
	dec := json.NewDecoder(bytes.NewReader(body))
	dec.DisallowUnknownFields()
	if err := dec.Decode(m); err != nil {
		return nil, fmt.Errorf("its content is damaged: %w", err)
	}
	return m, m.Validate()
}

// Validate returns an error if the manifest contradicts itself.
func (m *Manifest) Validate() error {
	if m.Format != ManifestFormat {
		return fmt.Errorf("its content has format %d", m.Format)
	}
	seen := make(map[uint32]bool)
	for _, s := range m.Segments {
		switch {
		case s.ID == 0 || s.ID >= m.NextID:
			return fmt.Errorf("segment id %d is out of range", s.ID)
		case seen[s.ID]:
			return fmt.Errorf("segment %d is named twice", s.ID)
		case s.Kind != LogSegment && s.Kind != MergedSegment:
			return fmt.Errorf("segment %d is of unknown kind %d", s.ID, s.Kind)
		case s.ID != m.Active && s.Size < SegmentHeaderBytes:
			return fmt.Errorf("sealed segment %d has size %d", s.ID, s.Size)
		}
		seen[s.ID] = true
	}
	if !seen[m.Active] {
		return fmt.Errorf("active segment %d is not listed", m.Active)
	}
	for _, c := range m.Checkpoints {
		for _, s := range c.Segments {
			if s.ID == 0 || s.ID >= m.NextID || s.Size < SegmentHeaderBytes {
				return fmt.Errorf("checkpoint %q: segment id %d, size %d is out of range", c.Name, s.ID, s.Size)
			}
		}
	}
	return nil
}

// AllSegments returns the live segments and those that only checkpoints use, ordered by id.
func (m *Manifest) AllSegments() []SegmentMeta {
	list := slices.Clone(m.Segments)
	for _, c := range m.Checkpoints {
		for _, sm := range c.Segments {
			if !slices.ContainsFunc(list, func(have SegmentMeta) bool { return have.ID == sm.ID }) {
				list = append(list, sm)
			}
		}
	}
	slices.SortFunc(list, func(a, b SegmentMeta) int { return int(int64(a.ID) - int64(b.ID)) })
	return list
}

// SyncedUpTo returns the offset up to which the active segment has been synced. For any other
// segment it returns 0.
func (m *Manifest) SyncedUpTo(id uint32) int64 {
	for _, sm := range m.Segments {
		if sm.ID == id {
			return sm.Synced
		}
	}
	return 0
}

// ReadManifest returns nil without an error if the directory has no manifest.
func ReadManifest(fs vfs.FS, dir string) (*Manifest, error) {
	name := filepath.Join(dir, ManifestName)
	data, err := vfs.ReadFile(fs, name)
	if errors.Is(err, iofs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, readError(name, 0, err)
	}
	m, err := DecodeManifest(data)
	if err != nil {
		return nil, &CorruptError{File: name, Reason: err.Error()}
	}
	return m, nil
}

// WriteManifest replaces the manifest. If it returns nil, m survives a crash. After a SyncError,
// the disk may have the old or the new manifest. After any other error, it has the old one.
func WriteManifest(fs vfs.FS, dir string, m *Manifest) error {
	data, err := EncodeManifest(m)
	if err != nil {
		return err
	}
	name := filepath.Join(dir, ManifestName)
	tmp := name + ".tmp"
	_ = fs.Remove(tmp) // left from a crash
	if err := vfs.WriteFileSync(fs, tmp, data); err != nil {
		err = fmt.Errorf("write %s: %w", tmp, err)
		// A full disk must not poison the store: the old manifest is still valid.
		if errors.Is(err, vfs.ErrSync) && !IsNoSpace(err) {
			return &SyncError{Err: err}
		}
		return err
	}
	d, err := vfs.OpenDir(fs, dir)
	if err != nil {
		_ = fs.Remove(tmp) // if this fails, the next edit removes it
		return syncDirError(dir, err)
	}
	defer func() { _ = d.Close() }() // it holds no data
	if err := fs.Rename(tmp, name); err != nil {
		err = fmt.Errorf("rename %s: %w", tmp, err)
		// On Btrfs and XFS a rename needs room. It has not happened if the old name can be removed.
		if IsNoSpace(err) {
			if kept := fs.Remove(tmp); kept == nil {
				return err
			}
		}
		return &SyncError{Err: err}
	}
	if err := d.Sync(); err != nil {
		return &SyncError{Err: fmt.Errorf("sync %s: %w", dir, err)}
	}
	return nil
}

// SyncDir makes new names durable, on which nothing relies yet.
func SyncDir(fs vfs.FS, dir string) error {
	if err := fs.SyncDir(dir); err != nil {
		return syncDirError(dir, err)
	}
	return nil
}

// syncDirError returns a SyncError, unless no sync has begun for lack of a descriptor.
func syncDirError(dir string, err error) error {
	if vfs.IsOutOfDescriptors(err) {
		return err
	}
	return &SyncError{Err: fmt.Errorf("sync %s: %w", dir, err)}
}

// ConfirmManifest makes sure that m, the manifest in the directory, is durable. If the last sync of
// the directory failed, the next one may succeed without writing anything (fsyncgate). So
// ConfirmManifest replaces the manifest with a copy of itself, which makes the next sync write the
// directory again. On a full disk it changes another name instead (changeName).
func ConfirmManifest(fs vfs.FS, dir string, m *Manifest, spares ...string) error {
	err := WriteManifest(fs, dir, m)
	if !IsNoSpace(err) || errors.As(err, new(*SyncError)) {
		return err
	}
	if err := changeName(fs, dir, spares); err != nil {
		return err
	}
	return SyncDir(fs, dir)
}

// changeName creates an empty file and removes it. If the disk has no room even for that, it
// renames one of the spare files and gives it its name back. A crash may take that file.
func changeName(fs vfs.FS, dir string, spares []string) error {
	tmp := filepath.Join(dir, ManifestName+".tmp")
	f, err := fs.Create(tmp)
	if err == nil {
		return errors.Join(f.Close(), fs.Remove(tmp))
	}
	for _, spare := range spares {
		spare = filepath.Join(dir, spare)
		if err := fs.Rename(spare, tmp); err == nil {
			return fs.Rename(tmp, spare)
		}
	}
	return err
}

// SyncParents makes the name of a new directory durable, and the names of the directories above it,
// which Open may also have created. A failed sync counts only for the direct parent, because the
// process may have no permission to sync the others.
func SyncParents(fs vfs.FS, path string) error {
	dir := filepath.Dir(filepath.Clean(path))
	if err := vfs.SyncName(fs, path); err != nil {
		return syncDirError(dir, err)
	}
	for up := filepath.Dir(dir); up != dir; dir, up = up, filepath.Dir(up) {
		if err := fs.SyncDir(up); vfs.IsOutOfDescriptors(err) {
			return err
		}
	}
	return nil
}
