package datadir

import (
	"context"
	"errors"
	"log/slog"

	"github.com/raftcask/raftcask/bitcask"
	"github.com/raftcask/raftcask/internal/sys/vfs"
)

// RestoreAndReplay is Restore for a backup that has later log entries. After the copy it calls
// replay, which appends and commits them.
func RestoreAndReplay(ctx context.Context, backup, dir, nodeID string, replay func(*bitcask.Store) error) (*Recovery, error) {
	return Computer{}.RestoreAndReplay(ctx, backup, dir, nodeID, replay)
}

// RestoreAndReplay is the function RestoreAndReplay on this computer.
func (c Computer) RestoreAndReplay(ctx context.Context, backup, dir, nodeID string, replay func(*bitcask.Store) error) (*Recovery, error) {
	return c.restore(dir, nodeID, func(fs vfs.FS, to string) error {
		options := &bitcask.Options{FS: fs, Replicated: true, Logger: slog.New(slog.DiscardHandler)}
		if _, err := bitcask.Restore(ctx, backup, to, options); err != nil {
			return err
		}
		store, err := bitcask.Open(to, options)
		if err != nil {
			return err
		}
		return errors.Join(replay(store), store.Close())
	})
}
