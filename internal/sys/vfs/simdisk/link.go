package simdisk

import (
	"syscall"

	"github.com/raftcask/raftcask/internal/sys/vfs"
)

// Link implements vfs.Linker.
func (m *Mem) Link(from, to string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	node, err := m.findLocked(from)
	if err != nil {
		return pathError("link", from, err)
	}
	dir, base, err := m.parentLocked(to)
	switch {
	case err != nil:
		return pathError("link", to, err)
	case node.isDir:
		return pathError("link", from, syscall.EPERM)
	case dir.entries[base] != nil:
		return pathError("link", to, syscall.EEXIST)
	}
	m.changeLocked(nameChange{dir, base, node})
	return nil
}

// SameFile implements vfs.Linker.
func (m *Mem) SameFile(a, b string) bool {
	m.mu.RLock()
	defer m.mu.RUnlock()
	first, err := m.findLocked(a)
	second, secondErr := m.findLocked(b)
	return err == nil && secondErr == nil && first == second
}

// Link implements vfs.Linker.
func (f *Faulty) Link(from, to string) error {
	return f.do(Op{Kind: OpLink, Name: from, To: to}, func() error { return vfs.Link(f.inner, from, to) })
}

// SameFile implements vfs.Linker. The hook does not see it.
func (f *Faulty) SameFile(a, b string) bool { return vfs.SameFile(f.inner, a, b) }
