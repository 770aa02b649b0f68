package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
	"github.com/raftcask/raftcask/internal/sys/vfs"
)

// DefaultKeep is the retention of a directory that was never given one.
const DefaultKeep = 7 * 24 * time.Hour

// Dir is a backup directory that this process has locked. One goroutine may use it at a time.
type Dir struct {
	fs   vfs.FS
	path string
	keep time.Duration // 0: what the directory remembers
	lock io.Closer
	// fresh is the generation that was added since the last Prune, and needs no second check.
	fresh Generation
}

// Make adds a generation to the backup directory dst, and then removes those that are too old.
func Make(ctx context.Context, fs vfs.FS, dst string, source *Source, keep time.Duration, now time.Time) (_ Report, err error) {
	d, err := OpenDir(fs, dst, "a copy of "+source.Path, keep)
	if err != nil {
		return Report{}, err
	}
	defer func() { err = errors.Join(err, d.Close()) }()
	if h, _ := ReadHistory(fs, dst); h != nil && len(h.Logs) > 0 { // add meets the error again
		return Report{}, fmt.Errorf("%w: it holds a continuous backup, whose log may not fit this store; back up into another directory", disk.ErrNotEmpty)
	}
	report, err := d.add(ctx, source, now)
	if err != nil {
		return Report{}, err
	}
	if err := d.Prune(ctx, now); err != nil {
		return report, fmt.Errorf("the backup is complete, but what is too old was not removed: %w", err)
	}
	return report, nil
}

// OpenDir creates or opens a backup directory, and locks it in the name of holder. It refuses a
// directory that has anything else. With a keep of 0, the retention stays as it is.
func OpenDir(fs vfs.FS, path, holder string, keep time.Duration) (*Dir, error) {
	d := &Dir{fs: fs, path: path, keep: keep}
	if err := d.checkContents(); err != nil { // first, because another directory must not get a lock file
		return nil, err
	}
	if err := vfs.MakeDir(fs, path); err != nil {
		return nil, err
	}
	lock, err := fs.Lock(d.join(disk.LockName), holder)
	if errors.Is(err, vfs.ErrLocked) {
		return nil, fmt.Errorf("%w: %w", disk.ErrLocked, err)
	}
	if err != nil {
		return nil, err
	}
	d.lock = lock
	h, err := ReadHistory(fs, path)
	if h != nil { // the last run may have left names that are not durable yet
		err = d.mark(h.Cluster, h.store)
	}
	if err == nil {
		err = disk.SyncParents(fs, path)
	}
	if err != nil {
		return nil, errors.Join(err, d.Close())
	}
	return d, nil
}

// Close releases the lock.
func (d *Dir) Close() error { return d.lock.Close() }

func (d *Dir) join(name string) string { return filepath.Join(d.path, name) }

// checkContents accepts a backup directory, a single backup, and what an interrupted first run has
// left.
func (d *Dir) checkContents() error {
	parent, name := filepath.Split(filepath.Clean(d.path))
	if _, is := parseGeneration(name); is || name == newName || name == oldName {
		if h, _ := ReadHistory(d.fs, cmp.Or(parent, ".")); h != nil { // any other parent is none of our business
			return fmt.Errorf("%w: it is a part of a backup directory: leave %s out of the path", disk.ErrNotEmpty, name)
		}
	}
	if h, err := ReadHistory(d.fs, d.path); h != nil || err != nil {
		return err
	}
	if m, err := d.readSingle(); m != nil || err != nil {
		return err
	}
	names, err := vfs.Contents(d.fs, d.path)
	if err != nil {
		return err
	}
	interrupted := slices.Contains(names, disk.BackupStaging) // by a release that made no generations
	for _, name := range names {
		_, isSegment := disk.SegmentID(name)
		leftOver := isSegment || name == disk.BackupStaging || name == disk.ManifestName+".tmp"
		if name != disk.LockName && name != MarkerName+".tmp" && (!interrupted || !leftOver) {
			return fmt.Errorf("%w, and holds no backup: there is %s; a backup needs a directory of its own", disk.ErrNotEmpty, name)
		}
	}
	return nil
}

