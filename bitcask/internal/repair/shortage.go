package repair

import "github.com/raftcask/raftcask/internal/sys/vfs"

// shortageWatch remembers that a file could not be opened for lack of descriptors. A salvage goes on
// without the files that it cannot open, so its copy would lack intact data.
type shortageWatch struct {
	vfs.FS
	err error
}

func (w *shortageWatch) OpenRead(name string) (vfs.File, error) {
	file, err := w.FS.OpenRead(name)
	if vfs.IsOutOfDescriptors(err) {
		w.err = err
	}
	return file, err
}
