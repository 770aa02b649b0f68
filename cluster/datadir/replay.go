package datadir

import (
	"context"
	"errors"
	"log/slog"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/internal/sys/vfs"
)

// RestoreAndReplay is Restore for a backup that has later log entries. After the copy it calls
// replay, which appends and commits them.
func (c Computer) RestoreAndReplay(ctx context.Context, backup, dir, nodeID string, replay func(*engine.Store) error) (*Recovery, error) {
	return c.restore(dir, nodeID, func(fs vfs.FS, to string) error {
		options := &engine.Options{FS: fs, Replicated: true, Logger: slog.New(slog.DiscardHandler)}
		if _, err := engine.Restore(ctx, backup, to, options); err != nil {
			return err
		}
		store, err := engine.Open(to, options)
		if err != nil {
			return err
		}
		return errors.Join(replay(store), store.Close())
	})
}