// mark writes the marker, and so makes all names in the directory durable. A sync alone would not,
// if the last one has failed.
func (d *Dir) mark(cluster, store string) error {
	return d.write(MarkerName, markerHead+cmp.Or(cluster, storeOwner+store))
}

// write replaces a small file. On a full disk, it gives up what interrupted runs have left.
func (d *Dir) write(name, text string) error {
	err := vfs.WriteFileAtomic(d.fs, d.path, name, []byte(text+"\n"))
	if !disk.IsNoSpace(err) {
		return err
	}
	if err := errors.Join(vfs.RemoveAll(d.fs, d.join(newName)), vfs.RemoveAll(d.fs, d.join(oldName))); err != nil {
		return err
	}
	return vfs.WriteFileAtomic(d.fs, d.path, name, []byte(text+"\n"))
}

// Join makes the directory that of a cluster. It returns ErrNotEmpty if it has other backups.
func (d *Dir) Join(cluster string) error {
	_, err := d.claim(cluster, "")
	return err
}

// claim refuses a source whose generations would pass for those of another one, and otherwise
// prepares the directory for it. The cluster or the store may be unknown.
func (d *Dir) claim(cluster, store string) (*History, error) {
	if err := d.adopt(cluster, store); err != nil {
		return nil, err
	}
	h, err := ReadHistory(d.fs, d.path)
	if err != nil {
		return nil, err
	}
	if h == nil || len(h.Generations)+len(h.Logs) == 0 {
		h = new(History)
	} else if err := d.checkOwner(h, cluster, store); err != nil {
		return nil, err
	}
	if h.Cluster == "" {
		if err := d.mark(cluster, store); err != nil {
			return nil, err
		}
	}
	if _, err := disk.RemoveUnnamed(d.fs, d.path, nil, ""); err != nil { // the files of a single backup
		return nil, err
	}
	if d.keep != 0 {
		err = d.write(keepName, d.keep.String())
	}
	return h, err
}

func (d *Dir) checkOwner(h *History, cluster, store string) error {
	last, err := h.last(d.fs, d.path)
	if err != nil {
		return err
	}
	had := h.store
	if last != nil {
		had = last.store.String()
	}
	return sameOwner(h.Cluster, had, cluster, store)
}

// sameOwner compares the clusters if both are known, and otherwise the stores.
func sameOwner(hadCluster, hadStore, cluster, store string) error {
	var what string
	switch known := hadCluster != "" && cluster != ""; {
	case known && hadCluster == cluster, !known && hadStore == store:
		return nil
	case known:
		what = fmt.Sprintf("the backup of another cluster, %q (a restored cluster is a new one)", hadCluster)
	case store == "":
		what = "copies of a store's files, which do not name their cluster"
	default:
		what = fmt.Sprintf("the backup of another store, %s (this store may have been restored from that backup)", cmp.Or(hadStore, "of cluster "+hadCluster))
	}
	return fmt.Errorf("%w: it holds %s; back up into another directory", disk.ErrNotEmpty, what)
}

// Add adds a generation with the checkpoint, which was taken before the time now.
func (d *Dir) Add(ctx context.Context, r *Remote, now time.Time) (Report, error) {
	source, err := r.open()
	if err != nil {
		return Report{}, err
	}
	return d.add(ctx, source, now)
}

func (d *Dir) add(ctx context.Context, source *Source, now time.Time) (Report, error) {
	h, err := d.claim(originOf(&source.Meta).Cluster, source.StoreID.String())
	if err != nil {
		return Report{}, err
	}
	g, err := h.next(&source.Meta, now)
	if err != nil {
		return Report{}, err
	}
	b := &backup{ctx: ctx, fs: d.fs, dst: d.join(newName), source: source, progress: source.progress()}
	if b.old, err = h.last(d.fs, d.path); err != nil {
		return Report{}, err
	}
	if err := b.checkContinues(); err != nil {
		return Report{}, err
	}
	if err := b.makeGeneration(); err != nil {
		return Report{}, err
	}
	if err := d.rename(newName, g.Name()); err != nil {
		return Report{}, err
	}
	d.fresh, b.report.Generation = g, g.Name()
	return b.report, nil
}

