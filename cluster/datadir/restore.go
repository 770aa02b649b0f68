package datadir

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"uuid"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/cluster/internal/saferaft"
	"github.com/raftcask/raftcask/fsm"
	"github.com/raftcask/raftcask/internal/sys/vfs"
)

// Restore makes dir the data directory of the only member of a new cluster. The directory must be
// missing or empty. Restore copies the contents of backup into it as a snapshot, and verifies every
// checksum. The parameter backup is the result of engine.Store.Backup, or a store, for example
// from engine.Salvage. nodeID is the node's id; if it is empty, one is generated. After an error,
// dir is empty or missing again. If the process is killed, no node starts from the unfinished
// directory, and the next Restore begins anew there.
//
// Other nodes join, and receive that snapshot. Giving the backup to several nodes would be faster,
// but they would have to make sure that all have the same one.
func (c Computer) Restore(ctx context.Context, backup, dir, nodeID string) (*Recovery, error) {
	return c.restore(dir, nodeID, func(fs vfs.FS, to string) error { return copyStore(ctx, fs, backup, to) })
}

// RestoreArchive is Restore for the archive of a backup. It reads the archive to its end.
func (c Computer) RestoreArchive(ctx context.Context, archive io.Reader, dir, nodeID string) (*Recovery, error) {
	return c.restore(dir, nodeID, func(fs vfs.FS, to string) error {
		_, err := engine.RestoreArchive(ctx, archive, to, &engine.Options{FS: fs})
		return err
	})
}

// restore calls fill to make the node's store.
func (c Computer) restore(dir, nodeID string, fill func(fs vfs.FS, to string) error) (r *Recovery, err error) {
	fs := c.Host.Disk()
	if err := refuseContent(fs, dir); err != nil && !isHalfRestored(fs, dir) { // check first, because a directory in use must not get a lock file
		return nil, err
	}
	made := c.missingDirs(dir)
	lock, err := Lock(fs, dir)
	if err != nil {
		return nil, err
	}
	defer func() { _ = lock.Close() }() // it holds no data
	stillHeld, err := c.watchLock(dir)
	if err == nil && isHalfRestored(fs, dir) {
		err = removeRestored(fs, dir)
	}
	if err = errors.Join(err, refuseContent(fs, dir)); err != nil {
		return nil, err
	}
	if r, err = c.restoreInto(dir, nodeID, fill); err == nil {
		return r, nil
	}
	// If somebody has emptied or replaced the directory meanwhile, its files belong to another
	// process.
	if !stillHeld() {
		return nil, err
	}
	return nil, errors.Join(err, undoRestore(fs, dir, made))
}

// watchLock returns a function that reports whether dir still has its present lock file.
func (c Computer) watchLock(dir string) (same func() bool, err error) {
	if !c.isReal() {
		return func() bool { return true }, nil // only real files have an identity
	}
	held, err := os.Stat(filepath.Join(dir, dirLock))
	return func() bool {
		now, err := os.Stat(filepath.Join(dir, dirLock))
		return err == nil && os.SameFile(held, now)
	}, err
}

func refuseContent(fs vfs.FS, dir string) error {
	found, err := firstContent(fs, dir, "")
	if found != "" {
		return fmt.Errorf("%w: %s is not empty: it holds %s", ErrRefused, dir, found)
	}
	return err
}

// isHalfRestored reports whether a restore has begun in dir, and has not ended. No node has run
// there.
func isHalfRestored(fs vfs.FS, dir string) bool {
	if found, _ := firstContent(fs, dir, ""); found == IdentityFile+".tmp" {
		return true
	}
	s, err := readIdentity(fs, dir, "")
	return err == nil && s.cur.Recovering && !s.cur.Started
}

// undoRestore removes the files of a failed restore, and then those of the directories in made that
// are empty.
func undoRestore(fs vfs.FS, dir string, made []string) error {
	if err := removeRestored(fs, dir); err != nil {
		return err
	}
	if runtime.GOOS == "windows" { // it cannot remove a held lock file, and the next restore ignores that file
		return nil
	}
	if err := vfs.RemoveAll(fs, filepath.Join(dir, dirLock)); err != nil {
		return err
	}
	for _, d := range made {
		_ = fs.Remove(d) // it stays if somebody has put a file into it
	}
	return nil
}

// removeRestored removes what a restore writes. The identity goes after the data, because it marks
// the directory as unfinished.
func removeRestored(fs vfs.FS, dir string) error {
	files, err := vfs.Contents(fs, storeDir(dir)) // it had none before
	if err != nil {
		return err
	}
	for i, name := range files {
		files[i] = filepath.Join(storeDir(""), name)
	}
	for _, name := range append(files, filepath.Join(Group(""), votesFile), IdentityFile+".tmp") {
		if err := vfs.RemoveAll(fs, filepath.Join(dir, name)); err != nil {
			return err
		}
	}
	for _, d := range []string{storeDir(dir), Group(dir)} {
		_ = fs.SyncDir(d) // it may not exist; at worst, a power cut leaves files that the next restore refuses
	}
	return vfs.RemoveAll(fs, filepath.Join(dir, IdentityFile))
}

