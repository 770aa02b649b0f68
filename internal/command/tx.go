package command

import (
	"errors"

	"github.com/raftcask/raftcask/internal/data/delivery"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/note"
	"github.com/raftcask/raftcask/internal/data/receipt"
	"github.com/raftcask/raftcask/internal/data/tree"
	"github.com/raftcask/raftcask/internal/data/txenv"
	"github.com/raftcask/raftcask/internal/sys/buffer"
)

// Meta is what is known about a key without reading its value.
type Meta struct {
	Version  uint64 // Raft index of the last write
	ExpireAt int64  // absolute, by the clock of Tx.Now; 0 is never
	ValueLen int
	Kind     keyspace.Kind // the zero value is a string
}

// Tx is the view of the data that a command gets while it is evaluated. Tx does not show a key
// whose expiry is at or before Now.
type Tx interface {
	// Now returns the time of evaluation: Unix milliseconds minus Correction. It stays the same
	// while a write runs. In a read, it may advance when a key is looked up.
	Now() int64
	// Latest returns Now plus the possible error of the clock. Commands count expiry times from
	// Latest, so that no key expires early when the clock is corrected.
	Latest() int64
	// Lookup does not read the value.
	Lookup(key []byte) (Meta, bool)
	// Get returns a value that must not be modified. It may be passed to Put and used in a reply.
	// Unless meta.Kind is 0, the value is the head of a tree.
	Get(key []byte) (value []byte, meta Meta, ok bool, err error)
	// GetPart is Get for the bytes from … to-1 of a value, as far as they exist. It reads about that
	// much, however long the value is. Two parts belong together only within one read snapshot.
	GetPart(key []byte, from, to int) (part []byte, meta Meta, ok bool, err error)
	// Try runs a part of the command, such as one command of a transaction. If a write in fn fails,
	// or if fn returns false, Try undoes all writes of fn.
	Try(fn func() (keep bool))
	// Index returns a log index. This view shows every entry up to that index, and may show later
	// ones.
	Index() uint64
	// WrittenSince reports whether a log entry after the given index has written or deleted the
	// key. WrittenSince returns true if it does not know. Clear need not count: if the key existed
	// before it, Lookup shows the change.
	WrittenSince(key []byte, index uint64) bool
	// GetAll returns the values of several keys at one moment, with nil for a missing key and for
	// another type. If the values together are longer than maxBytes, it reads none of them and
	// returns ErrTooMuch.
	GetAll(keys [][]byte, maxBytes int) (values [][]byte, err error)
	// Count returns how many of the keys exist at one moment. A key that is named twice counts
	// twice.
	Count(keys [][]byte) (int, error)
	// Put keeps references to key and value, so the caller must not modify them afterwards.
	// expireAt is absolute; 0 means never. The error wraps ErrTooLarge if the value is longer than
	// the store accepts.
	Put(key, value []byte, expireAt int64) error
	Delete(key []byte) error
	// Clear removes every key, including those that were put earlier in this transaction.
	Clear() error
	// Len counts the keys. It may include expired ones that are not removed yet.
	Len() int
	// Scan continues an iteration at the given cursor. It calls fn for about count keys, and
	// returns the cursor for the next call, or 0 at the end. An iteration includes every key that
	// exists from its start to its end. fn must not keep a reference to the key.
	Scan(cursor uint64, count int, fn func(key []byte, m Meta)) (next uint64)
	// Walk passes live keys to visit, in order and at one moment: those that begin with prefix and
	// are not below from. from must not be below prefix. Walk returns the revision of that moment,
	// and the values of the keys that visit has taken. Writers wait meanwhile, so visit must be
	// quick and must end the walk soon. It must not call the Tx, or keep the key. Values are
	// records, as with Tx.Get; the Tx then shows the pieces of the strings among them.
	Walk(prefix, from []byte, visit func(key []byte, m Meta) Step) (revision uint64, values [][]byte, err error)

	receipt.Book

	// Write is Put for a record that is not a string. Unlike Put and Delete, it does not hand the
	// nodes of the head that it replaces to the trash, and it is allowed on a full disk.
	Write(key, value []byte, expireAt int64, kind keyspace.Kind) error
	// Flush deletes all records of a scope at once.
	Flush(scope keyspace.Scope) error
	// NoteGrowth tells that the command needs more space, so that a full disk refuses it.
	NoteGrowth()
	// Abort takes back what a command has written before it broke off with an error.
	Abort()
	// HoldSnapshot makes all further reads see one read snapshot, until ReleaseSnapshot.
	HoldSnapshot()
	ReleaseSnapshot()
	// NodeCache returns the cache for the nodes of collections, or nil. Call.Run releases it.
	NodeCache() *tree.Cache
	// KeysByDatabase counts the clients' keys. It may include expired ones.
	KeysByDatabase() [keyspace.Databases]int
	// Events returns the value of notify-keyspace-events.
	Events() note.Setting
	// Note adds a copy of a note to the transaction.
	Note(n note.Note)
	// SetWriter says which client makes the next changes; 0 stands for any.
	SetWriter(writer uint64)
	// Database returns the number of the database whose keys the transaction shows.
	Database() int
	// Bounds returns the limits of the innermost transaction or script, or nil outside of them.
	Bounds() *Bounded
	// Pop returns nil unless the elements that the command pops must be kept (list_delivery.go).
	Pop() *delivery.Pop
	// Env returns what the node offers besides the data. It is never nil.
	Env() *txenv.Env

	// Spend counts work that the transaction does not see, in steps of about one lookup. If it
	// returns true, the command must end. Its reply and its effects are then ignored. The other
	// methods count their own work, and end the command with panic(reply).
	Spend(steps int) (stop bool)
	// Timing says what Spend does.
	Timing() Timing
	// Later calls fn as soon as it is certain that the command will not be evaluated again. That is
	// for what cannot be taken back, such as a line in the log.
	Later(fn func())
}

