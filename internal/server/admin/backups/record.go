package backups

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/cluster"
	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/sys/lastbackup"
	"github.com/raftcask/raftcask/internal/sys/vfs"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

const (
	// storeTime limits the wait for the cluster, so that the client of a backup does not time out.
	storeTime = 2 * time.Second
	// storePause follows a failed attempt to store the time from the file.
	storePause = 10 * time.Second
	// maxSkew is how far a stored time may be ahead of this node's view of the cluster's clock.
	maxSkew = time.Minute
)

// errLevel is no reason to raise the level: a backup must leave the downgrade window open.
var errLevel = errors.New("the feature level is too low")

// Recorder stores the time of the last backup in the cluster, so that the time outlasts the node
// that served the backup. Until the cluster takes it, the time waits in a file of that node
// (package lastbackup). The methods are safe for concurrent use.
type Recorder struct {
	Node *cluster.Node
	// Exec runs the node's own commands, so a backup's user needs no right to write.
	Exec func(context.Context, []command.Call) []command.Reply
	FS   vfs.FS // has Dir
	Dir  string // the data directory
	Log  *slog.Logger

	writing sync.Mutex // held while the file changes
}

// Record notes that a backup through this node has just ended.
func (r *Recorder) Record(ctx context.Context) error {
	if err := r.store(ctx, r.Node.Group().Now()); err == nil {
		return nil
	}
	r.writing.Lock()
	defer r.writing.Unlock()
	return lastbackup.Record(r.FS, r.Dir)
}

// Run moves the time from the file into the cluster whenever there is one, until ctx ends.
func (r *Recorder) Run(ctx context.Context) {
	var moved time.Time // in case the file cannot be removed
	for wait.For(ctx, checkEvery) {
		ended := lastbackup.Time(r.Dir)
		if ended.IsZero() || ended.Equal(moved) {
			continue
		}
		err := r.store(ctx, ended)
		if err == nil {
			moved = ended
			r.writing.Lock()
			err = lastbackup.Forget(r.Dir, ended)
			r.writing.Unlock()
		}
		if err != nil && !errors.Is(err, errLevel) {
			r.Log.Debug("the time of the last backup stays in the data directory", "error", err)
			wait.For(ctx, storePause)
		}
	}
}

// store returns nil once this node's data has a backup that is at least as recent.
func (r *Recorder) store(ctx context.Context, ended time.Time) error {
	group := r.Node.Group()
	if group.Level() < keyspace.LevelLastBackup {
		return errLevel
	}
	ctx, cancel := context.WithTimeout(ctx, storeTime)
	defer cancel()
	// A time in the future comes from a wrong clock. It must not hide the backups that follow.
	if now := group.Now(); ended.After(now) {
		ended = now
	}
	own := keyspace.Backup{ClusterID: r.Node.ClusterID(), Node: datadir.NameOf(r.Node.ID()), Ended: ended.UTC().Truncate(time.Second)}
	for {
		old, err := group.Store().Get(keyspace.LastBackup)
		if err != nil && !errors.Is(err, engine.ErrNotFound) {
			return fmt.Errorf("read the stored time: %w", err)
		}
		stored := keyspace.ParseBackup(old, own.ClusterID).Ended
		if !stored.Before(own.Ended) && !stored.After(group.Now().Add(maxSkew)) {
			return nil
		}
		if err := r.replace(ctx, old, own.Format()); err != nil {
			return err
		}
	}
}

// replace writes the value unless another node has changed the old one, which is nil if there was
// none. Either way, this node's data is up to date afterwards.
func (r *Recorder) replace(ctx context.Context, old, value []byte) error {
	set, _ := command.Find([]byte("set"))
	args := [][]byte{[]byte(set.Name), keyspace.LastBackup, value}
	if old == nil {
		args = append(args, []byte("NX"))
	} else {
		args = append(args, []byte("IFEQ"), old)
	}
	if reply := r.Exec(ctx, []command.Call{{Spec: set, Args: args}})[0]; reply.IsErr() {
		return errors.New(reply.Text())
	}
	return errors.Join(r.Node.CatchUp(ctx), ctx.Err())
}
