// Package backups is the node's part of "raftcask backup". The node holds a checkpoint for a
// connection, and serves its bytes. The client decides what to copy, and verifies it. By the index
// it sees whether the cluster takes writes, to which it yields.
//
//	RAFTCASK BACKUP                              → the node, its cluster, and the checkpoint, as JSON
//	RAFTCASK BACKUP-READ segment offset length   → bytes; fewer at the end of the segment
//	RAFTCASK BACKUP-READ … WITHINDEX             → the bytes, and the index of the last applied entry
//	RAFTCASK BACKUP-DONE                         → the backup counts as the last one (record.go)
//
// A continuous backup asks for the next entries only when it has stored the earlier ones. So once
// it has sent BACKUP-DONE on the connection that follows the log, its requests show its lag
// (lag.go).
//
// A checkpoint keeps the files that merges have replaced, so none is held without a limit. Each has
// a goroutine that releases it when the connection closes, when the client stalls or is too slow,
// or when the store needs the space.
package backups

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/cluster"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

const (
	// MaxReadBytes limits one read.
	MaxReadBytes = 1 << 20

	maxRunning  = 4               // backups of one node at a time
	maxSilence  = 5 * time.Minute // between two reads; a client may be checking a segment that it has
	maxDuration = 24 * time.Hour

	checkEvery = time.Second           // how often the limits are checked
	retryPause = 10 * time.Millisecond // while the node waits for a leader
)

// ErrNoLeader means that the node may lack acknowledged writes.
var ErrNoLeader = errors.New("no leader confirms that this node is up to date")

var errNone = errors.New("no backup runs on this connection: begin one with RAFTCASK BACKUP")

// Connection identifies a client connection. It is closed when the connection is.
type Connection = <-chan struct{}

// Keeper holds the checkpoints of the running backups. Set the exported fields before the first
// call. Its methods are safe for concurrent use, but a connection makes one call at a time.
type Keeper struct {
	Store   *engine.Store
	CatchUp func(context.Context) error // see cluster.Node.CatchUp
	Dir     string                      // the data directory
	Log     *slog.Logger

	watchers sync.WaitGroup

	mu      sync.Mutex
	backups map[Connection]*backup
	running int       // backups that hold a checkpoint, or wait for one
	stored  time.Time // the moment that Stored has recorded last
}

// backup is the latest backup of a connection.
type backup struct {
	mu         sync.Mutex // held during a read, so that the files stay open
	checkpoint *engine.Checkpoint
	began      time.Time
	lastRead   time.Time
	ended      error // why checkpoint is nil
}

// Begin takes a checkpoint that has every write that was acknowledged before the call, and returns
// its description. The checkpoint replaces an earlier one of the connection.
func (k *Keeper) Begin(ctx context.Context, conn Connection) (json.RawMessage, error) {
	b := k.backupOf(conn)
	b.mu.Lock()
	k.releaseLocked(b, errNone)
	b.mu.Unlock()
	if !k.count(+1) {
		return nil, fmt.Errorf("%d backups of this node are running, which is the limit: try later, or use another node", maxRunning)
	}
	checkpoint, err := k.currentCheckpoint(ctx)
	if err != nil {
		k.count(-1)
		return nil, err
	}
	description, err := checkpoint.Describe()
	b.mu.Lock()
	defer b.mu.Unlock()
	b.checkpoint, b.began, b.lastRead = checkpoint, time.Now(), time.Now()
	select {
	case <-conn: // its watcher may have ended already
		err = errors.New("the connection was closed")
	default:
	}
	if err != nil {
		k.releaseLocked(b, errNone)
	}
	return description, err
}

// Read returns a part of a segment of the connection's checkpoint.
func (k *Keeper) Read(conn Connection, segment uint32, offset int64, length int) (data []byte, err error) {
	err = k.use(conn, func(b *backup) error {
		b.lastRead, data = time.Now(), make([]byte, length)
		n, err := b.checkpoint.ReadSegment(segment, data, offset)
		data = data[:n]
		return err
	})
	return data, err
}

// Done releases the connection's checkpoint, of which the client has a verified copy.
func (k *Keeper) Done(conn Connection) error {
	return k.use(conn, func(b *backup) error {
		k.Log.Info("a backup is complete", "index", b.checkpoint.Index(), "took", time.Since(b.began).Round(time.Millisecond))
		k.releaseLocked(b, errNone)
		return nil
	})
}

// Wait returns when all checkpoints are released. The caller must have closed all connections.
func (k *Keeper) Wait() { k.watchers.Wait() }

// backupOf returns the state of a connection. The first call starts its watcher.
func (k *Keeper) backupOf(conn Connection) *backup {
	k.mu.Lock()
	defer k.mu.Unlock()
	b := k.backups[conn]
	if b == nil {
		if k.backups == nil {
			k.backups = make(map[Connection]*backup)
		}
		b = &backup{ended: errNone}
		k.backups[conn] = b
		k.watchers.Go(func() { k.watch(conn, b) })
	}
	return b
}

// use calls fn if the connection holds a checkpoint.
func (k *Keeper) use(conn Connection, fn func(*backup) error) error {
	k.mu.Lock()
	b := k.backups[conn]
	k.mu.Unlock()
	if b == nil {
		return errNone
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.checkpoint == nil {
		return b.ended
	}
	return fn(b)
}

// count changes the number of running backups, unless that would exceed the limit.
func (k *Keeper) count(change int) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.running+change > maxRunning {
		return false
	}
	k.running += change
	return true
}

// currentCheckpoint waits until the store has applied what the leader had when it was asked.
func (k *Keeper) currentCheckpoint(ctx context.Context) (*engine.Checkpoint, error) {
	for {
		var behind *cluster.BehindError
		switch err := k.CatchUp(ctx); {
		case err == nil:
			return k.Store.Checkpoint()
		case errors.As(err, &behind):
			return nil, fmt.Errorf("this node is %d entries behind its leader: try later, or use another node", behind.ReadIndex-behind.Applied)
		case !wait.For(ctx, retryPause):
			return nil, fmt.Errorf("%w: %w", ErrNoLeader, err)
		}
	}
}

// watch enforces the limits until the connection closes.
func (k *Keeper) watch(conn Connection, b *backup) {
	ticker := time.NewTicker(checkEvery)
	defer ticker.Stop()
	for closed := false; !closed; {
		select {
		case <-conn:
			closed = true
		case <-ticker.C:
		}
		b.mu.Lock()
		if reason := k.reasonToEndLocked(b, closed); reason != "" {
			k.Log.Warn("a backup was aborted before it was complete", "reason", reason)
			k.releaseLocked(b, errors.New("the node has ended the backup: "+reason))
		}
		b.mu.Unlock()
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	delete(k.backups, conn)
}

func (k *Keeper) reasonToEndLocked(b *backup, closed bool) string {
	switch {
	case b.checkpoint == nil:
		return ""
	case closed:
		return "the connection was closed"
	case time.Since(b.lastRead) > maxSilence:
		return fmt.Sprintf("the client read nothing for %v", maxSilence)
	case time.Since(b.began) > maxDuration:
		return fmt.Sprintf("it took longer than %v", maxDuration)
	case b.checkpoint.KeepsSpace() && k.Store.Stats().DiskFull:
		return "the disk is full, and writers need the space of files that the backup kept"
	}
	return ""
}

// releaseLocked releases the checkpoint, if there is one. The caller must hold b.mu.
func (k *Keeper) releaseLocked(b *backup, why error) {
	if b.checkpoint != nil {
		b.checkpoint.Release()
		b.checkpoint, b.ended = nil, why
		k.count(-1)
	}
}
