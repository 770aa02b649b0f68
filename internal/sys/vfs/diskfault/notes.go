package diskfault

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// A note says how to undo a change that is not durable yet. Notes are lines of JSON in one file. An
// incomplete line belongs to a change that never began.
type note struct {
	Seq  uint64
	Kind string

	// For changes of names:
	Path string `json:",omitempty"` // what was created, removed, or renamed
	To   string `json:",omitempty"` // new name of a rename
	Old  string `json:",omitempty"` // hard link to the file that was removed or replaced

	// File is the inode. Changes of contents and renames have it.
	File uint64 `json:",omitempty"`

	Off  int64  `json:",omitempty"`
	Len  int64  `json:",omitempty"` // how many old bytes the change affects, beginning at Off
	Data []byte `json:",omitempty"` // the old bytes; empty if they were zeros
	Size int64  `json:",omitempty"` // size of the whole file before the change
	Cut  bool   `json:",omitempty"` // the change was a truncation to the size Off

	Until uint64 `json:",omitempty"` // for a sync: the newest note that it resolves; for a failed change: the note of that change
}

const (
	noteCreate    = "create"
	noteMakeDir   = "mkdir"
	noteRemove    = "remove"
	noteRemoveDir = "rmdir"
	noteRename    = "rename"
	noteContent   = "content"

	noteSynced    = "synced"    // contents of File are durable up to note Until
	noteDirSynced = "dirsynced" // names in Path are durable up to note Until
	noteVoid      = "void"      // the change of note Until failed
)

// name returns the name that a change concerns. A sync of that name's directory makes the change
// durable.
func (n *note) name() string {
	if n.Kind == noteRename {
		return n.To
	}
	return n.Path
}

// resolvedBy reports whether the note s says that the change of n is durable or has failed.
func (n *note) resolvedBy(s note) bool {
	if n.Seq > s.Until {
		return false
	}
	switch s.Kind {
	case noteSynced:
		return n.Kind == noteContent && n.File == s.File
	case noteDirSynced:
		return n.Kind != noteContent && filepath.Dir(filepath.Clean(n.name())) == s.Path
	}
	return n.Seq == s.Until // void
}

const notesName = "notes"

// noteFile keeps one node's notes of changes that are not durable yet. Only one goroutine uses it
// at a time.
type noteFile struct {
	dir  string
	file *os.File
	seq  uint64
	live []note
	open map[uint64]int // number of open handles by inode
}

// openNotes takes over the notes of a killed predecessor. It drops an incomplete line, which would
// spoil the next one.
func openNotes(dir string) (*noteFile, error) {
	live, err := readNotes(dir)
	if err != nil {
		return nil, err
	}
	name := filepath.Join(dir, notesName)
	f := &noteFile{dir: dir, live: live, open: map[uint64]int{}}
	if f.file, err = os.OpenFile(name+".tmp", os.O_CREATE|os.O_TRUNC|os.O_WRONLY|os.O_APPEND, 0o644); err != nil {
		return nil, err
	}
	for _, n := range live {
		f.seq = n.Seq
		err = errors.Join(err, f.write(n))
	}
	if err = errors.Join(err, os.Rename(name+".tmp", name), f.removeUnused()); err != nil {
		return nil, errors.Join(err, f.file.Close())
	}
	return f, nil
}

// readNotes returns the notes of changes that a power cut can undo.
func readNotes(dir string) ([]note, error) {
	file, err := os.Open(filepath.Join(dir, notesName))
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer func() { _ = file.Close() }() // the file was only read
	var live []note
	for r := bufio.NewReader(file); ; {
		line, err := r.ReadBytes('\n')
		if err != nil {
			return live, nil // the end, or a line that was never finished
		}
		var n note
		if err := json.Unmarshal(line, &n); err != nil {
			return nil, fmt.Errorf("note %.80q: %w", line, err)
		}
		if live = dropResolved(live, n); n.Until == 0 {
			live = append(live, n)
		}
	}
}

// dropResolved returns the notes that are still needed after the new note n.
func dropResolved(live []note, n note) []note {
	if n.Until == 0 {
		return live
	}
	var gone []string // directories whose removal is durable; notes about what was in them are dropped
	live = slices.DeleteFunc(live, func(l note) bool {
		resolved := l.resolvedBy(n)
		if resolved && l.Kind == noteRemoveDir && n.Kind == noteDirSynced {
			gone = append(gone, filepath.Clean(l.Path)+string(filepath.Separator))
		}
		return resolved
	})
	return slices.DeleteFunc(live, func(l note) bool {
		return slices.ContainsFunc(gone, func(dir string) bool { return strings.HasPrefix(l.name(), dir) })
	})
}

func (f *noteFile) add(n note) (uint64, error) {
	f.seq++
	n.Seq = f.seq
	f.live = append(f.live, n)
	return n.Seq, f.write(n)
}

func (f *noteFile) void(seq uint64) error { return f.resolve(note{Kind: noteVoid, Until: seq}) }

// resolve drops the notes that are not needed after the new note n. It empties the file when no
// notes are left.
func (f *noteFile) resolve(n note) error {
	if n.Until == 0 {
		return nil // there was no change before the sync
	}
	f.live = dropResolved(f.live, n)
	if len(f.live) > 0 {
		return f.write(n)
	}
	if err := f.file.Truncate(0); err != nil {
		return err
	}
	return f.removeUnused()
}

func (f *noteFile) write(n note) error {
	line, err := json.Marshal(n)
	if err != nil {
		return err
	}
	_, err = f.file.Write(append(line, '\n'))
	return err
}

// contentOf returns the name of the hard link that recorder.watch makes to a file.
func (f *noteFile) contentOf(id uint64) string {
	return filepath.Join(f.dir, fmt.Sprintf("content-%d", id))
}

// keep gives another name to a file that is about to lose its name.
func (f *noteFile) keep(name string) (string, error) {
	kept := filepath.Join(f.dir, fmt.Sprintf("kept-%d", f.seq+1))
	return kept, linkIfMissing(name, kept)
}

// closed must be called when a handle is closed. After the last handle, it removes the hard link,
// unless a note needs the link.
func (f *noteFile) closed(id uint64) {
	if f.open[id]--; f.open[id] > 0 {
		return
	}
	delete(f.open, id)
	if !slices.ContainsFunc(f.live, func(n note) bool { return n.Kind == noteContent && n.File == id }) {
		_ = os.Remove(f.contentOf(id)) // if this fails, the link stays until the notes are empty
	}
}

// removeUnused removes the hard links that no note and no open handle needs.
func (f *noteFile) removeUnused() error {
	needed := map[string]bool{notesName: true}
	for id := range f.open {
		needed[filepath.Base(f.contentOf(id))] = true
	}
	for _, n := range f.live {
		needed[filepath.Base(n.Old)] = true
		needed[filepath.Base(f.contentOf(n.File))] = true
	}
	entries, err := os.ReadDir(f.dir)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if !needed[e.Name()] {
			if err := os.Remove(filepath.Join(f.dir, e.Name())); err != nil {
				return err
			}
		}
	}
	return nil
}
