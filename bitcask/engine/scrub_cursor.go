package engine

import (
	"fmt"
	"path/filepath"
	"time"

	"github.com/raftcask/raftcask/internal/sys/vfs"
)

const (
	// scrubCursorName is a file that exists while a pass is unfinished. The manifest cannot have the
	// cursor, because earlier releases refuse fields that they don't know.
	scrubCursorName   = "SCRUB"
	scrubCursorFormat = "checked up to segment %d\n"
	// scrubCursorEvery is the shortest time between two writes of the file during a pass.
	scrubCursorEvery = 10 * time.Second
)

// scrubCursor says how far a pass has come. Without it, a store that restarts daily might never
// check its later segments. Losing it only repeats work, so it is not synced, and errors are
// ignored.
type scrubCursor struct {
	*config
	checked, saved uint32 // ids of segments; 0 at the beginning of a pass
	savedAt        time.Time
}

func readScrubCursor(c *config) *scrubCursor {
	m := &scrubCursor{config: c, savedAt: time.Now()}
	text, _ := vfs.ReadFile(c.fs, filepath.Join(c.path, scrubCursorName))
	_, _ = fmt.Sscanf(string(text), scrubCursorFormat, &m.saved) // a torn number is only lower
	m.checked = m.saved
	return m
}

func (m *scrubCursor) advance(id uint32) {
	m.checked = id
	if time.Since(m.savedAt) >= scrubCursorEvery {
		m.save()
	}
}

func (m *scrubCursor) save() {
	if m.checked == m.saved {
		return
	}
	m.saved, m.savedAt = m.checked, time.Now()
	name := filepath.Join(m.path, scrubCursorName)
	_ = m.fs.Remove(name)
	if m.checked == 0 {
		return
	}
	if f, err := m.fs.Create(name); err == nil {
		_, _ = f.WriteAt(fmt.Appendf(nil, scrubCursorFormat, m.checked), 0)
		_ = f.Close()
	}
}
