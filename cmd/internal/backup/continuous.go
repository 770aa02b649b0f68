package backup

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"math"
	"path/filepath"
	"slices"
	"time"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/cmd/internal/backup/bucket"
	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/internal/data/entrylog"
	"github.com/raftcask/raftcask/internal/sys/vfs"
)

// A backup directory has whole copies, the engine's generations, which are called bases here. With
// --follow it also has the log between them:
//
//	log-START-FIRST      entries from FIRST on (package entrylog)
//
// Log files with the same START have the entries after that one without a gap. The log is copied
// while a base is made, so a slow base cannot make it fall behind.
const logName = "log-%020d-%020d"

// continuous is what such a directory has at one moment. The lists are in the order of the log.
type continuous struct {
	fs      vfs.FS
	dir     string
	cluster string // "" if no backup has named it
	bases   []base
	logs    []logFile
	damaged []base // a restore begins with an earlier one
}

type base struct {
	index  uint64
	millis int64
}

func (b base) name() string { return engine.BackupGeneration{Index: b.index, Millis: b.millis}.Name() }

type logFile struct{ start, first uint64 }

func (l logFile) name() string { return fmt.Sprintf(logName, l.start, l.first) }

// HasGenerations reports whether dir is a backup directory, and no single copy or store.
func HasGenerations(on *cli.Computer, dir string) bool {
	if isDir, _ := on.IsDir(dir); dir == stream || !isDir { // whoever reads it next meets the error
		return false
	}
	history, err := engine.ReadBackups(dir, &engine.Options{FS: on.FS})
	return history != nil || err != nil
}

func readContinuous(on *cli.Computer, dir string) (*continuous, error) {
	h := &continuous{fs: on.Disk(), dir: dir}
	history, err := engine.ReadBackups(dir, &engine.Options{FS: on.FS})
	if history == nil {
		return h, err
	}
	h.cluster = history.Cluster
	for _, g := range history.Generations {
		h.bases = append(h.bases, base{g.Index, g.Millis})
	}
	for _, name := range history.Logs {
		var l logFile
		if _, err := fmt.Sscanf(name, logName, &l.start, &l.first); err == nil && l.name() == name {
			h.logs = append(h.logs, l)
		}
	}
	return h, nil
}

func (h *continuous) path(name string) string { return filepath.Join(h.dir, name) }

// restorable reports whether the end of the log can be restored: a base must have no gap after it.
func (h *continuous) restorable() bool {
	return len(h.bases) > 0 && len(h.logs) > 0 && h.bases[len(h.bases)-1].index >= h.logs[len(h.logs)-1].start
}

// scan calls fn for the records of a log file until fn fails. It returns the size of the records
// that fn has accepted. A record that is cut off at the end does not count.
func (h *continuous) scan(l logFile, fn func(entrylog.Record) error) (size int64, err error) {
	f, err := h.fs.OpenRead(h.path(l.name()))
	if err != nil {
		return 0, err
	}
	defer func() { _ = f.Close() }() // the file was only read
	in := bufio.NewReaderSize(io.NewSectionReader(f, 0, math.MaxInt64), 1<<20)
	for index := l.first; ; index++ {
		r, err := entrylog.Read(in)
		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			return size, nil
		}
		if err == nil && r.Index != index {
			err = entrylog.ErrDamaged
		}
		if _, mounted := f.(mountedFile); err != nil && mounted { // the error names the object
			return size, fmt.Errorf("entry %d: %w", index, err)
		}
		if err != nil {
			return size, fmt.Errorf("entry %d in %s: %w", index, h.path(l.name()), err)
		}
		if err := fn(r); err != nil {
			return size, err
		}
		size += int64(entrylog.HeaderBytes + len(r.Data))
	}
}

// baseFor returns the position of the last base before a moment, or -1.
func (h *continuous) baseFor(until target) int {
	i := len(h.bases) - 1
	for i >= 0 && (h.bases[i].index > until.index || h.bases[i].millis > until.millis || slices.Contains(h.damaged, h.bases[i])) {
		i--
	}
	return i
}

