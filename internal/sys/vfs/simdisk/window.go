package simdisk

import (
	"errors"
	"fmt"
	"syscall"

	"github.com/raftcask/raftcask/internal/sys/vfs"
)

// Window implements vfs.Windower.
func (f *memFile) Window(from, to int64) (vfs.Window, error) {
	if err := f.check("mmap", true, from); err != nil {
		return nil, err
	}
	return &memWindow{file: f, from: from, to: to}, nil
}

type memWindow struct {
	file     *memFile
	from, to int64
}

// Store never makes the file longer: beyond the end, a real map causes a fault.
func (w *memWindow) Store(p []byte, off int64) error {
	f, end := w.file, off+int64(len(p))
	if off < w.from || end > w.to {
		panic(fmt.Sprintf("simdisk: bytes %d to %d are outside the window from %d to %d", off, end, w.from, w.to))
	}
	f.m.mu.Lock()
	defer f.m.mu.Unlock()
	if end > f.node.data.size {
		return pathError("write to the map of", f.name, syscall.EIO)
	}
	f.node.data.write(p, off)
	return nil
}

func (w *memWindow) Close() { w.to = w.from }

// Window implements vfs.Windower if the wrapped file does. The hook sees it as OpMap.
func (f *faultyFile) Window(from, to int64) (vfs.Window, error) {
	if fault := f.fs.fault(Op{Kind: OpMap, Name: f.name, Len: int(to - from)}); fault != nil {
		return nil, fault.err()
	}
	file, ok := f.inner.(vfs.Windower)
	if !ok {
		return nil, errors.ErrUnsupported
	}
	inner, err := file.Window(from, to)
	if err != nil {
		return nil, err
	}
	return &faultyWindow{Window: inner, file: f}, nil
}

type faultyWindow struct {
	vfs.Window
	file *faultyFile
}

func (w *faultyWindow) Store(p []byte, off int64) error {
	_, err := w.file.transfer(OpStore, p, off, func(p []byte, off int64) (int, error) {
		return len(p), w.Window.Store(p, off)
	})
	return err
}
