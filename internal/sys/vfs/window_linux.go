package vfs

import (
	"errors"
	"io/fs"
	"os"
	"runtime/debug"
	"syscall"

	"golang.org/x/sys/unix"
)

// osWindow is a shared, writable map of a part of a file.
type osWindow struct {
	name string
	mem  []byte
	at   int64 // the offset of mem[0] in the file
}

// Window implements Windower.
func (f *osFile) Window(from, to int64) (Window, error) {
	w := &osWindow{name: f.f.Name(), at: from &^ int64(os.Getpagesize()-1)}
	err := f.control("mmap", func(fd uintptr) (err error) {
		w.mem, err = unix.Mmap(int(fd), w.at, int(to-w.at), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
		return err
	})
	if err != nil {
		return nil, err
	}
	// One call saves a fault for each page. Kernels before 5.14 do not know it, and answer EINVAL.
	if err := unix.Madvise(w.mem, unix.MADV_POPULATE_WRITE); err != nil && !errors.Is(err, unix.EINVAL) {
		w.Close()
		return nil, &fs.PathError{Op: "madvise", Path: w.name, Err: err}
	}
	return w, nil
}

// Store turns SIGBUS into an error. The kernel sends that signal if the disk is full or fails, or
// if the file has become shorter.
func (w *osWindow) Store(p []byte, off int64) (err error) {
	to := w.mem[off-w.at:][:len(p)]
	before := debug.SetPanicOnFault(true)
	defer func() {
		debug.SetPanicOnFault(before)
		if recover() != nil { // copy has no other reason to panic
			err = &fs.PathError{Op: "write to the map of", Path: w.name, Err: syscall.EIO}
		}
	}()
	copy(to, p)
	return nil
}

func (w *osWindow) Close() {
	_ = unix.Munmap(w.mem) // fails only for memory that is not a map
	w.mem = nil
}