// expired returns how many bases are needed only for moments before a time.
func expired(bases []base, before time.Time) (n int) {
	for n+1 < len(bases) && bases[n+1].millis <= before.UnixMilli() {
		n++
	}
	return n
}

// isDamage reports whether a log file cannot be read on because of what is stored.
func isDamage(err error) bool {
	return errors.Is(err, entrylog.ErrDamaged) || errors.Is(err, bucket.ErrDamaged)
}

// pruneLog removes the log files that end with the oldest base, or before it. The last file ends
// with the entry end.
func (h *continuous) pruneLog(end uint64) error {
	for i, l := range h.logs {
		last := end
		if i+1 < len(h.logs) {
			last = h.logs[i+1].first - 1
		}
		if len(h.bases) == 0 || last > h.bases[0].index {
			break
		}
		if err := h.fs.Remove(h.path(l.name())); err != nil {
			return err
		}
	}
	return nil
}

// logFileBytes is the size at which the next log file begins.
const logFileBytes = 64 << 20

// logWriter appends to the last log file of a continuous backup.
type logWriter struct {
	continuous  *continuous
	name        logFile
	file        vfs.File // nil if the continuous backup has no log yet
	size        int64
	index, term uint64 // of the last entry; the term is 0 if it is unknown
}

// resume opens the last log file. It cuts off what an interrupted write has left, and returns the
// damage if that was more than an incomplete record.
func (w *logWriter) resume() (damage, err error) {
	h := w.continuous
	if len(h.logs) == 0 {
		return nil, nil
	}
	if w.file, err = h.fs.Open(h.path(h.logs[len(h.logs)-1].name())); err != nil {
		return nil, err
	}
	// What a failed sync has left can be read, but no later sync would write it.
	if _, err := io.Copy(io.NewOffsetWriter(w.file, 0), io.NewSectionReader(w.file, 0, math.MaxInt64)); err != nil {
		return nil, err
	}
	if damage, err = w.findEnd(); err != nil {
		return nil, err
	}
	return damage, errors.Join(w.file.Truncate(w.size), w.file.Sync())
}

// findEnd reads the last log file as far as it is undamaged.
func (w *logWriter) findEnd() (damage, err error) {
	h := w.continuous
	if len(h.logs) == 0 {
		return nil, nil
	}
	w.name = h.logs[len(h.logs)-1]
	w.index = w.name.first - 1
	w.size, damage = h.scan(w.name, func(r entrylog.Record) error {
		w.index, w.term = r.Index, r.Term
		return nil
	})
	if damage != nil && !errors.Is(damage, entrylog.ErrDamaged) {
		return nil, damage
	}
	return damage, nil
}

// begin starts the log after an entry, whatever came before.
func (w *logWriter) begin(after uint64) error {
	w.index, w.term = after, 0
	return w.create(logFile{after, after + 1})
}

func (w *logWriter) create(name logFile) (err error) {
	if err := w.close(); err != nil {
		return err
	}
	if w.file, err = w.continuous.fs.Create(w.continuous.path(name.name())); err != nil {
		return err
	}
	w.name, w.size = name, 0
	return w.continuous.fs.SyncDir(w.continuous.dir)
}

// write makes records durable. The last of them is given.
func (w *logWriter) write(records []byte, last entrylog.Record) error {
	if w.size >= logFileBytes {
		if err := w.create(logFile{w.name.start, w.index + 1}); err != nil {
			return err
		}
	}
	if _, err := w.file.WriteAt(records, w.size); err != nil {
		return err
	}
	if err := w.file.Sync(); err != nil {
		return err
	}
	w.size, w.index, w.term = w.size+int64(len(records)), last.Index, last.Term
	return nil
}

func (w *logWriter) close() error {
	file := w.file
	if w.file = nil; file == nil {
		return nil
	}
	return file.Close()
}

// formatTime formats a time in a form that --until takes.
func formatTime(millis int64) string {
	return time.UnixMilli(millis).UTC().Format("2006-01-02T15:04:05.000Z07:00")
}