// next names the generation of a checkpoint, so that it sorts after all others.
func (h *History) next(c *disk.Checkpoint, now time.Time) (Generation, error) {
	g := Generation{c.AppliedIndex, max(c.Time, now.UnixMilli(), 0)}
	if len(h.Generations) == 0 {
		return g, nil
	}
	last := h.Generations[len(h.Generations)-1]
	if last.Index > g.Index {
		return g, fmt.Errorf("the backup there is newer: it ends at index %d, the store at %d; back up into another directory", last.Index, g.Index)
	}
	if last.Index == g.Index {
		g.Millis = max(g.Millis, last.Millis+1)
	}
	return g, nil
}

// rename makes a whole generation appear or vanish in one durable step.
func (d *Dir) rename(from, to string) error {
	if err := d.fs.Rename(d.join(from), d.join(to)); err != nil {
		return err
	}
	return disk.SyncDir(d.fs, d.path)
}

// Prune removes the generations that no moment within the retention needs. So the last generation
// before that period stays. If the newest one is damaged, Prune removes nothing, and returns
// ErrCorrupt.
func (d *Dir) Prune(ctx context.Context, now time.Time) error {
	fresh := d.fresh
	d.fresh = Generation{}
	if err := vfs.RemoveAll(d.fs, d.join(oldName)); err != nil {
		return err
	}
	h, err := ReadHistory(d.fs, d.path)
	if h == nil {
		return err
	}
	keep, err := d.retention()
	if err != nil {
		return err
	}
	n := 0
	for n+1 < len(h.Generations) && h.Generations[n+1].Millis <= now.Add(-keep).UnixMilli() {
		n++
	}
	if n == 0 {
		return nil
	}
	if newest := h.Generations[len(h.Generations)-1]; newest != fresh {
		if err := checkWhole(ctx, d.fs, d.join(newest.Name())); err != nil {
			return err
		}
	}
	for _, g := range h.Generations[:n] {
		if err := d.remove(g); err != nil {
			return err
		}
	}
	return nil
}

func (d *Dir) retention() (time.Duration, error) {
	if d.keep != 0 {
		return d.keep, nil
	}
	text, err := vfs.ReadFile(d.fs, d.join(keepName))
	if errors.Is(err, iofs.ErrNotExist) {
		return DefaultKeep, nil
	}
	if err != nil {
		return 0, err
	}
	keep, err := time.ParseDuration(strings.TrimSpace(string(text)))
	if err != nil || keep <= 0 {
		return 0, fmt.Errorf("%s is damaged, so the retention is not known: give it again (--keep)", d.join(keepName))
	}
	return keep, nil
}

func (d *Dir) remove(g Generation) error {
	m, err := disk.ReadManifest(d.fs, d.join(g.Name()))
	if m != nil {
		err = checkUnwritten(d.fs, d.join(g.Name()), m)
	}
	if err != nil && !errors.Is(err, disk.ErrCorrupt) { // a damaged generation expires like any other
		return err
	}
	if err := d.rename(g.Name(), oldName); err != nil {
		return err
	}
	return vfs.RemoveAll(d.fs, d.join(oldName))
}

// checkUnwritten refuses a backup that somebody has opened as a store and written to.
func checkUnwritten(fs vfs.FS, dir string, m *disk.Manifest) error {
	written, err := writtenSince(fs, dir, m)
	if written {
		return fmt.Errorf("%w: %s was opened as a store and written to, and those writes would be lost: move it elsewhere", disk.ErrNotEmpty, dir)
	}
	return err
}

func writtenSince(fs vfs.FS, dir string, m *disk.Manifest) (bool, error) {
	c := backupIn(m)
	if c == nil || m.AppliedIndex > c.AppliedIndex || slices.ContainsFunc(m.Segments, func(sm disk.SegmentMeta) bool { return sm.Last > c.AppliedIndex }) {
		return true, nil
	}
	// If the writer was killed, the manifest may not mention the last entries. So also check that
	// the active segment is empty, as it is in a backup.
	f, err := fs.OpenRead(disk.SegmentName(dir, m.Active))
	if errors.Is(err, iofs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	var first [disk.FrameHeaderBytes]byte
	_, err = f.ReadAt(first[:], disk.SegmentHeaderBytes)
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return first != [disk.FrameHeaderBytes]byte{}, errors.Join(err, f.Close())
}