// restoreInto does the work of restore. The caller holds the lock of dir.
func (c Computer) restoreInto(dir, nodeID string, fill func(fs vfs.FS, to string) error) (*Recovery, error) {
	fs := c.Host.Disk()
	ids, err := readIdentity(fs, dir, nodeID)
	if err != nil {
		return nil, err
	}
	// Mark the directory as unfinished in the same step in which it gets its id. Without the mark,
	// a node could start there and create an empty cluster.
	if err := ids.Update(func(id *Identity) error {
		id.name(nodeID)
		id.ClusterID, id.Recovering = uuid.New().String(), true
		return nil
	}); err != nil {
		return nil, err
	}
	group := Group(dir)
	if err := vfs.MakeDir(fs, group); err != nil {
		return nil, err
	}
	if err := fill(fs, storeDir(dir)); err != nil {
		return nil, err
	}
	o, err := c.openOffline(dir, func(vfs.FS, string) (io.Closer, error) { return io.NopCloser(nil), nil })
	if err != nil {
		return nil, err
	}
	r, err := o.finishRestore(group)
	return r, errors.Join(err, o.close())
}

// finishRestore adds Raft's files to the data, and then allows the node to start.
func (o *offline) finishRestore(group string) (*Recovery, error) {
	if err := o.identity.Promise(LevelOf(o.store)); err != nil {
		return nil, err
	}
	if err := o.renewStore(); err != nil {
		return nil, err
	}
	if err := o.beginWithSnapshot(); err != nil {
		return nil, err
	}
	if err := o.fs.SyncDir(group); err != nil { // raft.db is new
		return nil, err
	}
	if err := o.identity.Update(func(id *Identity) error { id.Recovering, id.Started = false, true; return nil }); err != nil {
		return nil, err
	}
	return o.inspect()
}

// copyStore copies a backup, or a store. It refuses a store whose last entries are not known to be
// committed: clients may have got an OK for them, and the copy would lack them.
func copyStore(ctx context.Context, fs vfs.FS, from, to string) error {
	options := &engine.Options{FS: fs, Logger: slog.New(slog.DiscardHandler)}
	_, err := engine.Restore(ctx, from, to, options)
	if !errors.Is(err, engine.ErrNoBackup) {
		return err
	}
	s, err := engine.OpenReadOnly(from, options)
	if err != nil {
		return err
	}
	if beyond := s.Uncommitted(); beyond > 0 {
		index, _ := s.Applied()
		err = fmt.Errorf("%w: %s is the store of a node, and its entries after entry %d (%d in all) may not be committed, though clients may have got an OK for them; "+
			"if you have the node's whole data directory, use \"raftcask recover DIR\"; otherwise copy the store first: \"raftcask cask salvage\" keeps the values that these entries set, \"raftcask cask backup\" leaves the entries out",
			ErrRefused, from, index, beyond)
	} else {
		err = copyApplied(ctx, s, to)
	}
	return errors.Join(err, s.Close())
}

func copyApplied(ctx context.Context, s *engine.Store, to string) error {
	c, err := s.Checkpoint()
	if err != nil {
		return err
	}
	defer c.Release()
	return c.CopyTo(ctx, to)
}

// beginWithSnapshot creates a snapshot of the applied data, with this node as the only member, and
// sets raft's term.
func (o *offline) beginWithSnapshot() error {
	index, term := o.store.Applied()
	if index == 0 {
		return fmt.Errorf("%w: there is nothing in it", ErrRefused)
	}
	if term == 0 {
		// The data comes from an embedded store or from salvage. Raft has no term 0, so add an
		// entry of term 1.
		index, term = index+1, 1
		if err := o.logs.StoreLog(&raft.Log{Index: index, Term: term, Type: raft.LogNoop}); err != nil {
			return err
		}
		if err := o.store.Commit(index); err != nil {
			return err
		}
	}
	if err := o.skipIndexes(); err != nil {
		return err
	}
	members := raft.Configuration{Servers: []raft.Server{saferaft.Voter(o.identity.Get().ID)}}
	if err := fsm.NewSnapshotStore(o.logs).Begin(members); err != nil {
		return fmt.Errorf("save the first snapshot: %w", err)
	}
	return o.stable.SetTerm(max(term, o.stable.Term()) + 1)
}

// commit adds an entry after the last applied one, in the same term.
func (o *offline) commit(batch *engine.Batch) error {
	index, term := o.store.Applied()
	if err := o.logs.StoreLog(&raft.Log{Index: index + 1, Term: term, Type: raft.LogCommand, Data: batch.Bytes()}); err != nil {
		return err
	}
	return o.store.Commit(index + 1)
}
