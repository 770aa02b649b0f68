package backup

import (
	"cmp"
	"context"
	"errors"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"sync"

	"github.com/spf13/cobra"

	"github.com/raftcask/raftcask/cmd/internal/backup/bucket"
	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/internal/data/entrylog"
	"github.com/raftcask/raftcask/internal/sys/vfs"
)

// mount is a file system in which one cluster's place in a bucket is the directory of a continuous
// backup, for reading only. So one restore serves both. All other paths are the machine's.
type mount struct {
	vfs.FS
	ctx    context.Context
	stop   context.CancelFunc
	reader *bucket.Reader
	backup *continuous
	others []string                // the addresses of the other clusters' places
	logs   map[string][]bucket.Log // the objects of each log file, by its path

	mu     sync.Mutex
	files  map[bucket.Base][]bucket.File
	failed error // of the first read of a whole copy that has failed
}

// mountBucket mounts the latest cluster whose backup begins before a moment. If whole is false, the
// mount may lack the log before the last base.
func mountBucket(cmd *cobra.Command, src origin, until target, whole bool) (*mount, error) {
	store, err := src.open(cmd, src.name)
	if err != nil {
		return nil, err
	}
	readers, err := bucket.Readers(cmd.Context(), store, src.identities)
	if err != nil {
		return nil, err
	}
	var m *mount
	for _, r := range readers {
		if len(r.Bases) == 0 {
			cli.Say(cmd.ErrOrStderr(), "%s has no whole copy, so none of that cluster's writes can be restored", r.Address())
			continue
		}
		from := uint64(0)
		if !whole {
			from = r.Bases[len(r.Bases)-1].Index
		}
		if err := r.ListLogs(cmd.Context(), from); err != nil {
			return nil, err
		}
		if m = newMount(r); m.backup.baseFor(until.within(m.backup)) >= 0 {
			break
		}
	}
	for _, r := range readers {
		if r != m.reader && len(r.Bases) > 0 {
			m.others = append(m.others, r.Address())
		}
	}
	m.ctx, m.stop = context.WithCancel(cmd.Context())
	return m, nil
}

// newMount joins the log objects to files. One begins at each base, so that a replay need not read
// what comes before.
func newMount(r *bucket.Reader) *mount {
	m := &mount{FS: vfs.OS(), reader: r, logs: map[string][]bucket.Log{}, files: map[bucket.Base][]bucket.File{}}
	h := &continuous{fs: m, dir: r.Address(), cluster: r.Cluster, bases: basesOf(r.Bases)}
	m.backup = h
	var size int64
	var path string
	for i, l := range r.Logs {
		atBase := slices.ContainsFunc(h.bases, func(b base) bool { return l.First <= b.index+1 && b.index < l.Last })
		if i == 0 || atBase || l.First != r.Logs[i-1].Last+1 || l.Start != r.Logs[i-1].Start || size >= logFileBytes {
			file := logFile{l.Start, l.First}
			h.logs, path, size = append(h.logs, file), h.path(file.name()), 0
		}
		m.logs[path], size = append(m.logs[path], l), size+l.Object.Length
	}
	// An empty last file lets a replay from a later base skip the log, which may need an earlier
	// key.
	if n := len(r.Logs); n > 0 && r.Logs[n-1].First <= r.Logs[n-1].Last {
		file := logFile{r.Logs[n-1].Start, r.Logs[n-1].Last + 1}
		h.logs, m.logs[h.path(file.name())] = append(h.logs, file), nil
	}
	return m
}

func basesOf(stored []bucket.Base) (bases []base) {
	for _, b := range stored {
		bases = append(bases, base{b.Index, b.Millis})
	}
	return bases
}

// context returns ctx with a computer that has the mount.
func (m *mount) context() context.Context {
	on := cli.ComputerOf(m.ctx)
	on.FS = m
	return cli.On(m.ctx, *on)
}

// close ends the downloads. It returns the cause of err, without the paths that the engine adds.
func (m *mount) close(err error) error {
	m.stop()
	m.reader.Wait()
	if err == nil {
		return nil
	}
	return cmp.Or(m.failed, err)
}

func (m *mount) note(err error) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !errors.Is(err, io.EOF) {
		m.failed = cmp.Or(m.failed, err)
	}
	return err
}

// filesIn returns the files of the base at a path.
func (m *mount) filesIn(dir string) (files []bucket.File, isBase bool, err error) {
	i := slices.IndexFunc(m.reader.Bases, func(b bucket.Base) bool { return m.backup.path(base{b.Index, b.Millis}.name()) == dir })
	if i < 0 {
		return nil, false, nil
	}
	b := m.reader.Bases[i]
	m.mu.Lock()
	files = m.files[b]
	m.mu.Unlock()
	if files == nil {
		files, err = m.reader.Files(m.ctx, b)
	}
	m.mu.Lock()
	m.files[b] = files
	m.mu.Unlock()
	return files, true, m.note(err)
}

func (m *mount) OpenRead(name string) (vfs.File, error) {
	if logs, isLog := m.logs[name]; isLog {
		return mountedFile{joined: m.reader.Join(m.ctx, objectsOf(logs)), note: func(err error) error { return err }}, nil
	}
	files, isBase, err := m.filesIn(filepath.Dir(name))
	if !isBase {
		return m.FS.OpenRead(name)
	}
	for _, f := range files {
		if f.Name == filepath.Base(name) {
			return mountedFile{joined: m.reader.Join(m.ctx, f.Pieces), note: m.note}, nil
		}
	}
	return nil, cmp.Or(err, fs.ErrNotExist)
}

func (m *mount) List(dir string) (names []string, _ error) {
	files, isBase, err := m.filesIn(dir)
	if !isBase {
		return m.FS.List(dir)
	}
	for _, f := range files {
		names = append(names, f.Name)
	}
	slices.Sort(names)
	return names, err
}

// OnMachine tells package datadir that the data directory has real files, with owners.
func (*mount) OnMachine() {}

// Free implements vfs.Spacer.
func (m *mount) Free(dir string) (bytes int64, known bool) { return vfs.Free(m.FS, dir) }

// skim is continuous.scan without the key. It verifies the objects, and makes empty records from
// their names.
func (m *mount) skim(l logFile, fn func(entrylog.Record) error) (int64, error) {
	logs := m.logs[m.backup.path(l.name())]
	faults, err := m.reader.Verify(m.ctx, objectsOf(logs))
	for i, l := range logs {
		err = cmp.Or(err, faults[i])
		for index := l.First; err == nil && index <= l.Last; index++ {
			err = fn(entrylog.Record{Index: index, Time: l.Millis})
		}
	}
	return 0, err
}

func objectsOf(logs []bucket.Log) (objects []bucket.Object) {
	for _, l := range logs {
		objects = append(objects, l.Object)
	}
	return objects
}

// mountedFile can only be read, so the other methods of vfs.File are missing.
type mountedFile struct {
	vfs.File
	joined *bucket.Joined
	note   func(error) error
}

func (f mountedFile) ReadAt(p []byte, offset int64) (int, error) {
	n, err := f.joined.ReadAt(p, offset)
	return n, f.note(err)
}

func (f mountedFile) Size() (int64, error) { return f.joined.Size(), nil }
func (mountedFile) Sync() error            { return nil }
func (mountedFile) Close() error           { return nil }

// Remote tells the engine not to repeat a read that has failed.
func (mountedFile) Remote() {}
