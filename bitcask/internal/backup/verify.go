package backup

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
	"github.com/raftcask/raftcask/bitcask/internal/repair"
	"github.com/raftcask/raftcask/internal/sys/vfs"
)

// Verify checks all generations of a backup directory, or the store or single backup in dir. It
// reads a sound file once, however many generations share it. The counts are those of the newest
// generation.
func Verify(ctx context.Context, fs vfs.FS, dir string) (all repair.VerifyReport, _ error) {
	h, err := ReadHistory(fs, dir)
	switch {
	case err != nil:
		return all, err
	case h == nil:
		return repair.Verify(ctx, fs, dir, nil)
	case len(h.Generations) == 0:
		return all, fmt.Errorf("%w: its first generation is not complete", disk.ErrNoBackup)
	}
	sound := map[disk.UID]string{} // a file of a later generation, whose segment is at least as long
	for i, g := range slices.Backward(h.Generations) {
		path, read := filepath.Join(dir, g.Name()), map[disk.UID]string{}
		report, err := repair.Verify(ctx, fs, path, func(seg *disk.Segment) bool {
			if name, ok := sound[seg.UID]; ok && vfs.SameFile(fs, name, seg.Name) {
				return true
			}
			read[seg.UID] = seg.Name
			return false
		})
		if errors.Is(err, disk.ErrNoStore) {
			report.Damage, err = []disk.Damage{{File: filepath.Join(path, disk.ManifestName), Reason: "it is missing"}}, nil
		}
		if err != nil {
			return all, err
		}
		for uid, name := range read {
			if !slices.ContainsFunc(report.Damage, func(d disk.Damage) bool { return d.File == name }) {
				sound[uid] = name
			}
		}
		if i == len(h.Generations)-1 {
			all = report
		} else {
			all.Damage = append(all.Damage, report.Damage...)
		}
	}
	return all, nil
}

// checkWhole returns ErrCorrupt unless a generation can be restored.
func checkWhole(ctx context.Context, fs vfs.FS, dir string) error {
	report, err := repair.Verify(ctx, fs, dir, nil)
	switch {
	case errors.Is(err, disk.ErrNoStore):
		return fmt.Errorf("%w: %s has no manifest", disk.ErrCorrupt, dir)
	case err == nil && len(report.Damage) > 0:
		return fmt.Errorf("%w: %s", disk.ErrCorrupt, report.Damage[0])
	}
	return err
}
