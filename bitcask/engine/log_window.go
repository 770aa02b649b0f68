package engine

import (
	"errors"

	"github.com/raftcask/raftcask/internal/sys/vfs"
)

// With Options.MapWrites, small frames are copied into a window: a writable memory map of the next
// bytes of the active segment. The copy goes to the page cache, as a write call does, so it
// outlives the process, and a sync makes it durable.
//
// The window is only a short cut. If anything about it fails, the frames are written by a system
// call, which reports the exact error if there is one.

const (
	// windowBytes is the size of a window. A larger one is hardly faster, and the put that moves it
	// waits longer: about 0.3 ms at this size.
	windowBytes = 256 << 10
	// maxStoreBytes is the largest write that uses the window. Above it, a system call is cheaper
	// than writing zeros first.
	maxStoreBytes = 4 << 10
	// A window is used only while 1/busyShare of its size is unsynced. Opening one does not pay for a
	// few writes, and after each sync its pages would fault again.
	busyShare = 8
)

// zeroWindow is never changed.
var zeroWindow [windowBytes + maxStoreBytes]byte

// window is the mapped part of the active segment. appender.mu guards it. The zero value has
// nothing mapped.
type window struct {
	mapped vfs.Window // nil if there is none
	end    int64      // the offset at which mapped ends
	failed bool       // the rest of this segment is written by system calls
}

// writeActive writes buf at the end of the log, into space that is allocated.
func (a *appender) writeActive(at int64) error {
	if a.opts.MapWrites && a.opts.Durability != Always {
		stored := a.store(at, min(windowBytes, a.opts.SegmentBytes))
		if stored {
			return nil
		}
	}
	_, err := a.active.File.WriteAt(a.buf, at)
	return err
}

// store copies buf into a window of the given size, and reports whether it has done so.
func (a *appender) store(at, size int64) bool {
	w, end := &a.window, at+int64(len(a.buf))
	if w.failed || len(a.buf) > maxStoreBytes || at-a.active.synced.Load() < size/busyShare {
		return false
	}
	var err error
	if end > w.end {
		err = w.move(a.active.File, at, min(a.allocated, (end/size+1)*size))
	}
	if err == nil {
		err = w.mapped.Store(a.buf, at)
	}
	if err != nil {
		w.close()
		w.failed = true
	}
	return err == nil
}

// move maps the unused bytes between two offsets. It writes zeros to them first: a full disk then
// answers with an error instead of a signal, and it is the cheapest way to get the pages.
func (w *window) move(file vfs.File, from, to int64) (err error) {
	w.close()
	windower, ok := file.(vfs.Windower)
	if !ok {
		return errors.ErrUnsupported
	}
	if _, err := file.WriteAt(zeroWindow[:to-from], from); err != nil {
		return err
	}
	w.mapped, err = windower.Window(from, to)
	if err == nil {
		w.end = to
	}
	return err
}

func (w *window) close() {
	if w.mapped != nil {
		w.mapped.Close()
	}
	w.mapped, w.end = nil, 0
}
