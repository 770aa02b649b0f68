package simdisk

import (
	"maps"
	"math/rand/v2"
	"slices"
)

// SyncDir implements FS: it makes all earlier changes of names in dir durable.
//
// If a file was renamed from another directory into dir, only its new name becomes durable: after a
// power loss, the old name may be there too. A sync of the old directory makes the whole rename
// durable, because otherwise the file could lose both names. Real journals promise more, but
// callers should not need that.
func (m *Mem) SyncDir(dir string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	node, err := m.findDirLocked(dir)
	if err != nil {
		return pathError("sync", dir, err)
	}
	if m.clean[node] {
		return nil
	}
	m.pending = splitRenames(m.pending, node)

	// Go from the newest operation to the oldest. Each operation in dir becomes durable. If an
	// operation becomes durable, so do all earlier ones on the same names, because the operations
	// on a name must keep their order.
	keep := make([]bool, len(m.pending)) // whether each operation stays pending
	done := make(map[nameKey]bool)
	for i, op := range slices.Backward(m.pending) {
		keep[i] = !slices.ContainsFunc(op, func(c nameChange) bool { return c.dir == node || done[c.key()] })
		if keep[i] {
			continue
		}
		for _, c := range op {
			done[c.key()] = true
		}
	}
	var rest []dirOp
	for i, op := range m.pending {
		if keep[i] {
			rest = append(rest, op)
			continue
		}
		for _, c := range op {
			setName(c.dir.durable, c.name, c.node)
		}
	}
	m.pending = rest
	return nil
}

// FailSync simulates a failed sync of a file or a directory on Linux. The kernel then considers the
// data clean, although it is not on the disk. So later syncs skip a page until somebody writes to
// it again, and skip a directory until one of its names changes.
func (m *Mem) FailSync(name string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	node, err := m.findLocked(name)
	switch {
	case err != nil:
	case node.isDir:
		m.clean[node] = true
	default:
		node.data.failSync()
	}
}

// nameKey is one name in one directory.
type nameKey struct {
	dir  *inode
	name string
}

func (c nameChange) key() nameKey { return nameKey{c.dir, c.name} }

// splitRenames splits each rename of a file from another directory into dir. Of the two resulting
// operations, the first adds the new name, and the second removes the old one.
func splitRenames(ops []dirOp, dir *inode) []dirOp {
	var out []dirOp
	for _, op := range ops {
		if len(op) == 2 && op[0].dir == dir && op[1].dir != dir && !op[0].node.isDir {
			out = append(out, op[:1:1], op[1:])
			continue
		}
		out = append(out, op)
	}
	return out
}

// CrashClone returns what a machine might find after a power loss at this moment. m does not
// change.
//
// Everything that was synced is there. The rest is decided at random, each item by itself:
//   - each 512-byte sector written since the last Sync of its file is old or new;
//   - the size of each file is that of its last Sync, or the current one (holes read as zeros);
//   - each unsynced directory operation, such as a rename, is kept or lost as a whole. If one is
//     lost, the later ones on the same names are lost too.
//
// If rng is nil, all of that is lost. Locks are free, and everything in the clone counts as synced.
func (m *Mem) CrashClone(rng *rand.Rand) *Mem {
	c := m.KillClone()
	lost := make(map[nameKey]bool)
	for _, op := range c.pending {
		survives := rng != nil && rng.IntN(2) == 0 && !slices.ContainsFunc(op, func(change nameChange) bool { return lost[change.key()] })
		for _, change := range op {
			if survives {
				setName(change.dir.durable, change.name, change.node)
			} else {
				lost[change.key()] = true
			}
		}
	}
	c.pending, c.clean = nil, make(map[*inode]bool)
	seen := make(map[*inode]bool) // a renamed file can have two names
	var restart func(n *inode)
	restart = func(n *inode) {
		if seen[n] {
			return
		}
		seen[n] = true
		if !n.isDir {
			n.data.crash(rng)
			return
		}
		n.entries = maps.Clone(n.durable)
		for _, name := range slices.Sorted(maps.Keys(n.entries)) { // in order, so that the same rng gives the same clone
			restart(n.entries[name])
		}
	}
	restart(c.root)
	return c
}

// KillClone returns what the next process finds after a kill -9. Everything written is there, but a
// power loss may still take what was not synced. Locks are free.
func (m *Mem) KillClone() *Mem {
	m.mu.RLock()
	defer m.mu.RUnlock()
	clones := make(map[*inode]*inode)
	var clone func(n *inode) *inode
	clone = func(n *inode) *inode {
		if n == nil || clones[n] != nil {
			return clones[n]
		}
		c := newDir()
		c.isDir, c.data = n.isDir, n.data.clone()
		clones[n] = c
		for name, child := range n.entries {
			c.entries[name] = clone(child)
		}
		for name, child := range n.durable {
			c.durable[name] = clone(child)
		}
		return c
	}
	k := &Mem{root: clone(m.root), locks: make(map[*inode]bool), clean: make(map[*inode]bool)}
	for _, op := range m.pending {
		var changes dirOp
		for _, c := range op {
			changes = append(changes, nameChange{clone(c.dir), c.name, clone(c.node)})
		}
		k.pending = append(k.pending, changes)
	}
	for dir := range m.clean {
		k.clean[clone(dir)] = true
	}
	return k
}
