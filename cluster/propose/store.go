package propose

import (
	"errors"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// Engine is what transactions use of an engine.Store.
type Engine interface {
	At(keys [][]byte) (*engine.ReadSnapshot, error)
	Lookup(key []byte) (engine.Item, bool)
	Read(key []byte, maxBytes int) ([]byte, engine.Item, error)
	ReadInto(key []byte, maxBytes int, buf []byte) ([]byte, engine.Item, error)
	ReadPart(key []byte, from, to int) ([]byte, engine.Item, error)
	Walk(from []byte, visit func(key []byte, it engine.Item) engine.Step) (*engine.ReadSnapshot, error)
	ScanKeys(cursor uint64, count int, fn func(key []byte, it engine.Item)) (next uint64)
	ExpiredKeys(now int64, limit int) ([][]byte, error)
	Len() int
	KeyCounts() keyspace.KeyCounts
	CountKeys() engine.KeyCount
	Now() int64
	surroundings
}

// surroundings has the methods of Engine that a long command can call without freezing a key. They
// concern the log, the disk and the page cache, or only sweeps and a ReadTx call them.
type surroundings interface {
	LoggedTime() int64
	Applied() (index, term uint64)
	InOrder() bool
	Pin() *engine.Pin
	ExpiredTimers(now int64, limit int) ([][]byte, error)

	Fullness() engine.Fullness
	ReserveUse() engine.ReserveUse
	Poisoned() error

	Cold() bool
	Cached(key []byte) bool
	ReadCached(key []byte, maxBytes int) ([]byte, engine.Item, error)
	Fetch(key []byte) (cached bool)
	FetchAll(keys [][]byte)
	Prefetch(keys [][]byte)
	Preload(keys [][]byte)
}

// DamageWatcher is an Engine that wants to know of the damage that transactions meet.
type DamageWatcher interface {
	// Damaged reports whether an intact node will take over. The command is then left to that node.
	Damaged(err error) (elsewhere bool)
}

// leftToOthers reports whether an error of a read is damage that another node will not have.
func leftToOthers(store Engine, err error) bool {
	if err == nil || !errors.Is(err, engine.ErrCorrupt) {
		return false
	}
	watcher, ok := store.(DamageWatcher)
	return ok && watcher.Damaged(err)
}
