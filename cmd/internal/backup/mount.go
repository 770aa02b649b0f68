package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"sync"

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
	logs   map[string][]bucket.Log // the objects of each log file, by its path

	mu     sync.Mutex
	files  map[bucket.Base][]bucket.File
	failed error // of the first read of a whole copy that has failed
}

// newMount joins the listed log objects to files. One begins at each base and with the entry split,
// so that nobody needs to read what comes before.
func newMount(ctx context.Context, r *bucket.Reader, split uint64) *mount {
	m := &mount{FS: vfs.OS(), reader: r, logs: map[string][]bucket.Log{}, files: map[bucket.Base][]bucket.File{}}
	h := &continuous{fs: m, dir: r.Address(), cluster: r.ID, bases: basesOf(r.Bases)}
	m.backup = h
	m.ctx, m.stop = context.WithCancel(ctx)
	var size int64
	var path string
	for i, l := range r.Logs {
		atBase := slices.ContainsFunc(h.bases, func(b base) bool { return l.First <= b.index+1 && b.index < l.Last })
		if i == 0 || atBase || l.First == split || l.First != r.Logs[i-1].Last+1 || l.Start != r.Logs[i-1].Start || size >= logFileBytes {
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
		if err == nil {
			err = faults[i]
		}
		if err == nil {
			err = recordsByName(l, fn)
		}
	}
	return 0, err
}

// recordsByName calls fn with an empty record for each entry of a log object.
func recordsByName(l bucket.Log, fn func(entrylog.Record) error) (err error) {
	for index := l.First; err == nil && index <= l.Last; index++ {
		err = fn(entrylog.Record{Index: index, Time: l.Millis})
	}
	return err
}

// showDownloads reports the progress of a restore until it is stopped.
func showDownloads(stderr io.Writer, r *bucket.Reader) *cli.Progress {
	allObjects, allBytes := r.Expected()
	cli.Say(stderr, "reading %s with %s", cli.Counted(int(allObjects), "object"), cli.HumanSize(allBytes))
	return cli.ShowProgress(stderr, func() string {
		objects, bytes := r.Downloaded()
		objects, bytes = min(objects, allObjects), min(bytes, allBytes)
		return fmt.Sprintf("%d of %d objects (%d%%), %s of %s", objects, allObjects, 100*objects/max(allObjects, 1), cli.HumanSize(bytes), cli.HumanSize(allBytes))
	})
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
