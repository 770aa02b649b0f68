package datadir

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/internal/sys/vfs"
)

const (
	dirLock = "LOCK"
	// PeersFile has the addresses of the other nodes. With it a node finds its cluster again when
	// its seeds are gone.
	PeersFile = "peers.json"
)

// Group returns the directory of the only group that a node has today.
func Group(dir string) string { return filepath.Join(dir, groupsDir, "0000") }

// Lock locks the data directory for this process, and creates it if it is missing. Call it before
// anything else is written there: otherwise two processes that start for the first time would
// create two identities. If another process has the directory, the error is engine.ErrLocked. If
// the directory belongs to an engine, the error is ErrRefused.
func Lock(fs vfs.FS, dir string) (io.Closer, error) {
	if err := refuseStore(fs, dir); err != nil {
		return nil, err
	}
	if err := vfs.MakeDir(fs, dir); err != nil {
		return nil, fmt.Errorf("create data directory: %w", err)
	}
	host, _ := os.Hostname() // used only in the message
	// The time makes the line unique, also in a container, where the rest never changes (Guard).
	holder := fmt.Sprintf("process %d on host %q since %s", os.Getpid(), host, time.Now().UTC().Format(time.RFC3339Nano))
	lock, err := fs.Lock(filepath.Join(dir, dirLock), holder)
	if locked, ok := errors.AsType[*vfs.LockedError](err); ok {
		return nil, fmt.Errorf("%w: %s is held by %s; stop it first; a further node needs a directory of its own", engine.ErrLocked, dir, locked.Holder)
	}
	if err != nil {
		return nil, fmt.Errorf("lock the data directory: %w", err)
	}
	return lock, nil
}

// refuseStore refuses the directory of an engine, or of a backup. Otherwise the node would ignore
// the data there, and create an empty cluster beside it.
func refuseStore(fs vfs.FS, dir string) error {
	names, _ := vfs.Contents(fs, dir) // a later step meets the same error
	if slices.Contains(names, IdentityFile) {
		return nil
	}
	i := slices.IndexFunc(names, func(name string) bool { return name == "MANIFEST" || filepath.Ext(name) == ".seg" })
	if i < 0 {
		return nil
	}
	return fmt.Errorf("%w: %s is not the data directory of a node: it holds a %s, so it is a store or a backup of the engine (a node has its store in the subdirectory %s); "+
		"nothing was changed; look into it with \"raftcask cask\", make a cluster of it with \"raftcask recover --backup\", or start the node with --join and another, empty directory, which the other nodes fill",
		ErrRefused, dir, names[i], storeDir(""))
}