// Plain has the methods of Tx that only its wrappers give a meaning. A transaction that wraps no
// other one embeds it.
type Plain struct{}

// Database returns 0.
func (Plain) Database() int { return 0 }

// Bounds returns nil.
func (Plain) Bounds() *Bounded { return nil }

// Pop returns nil.
func (Plain) Pop() *delivery.Pop { return nil }

// ErrTooMuch is returned by Tx.GetAll if the values together are longer than maxBytes.
var ErrTooMuch = errors.New("the values are too long together")

// PartOf implements Tx.GetPart for a value that is in memory.
func PartOf(value []byte, from, to int) []byte {
	to = min(to, len(value))
	return value[min(from, to):to:to]
}

// GetEach implements Tx.GetAll for a Tx whose data nobody else can change meanwhile.
func GetEach(tx Tx, keys [][]byte, maxBytes int) ([][]byte, error) {
	total := 0
	for _, key := range keys {
		length, err := stringLen(tx, key)
		if err != nil {
			return nil, err
		}
		total += length
		if total > maxBytes {
			return nil, ErrTooMuch
		}
	}
	values := make([][]byte, len(keys))
	for i, key := range keys {
		record, meta, ok, err := tx.Get(key)
		if ok && meta.Kind.IsString() {
			values[i], err = stringValue(tx, notNil(record), meta.Kind)
		}
		if err != nil {
			return nil, err
		}
	}
	return values, nil
}

// stringLen returns the length of a key's string, or 0 if it has none. It reads at most a head.
func stringLen(tx Tx, key []byte) (int, error) {
	meta, _ := tx.Lookup(key)
	if !meta.Kind.IsString() {
		return 0, nil
	}
	if meta.Kind == keyspace.String {
		return meta.ValueLen, nil
	}
	head, meta, _, err := tx.Get(key)
	if err != nil {
		return 0, err
	}
	return tree.StringLen(head, meta.Kind)
}

// notNil returns an empty slice instead of nil, because nil stands for a missing value.
func notNil(value []byte) []byte {
	if value == nil {
		return []byte{}
	}
	return value
}

// CountEach implements Tx.Count for a Tx whose data nobody else can change meanwhile.
func CountEach(tx Tx, keys [][]byte) (int, error) {
	n := 0
	for _, key := range keys {
		if _, ok := tx.Lookup(key); ok {
			n++
		}
	}
	return n, nil
}

// borrowValues is for a command whose reply refers to nothing that it reads. Until it calls end, a
// transaction that only reads uses memory again for the values, so that they do not become garbage.
func borrowValues(tx Tx) (end func()) {
	disk, reads := tx.Env().Disk.(txenv.ReadDisk)
	if !reads {
		return func() {}
	}
	arena := new(buffer.Arena)
	disk.SetArena(arena)
	return func() {
		disk.SetArena(nil)
		arena.Free()
	}
}

// checkLength returns the error of Put if no value may be this long.
func checkLength(tx Tx, valueBytes int) error {
	if values := tx.Env().Values; values != nil {
		return values.CheckLength(valueBytes)
	}
	return nil
}
