package bitcask

import "github.com/raftcask/raftcask/bitcask/engine"

// Sentinel errors; compare with errors.Is.
var (
	// ErrNotFound: the key has no value, or it has expired.
	ErrNotFound = engine.ErrNotFound
	// ErrEmptyKey: keys have at least one byte. Nothing was written.
	ErrEmptyKey = engine.ErrEmptyKey
	// ErrTooLarge: a key, a value or a transaction exceeds its limit. Nothing was written.
	ErrTooLarge = engine.ErrTooLarge
	// ErrLocked: another process, or another Store in this process, has the directory open.
	ErrLocked = engine.ErrLocked
	// ErrClosed: the store was closed.
	ErrClosed = engine.ErrClosed
	// ErrReadOnly: a write in a View, or to a store from OpenReadOnly. Nothing was written.
	ErrReadOnly = engine.ErrReadOnly
	// ErrTxDone: a Tx was used after its function had returned.
	ErrTxDone = engine.ErrTxDone
	// ErrInsideUpdate: the function of an Update has called a method of the store that would wait
	// for that function. Nothing was changed.
	ErrInsideUpdate = engine.ErrInsideUpdate

	// ErrNoSpace: the disk is full. The write was not applied. Reads still work, and so do
	// deletes if the store has filled the disk itself. Writes work again as soon as there is room.
	ErrNoSpace = engine.ErrNoSpace
	// ErrPoisoned: an fsync failed, so nobody knows what is on disk. The store takes no more writes
	// until it is opened again.
	ErrPoisoned = engine.ErrPoisoned
	// ErrCorrupt: the disk holds bytes that no crash could have left there, or has failed to read
	// them for a second. Nothing was deleted. The error is a CorruptError if the place is known.
	ErrCorrupt = engine.ErrCorrupt

	// ErrNoStore: the directory holds no store.
	ErrNoStore = engine.ErrNoStore
	// ErrNoBackup: the directory holds no complete backup. Nothing was changed.
	ErrNoBackup = engine.ErrNoBackup
	// ErrNotEmpty: the target directory is not empty. Nothing was changed.
	ErrNotEmpty = engine.ErrNotEmpty

	// ErrReplicated: a direct write to a store that a raftcask node has open.
	ErrReplicated = engine.ErrReplicated
	// ErrCollection: in the store of a raftcask node, the key holds a list or another collection.
	ErrCollection = engine.ErrCollection
)

// MaxKeyBytes is the length of the longest key: 65,535 bytes.
const MaxKeyBytes = engine.MaxKeyBytes

// CorruptError says where damage was found. It matches [ErrCorrupt]. It has these fields:
//
//	File   string // path
//	Offset int64  // bytes from the start of the file
//	Reason string
type CorruptError = engine.CorruptError

// Damage is a place in a file whose bytes are wrong or cannot be read. It has these fields:
//
//	File   string // path
//	Offset int64  // bytes from the start of the file
//	Bytes  int64  // length of the damaged part; 0 if unknown
//	Reason string
type Damage = engine.Damage
