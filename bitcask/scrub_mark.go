package bitcask

import (
	"fmt"
	"path/filepath"
	"time"

	"github.com/raftcask/raftcask/internal/sys/vfs"
)

const (
	// scrubMarkName is a file that exists while a pass is unfinished. The manifest cannot have the
	// mark, because earlier releases refuse fields that they don't know.
	scrubMarkName   = "SCRUB"
	scrubMarkFormat = "checked up to segment %d\n"
	// scrubMarkEvery is the shortest time between two writes of the file during a pass.
	scrubMarkEvery = 10 * time.Second
)

// scrubMark says how far a pass has come. Without it, a store that restarts daily might never check
// its later segments. Losing it only repeats work, so it is not synced, and errors are ignored.
type scrubMark struct {
	*config
	checked, saved uint32 // ids of segments; 0 at the beginning of a pass
	savedAt        time.Time
}

func readScrubMark(c *config) *scrubMark {
	m := &scrubMark{config: c, savedAt: time.Now()}
	text, _ := vfs.ReadFile(c.fs, filepath.Join(c.path, scrubMarkName))
	_, _ = fmt.Sscanf(string(text), scrubMarkFormat, &m.saved) // a torn number is only lower
	m.checked = m.saved
	return m
}

func (m *scrubMark) advance(id uint32) {
	m.checked = id
	if time.Since(m.savedAt) >= scrubMarkEvery {
		m.save()
	}
}

func (m *scrubMark) save() {
	if m.checked == m.saved {
		return
	}
	m.saved, m.savedAt = m.checked, time.Now()
	name := filepath.Join(m.path, scrubMarkName)
	_ = m.fs.Remove(name)
	if m.checked == 0 {
		return
	}
	if f, err := m.fs.Create(name); err == nil {
		_, _ = f.WriteAt(fmt.Appendf(nil, scrubMarkFormat, m.checked), 0)
		_ = f.Close()
	}
}
