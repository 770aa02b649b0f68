package simdisk

import "math"

// SetLimit gives the disk a size. An operation that needs more space fails with ENOSPC, but a write
// first writes as many bytes as fit. Each file uses whole sectors up to its size, even for holes.
// Names cost nothing, and a removed file frees its space immediately. 0 removes the limit. A limit
// below the current use only stops growth. Clones have no limit.
func (m *Mem) SetLimit(bytes int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.limit = bytes
}

// Used returns how many bytes count against the limit.
func (m *Mem) Used() int64 {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return m.usedLocked()
}

// Free implements vfs.Spacer. It is known only for a disk with a limit.
func (m *Mem) Free(string) (bytes int64, known bool) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return max(m.limit-m.usedLocked(), 0), m.limit > 0
}

func (m *Mem) usedLocked() int64 { return m.root.used(map[*inode]bool{}) }

// used counts a file with several names once.
func (n *inode) used(seen map[*inode]bool) int64 {
	if seen[n] {
		return 0
	}
	seen[n] = true
	sum := wholeSectors(n.data.size)
	for _, child := range n.entries {
		sum += child.used(seen)
	}
	return sum
}

func wholeSectors(bytes int64) int64 {
	return (bytes + sectorBytes - 1) / sectorBytes * sectorBytes
}

// roomLocked returns how many bytes would be free if node had the given size. The result is
// negative if the disk is too small for that.
func (m *Mem) roomLocked(node *inode, size int64) int64 {
	if m.limit == 0 {
		return math.MaxInt64
	}
	return m.limit - m.usedLocked() + wholeSectors(node.data.size) - wholeSectors(size)
}

// fitsLocked returns how many of n bytes can be written at an offset of the file. Existing bytes
// can always be overwritten.
func (m *Mem) fitsLocked(node *inode, off int64, n int) int {
	last := max(wholeSectors(node.data.size), m.roomLocked(node, 0)/sectorBytes*sectorBytes)
	return int(min(int64(n), max(0, last-off)))
}
