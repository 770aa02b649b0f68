package clock

import (
	"encoding/json"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/raftcask/raftcask/internal/sys/vfs"
)

// SinceBoot returns an id of the machine's last start, and the uptime since then. It is a variable
// so that tests can simulate time.
var SinceBoot = machineUptime

// Uptime is SinceBoot for one node. Nil means SinceBoot itself.
type Uptime func() (boot string, uptime time.Duration)

func (u Uptime) read() (boot string, uptime time.Duration) {
	if u == nil {
		return SinceBoot()
	}
	return u()
}

// Steady counts the time since the process started. Nobody can change it. On Linux, it includes the
// time during which the machine was suspended (uptime_linux.go).
type Steady struct {
	sinceBoot Uptime
	start     time.Time
	uptime    time.Duration // the machine's uptime when the process started
	suspended atomic.Int64  // ns for which the machine was suspended since then
}

// NewSteady returns a clock that begins now. A nil sinceBoot is the uptime of this machine.
func NewSteady(sinceBoot Uptime) *Steady {
	s := &Steady{sinceBoot: sinceBoot, start: time.Now()}
	_, s.uptime = sinceBoot.read() // read after s.start: otherwise, a pause between the two would look like a suspended machine
	return s
}

// Now returns the time since the start.
func (s *Steady) Now() time.Duration {
	return time.Since(s.start) + time.Duration(s.suspended.Load())
}

// suspendedLeast: if the machine's uptime has grown by this much more than Go's monotonic clock,
// the machine was suspended. Smaller differences arise because the two are read one after the
// other.
const suspendedLeast = 50 * time.Millisecond

// Look checks whether the machine was suspended, and adds that time to the clock. To move a Clock
// to a time from another machine, first read that time, then call Look, then move the Clock.
// Otherwise the Clock counts a suspension twice: it moves forward now, and again at the next Look.
func (s *Steady) Look() {
	known := s.suspended.Load()
	boot, uptime := s.sinceBoot.read()
	if asleep := uptime - s.uptime - time.Since(s.start); boot != "" && asleep > time.Duration(known)+suspendedLeast {
		s.suspended.CompareAndSwap(known, int64(asleep)) // if this fails, another goroutine has just looked
	}
}

// anchor lets the next process on this machine compute the cluster's time from the machine's uptime,
// which continues whatever happens to the wall clock.
type anchor struct {
	Boot   string        `json:"boot"`   // identifies the last start of the machine
	Uptime time.Duration `json:"uptime"` // when the node was last told the time
	Time   int64         `json:"time"`   // cluster time at that uptime, ns since 1970
}

const (
	// File is the name of the JSON file that holds the anchor.
	File = "clock.json"
	// anchorDrift is how far the time may differ from the anchor before a new anchor is written.
	anchorDrift = 250 * time.Millisecond
)

// Resume continues from the anchor of an earlier process. Without a valid anchor, the other nodes
// tell the time.
func (c *Clock) Resume(fs vfs.FS, dir string) {
	var anchor anchor
	data, err := vfs.ReadFile(fs, filepath.Join(dir, File))
	boot, uptime := c.SinceBoot.read()
	if err != nil || json.Unmarshal(data, &anchor) != nil || boot == "" || anchor.Boot != boot || uptime < anchor.Uptime {
		return
	}
	c.Follow(anchor.Time + int64(uptime-anchor.Uptime))
	c.told -= uptime - anchor.Uptime
	c.saved = anchor
}

// SaveAnchor saves the time for the next process. It writes nothing if the time is unknown, or if
// the last anchor is young and still right.
func (c *Clock) SaveAnchor(fs vfs.FS, dir string) error {
	_, before := c.SinceBoot.read()
	now := c.Read().Cluster
	c.mu.Lock()
	silence := c.steady() - c.told
	c.mu.Unlock()
	boot, uptime := c.SinceBoot.read()
	if uptime-before > suspendedLeast {
		return nil // this process was paused, so now and uptime are from different moments
	}
	anchor := anchor{Boot: boot, Uptime: uptime - silence, Time: now - int64(silence)}
	age := anchor.Uptime - c.saved.Uptime
	drift := time.Duration(anchor.Time-c.saved.Time) - age
	if now == 0 || boot == "" || c.saved.Boot == boot && drift.Abs() < anchorDrift && age < trusted/2 {
		return nil
	}
	data, err := json.Marshal(anchor)
	if err == nil {
		err = vfs.WriteFileAtomic(fs, dir, File, data)
	}
	if err == nil {
		c.saved = anchor
	}
	return err
}
