package engine

import (
	"errors"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
)

// Sentinel errors; compare with errors.Is.
var (
	// ErrNotFound: the key has no value, or it has expired.
	ErrNotFound = errors.New("bitcask: not found")
	// ErrCorrupt: the disk holds bytes that no crash could have left there, or has failed to read
	// them for a second. Nothing was deleted. The error names the file and the offset (see
	// CorruptError).
	ErrCorrupt = disk.ErrCorrupt
	// ErrPoisoned: an fsync failed, so nobody knows what is on disk. The store takes no more writes
	// until it is opened again.
	ErrPoisoned = errors.New("bitcask: poisoned by a failed sync")
	// ErrNoSpace: the disk is full. The write was not applied. Reads still work, and so do
	// deletes if the store has filled the disk itself. Writes work again as soon as there is room.
	ErrNoSpace = errors.New("bitcask: no space left on the device")
	// ErrIncomplete: Append failed, but some of its entries are in the log already.
	ErrIncomplete = errors.New("bitcask: appended in part")
	// ErrLocked: another process, or another Store in this process, has the directory open.
	ErrLocked = disk.ErrLocked
	// ErrTooLarge: a key, a value or a transaction exceeds its limit. Nothing was written or read.
	ErrTooLarge = errors.New("bitcask: too large")
	// ErrEmptyKey: keys have at least one byte. Nothing was written.
	ErrEmptyKey = errors.New("bitcask: empty key")
	// ErrCollection: the key holds a list or another collection of a node, or a part of one.
	ErrCollection = errors.New("bitcask: the key holds a collection, not a string")
	// ErrClosed: the store was closed.
	ErrClosed = errors.New("bitcask: closed")
	// ErrReplicated: a direct write to a store whose writes must come through Append.
	ErrReplicated = errors.New("bitcask: a replicated store takes no direct writes")
	// ErrNoEntry: the log holds no entry with that index.
	ErrNoEntry = errors.New("bitcask: no such log entry")
	// ErrReadOnly: a write in a View, or to a store from OpenReadOnly. Nothing was written.
	ErrReadOnly = disk.ErrReadOnly
	// ErrTxDone: a Tx was used after its function had returned.
	ErrTxDone = errors.New("bitcask: the transaction has ended")
	// ErrInsideUpdate: the function of an Update has called a method of the store that would wait
	// for that function. Nothing was changed.
	ErrInsideUpdate = errors.New("bitcask: called from inside an Update, which holds up all other writes; use the Tx")
	// ErrNoStore: the directory holds no store.
	ErrNoStore = disk.ErrNoStore
	// ErrNoBackup: the directory holds no complete backup. Nothing was changed.
	ErrNoBackup = disk.ErrNoBackup
	// ErrNotEmpty: the target directory is not empty. Nothing was changed.
	ErrNotEmpty = disk.ErrNotEmpty
)

// CorruptError says where damage was found. It matches ErrCorrupt.
type CorruptError = disk.CorruptError

// Damage is a place in a file whose bytes are wrong or cannot be read.
type Damage = disk.Damage
