package propose

import (
	"errors"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// Engine is the least that transactions need of an engine.Store. Releases have promised its method
// set, so new methods go to WholeEngine.
type Engine interface {
	At(keys [][]byte) (*engine.ReadSnapshot, error)
	Lookup(key []byte) (engine.Item, bool)
	Read(key []byte, maxBytes int) ([]byte, engine.Item, error)
	Len() int
	ScanKeys(cursor uint64, count int, fn func(key []byte, it engine.Item)) (next uint64)
	Now() int64
	LoggedTime() int64
	Applied() (index, term uint64)
	Fullness() engine.Fullness
}

// WholeEngine is all that transactions use of an engine.Store. It is not meant for other programs,
// and will get more methods.
type WholeEngine interface {
	Engine
	ordered
	// ExpiredTimers returns errors.ErrUnsupported if the engine does not keep timers apart.
	ExpiredTimers(now int64, limit int) ([][]byte, error)
	// Pin returns nil if the engine cannot hold a read snapshot.
	Pin() *engine.Pin
	KeyCounts() keyspace.KeyCounts
	CountKeys() engine.KeyCount
}

var _ WholeEngine = (*engine.Store)(nil)

// DamageWatcher is an Engine that wants to know of the damage that transactions meet.
type DamageWatcher interface {
	// Damaged reports whether an intact node will take over. The command is then left to that node.
	Damaged(err error) (elsewhere bool)
}

// leftToOthers reports whether an error of a read is damage that another node will not have.
func leftToOthers(store WholeEngine, err error) bool {
	if err == nil || !errors.Is(err, engine.ErrCorrupt) {
		return false
	}
	watcher, ok := store.(DamageWatcher)
	return ok && watcher.Damaged(err)
}

// ordered is an Engine that can have its keys in order.
type ordered interface {
	InOrder() bool
	Walk(from []byte, visit func(key []byte, it engine.Item) engine.Step) (*engine.ReadSnapshot, error)
	ExpiredKeys(now int64, limit int) ([][]byte, error)
}

// timed is an Engine that finds the timers of leases apart from other keys.
type timed interface {
	ExpiredTimers(now int64, limit int) ([][]byte, error)
}

// whole returns the engine with all methods. Only that of another program lacks some.
func whole(store Engine) WholeEngine {
	if w, ok := store.(WholeEngine); ok {
		return w
	}
	return partialEngine{store}
}

// partialEngine adapts an Engine of another program. Each method uses the engine's method of that
// name. Without that method, the engine has no order, no read snapshots and no databases.
type partialEngine struct{ Engine }

func (p partialEngine) InOrder() bool {
	store, ok := p.Engine.(ordered)
	return ok && store.InOrder()
}

func (p partialEngine) Walk(from []byte, visit func(key []byte, it engine.Item) engine.Step) (*engine.ReadSnapshot, error) {
	if store, ok := p.Engine.(ordered); ok {
		return store.Walk(from, visit)
	}
	return nil, engine.ErrUnordered
}

// ExpiredKeys needs ExpiredTimers too, because a store leaves the timers out. Without that method,
// the sweep looks at all keys.
func (p partialEngine) ExpiredKeys(now int64, limit int) ([][]byte, error) {
	_, hasTimers := p.Engine.(timed)
	if store, ok := p.Engine.(ordered); ok && hasTimers {
		return store.ExpiredKeys(now, limit)
	}
	return nil, engine.ErrUnordered
}

func (p partialEngine) ExpiredTimers(now int64, limit int) ([][]byte, error) {
	if store, ok := p.Engine.(timed); ok {
		return store.ExpiredTimers(now, limit)
	}
	return nil, errors.ErrUnsupported
}

func (p partialEngine) Pin() *engine.Pin {
	if store, ok := p.Engine.(interface{ Pin() *engine.Pin }); ok {
		return store.Pin()
	}
	return nil
}

func (p partialEngine) KeyCounts() (c keyspace.KeyCounts) {
	if store, ok := p.Engine.(interface{ KeyCounts() keyspace.KeyCounts }); ok {
		return store.KeyCounts()
	}
	c.Databases[0].Keys = p.CountKeys().Visible
	return c
}

// CountKeys assumes that an engine without this method has no hidden keys but the settings.
func (p partialEngine) CountKeys() engine.KeyCount {
	if store, ok := p.Engine.(interface{ CountKeys() engine.KeyCount }); ok {
		return store.CountKeys()
	}
	c := engine.KeyCount{Visible: p.Len()}
	for _, key := range keyspace.Settings {
		if _, stored := p.Lookup(key); stored {
			c.Visible--
			c.Hidden++
		}
	}
	return c
}
