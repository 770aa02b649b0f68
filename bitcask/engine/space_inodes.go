package engine

import (
	"cmp"
	"errors"
	"fmt"
	iofs "io/fs"
	"path/filepath"
	"slices"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
)

// A volume or a quota can run out of inodes while it has space. So the merge reserve includes some
// empty files, which are removed while it is lent.
//
// While inodes are scarce, the store spends them on its log: segments get their full size, missing
// hints wait, and existing hints give way to new segments.
const (
	// rotationFiles are the next segment and the next manifest.
	rotationFiles = 2
	// spareFiles are enough for two rotations, and for a merge with its hint.
	spareFiles = 6
	// plentyFiles end a scarcity. They are more than giving up a hint frees, so that the store does
	// not make the same hint again and again.
	plentyFiles = 16
)

func (r *reserves) spareName(i int) string {
	return filepath.Join(r.path, fmt.Sprint(reserveName, "-", i))
}

// setSparesLocked creates or removes spare files until there are so many. It takes over those of an
// earlier process, and ends at the first one that it cannot create.
func (r *reserves) setSparesLocked(count int) error {
	for ; r.spares > count; r.spares-- {
		_ = r.fs.Remove(r.spareName(r.spares)) // the step that needs the inode finds out
	}
	for ; r.spares < count; r.spares++ {
		f, err := r.fs.Create(r.spareName(r.spares + 1))
		if err == nil {
			_ = f.Close() // nothing was written
		} else if !errors.Is(err, iofs.ErrExist) {
			return err
		}
	}
	return nil
}

// keepSparesLocked makes as many of the spare files as there are inodes for. A tiny store does
// without them.
func (r *reserves) keepSparesLocked() {
	if r.mergeBytes >= mib {
		_ = r.setSparesLocked(spareFiles) // writes can go on with fewer
	}
}

// spendSpares frees the inodes for one rotation.
func (r *reserves) spendSpares() {
	r.mu.Lock()
	defer r.mu.Unlock()
	_ = r.setSparesLocked(max(r.spares-rotationFiles, 0)) // only creating can fail
}

// haveInodes reports whether a rotation can create its files.
func (r *reserves) haveInodes() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.lent.Load() {
		return false
	}
	enough := r.canCreateLocked(rotationFiles)
	if !enough {
		r.scarceInodes.Store(true)
	}
	return enough
}

// inodesStayScarce ends a scarcity if there are plenty of inodes again, and reports whether it
// lasts.
func (r *reserves) inodesStayScarce() bool {
	if !r.scarceInodes.Load() {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	scarce := r.lent.Load() || !r.canCreateLocked(plentyFiles)
	r.scarceInodes.Store(scarce)
	return scarce
}

// canCreateLocked reports whether there are inodes for so many files, beside the spare ones.
func (r *reserves) canCreateLocked(files int) bool {
	r.keepSparesLocked()
	kept := r.spares
	err := r.setSparesLocked(kept + files)
	_ = r.setSparesLocked(kept) // only creating can fail
	return !disk.IsNoSpace(err)
}

// freeInodes gives up hints until a rotation can create its files. It begins with the smallest
// segments, which Open reads fastest.
func (m *merges) freeInodes() {
	r := &m.store.reserves
	segments := disk.ByID(m.store.visible.liveSegments())
	slices.SortStableFunc(segments, func(a, b *segment) int { return cmp.Compare(a.Size.Load(), b.Size.Load()) })
	for _, seg := range segments {
		if r.lent.Load() || r.haveInodes() {
			return
		}
		m.dropHint(seg)
	}
}
