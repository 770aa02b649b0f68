// Package commandtest has an in-memory data set on which commands can run, for the tests of
// packages that need real replies.
//
//	mem := commandtest.New()
//	reply := mem.Run(spec, args) // one command, applied immediately
package commandtest

import (
	"cmp"
	"fmt"
	"hash/maphash"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/tree"
	"github.com/raftcask/raftcask/internal/data/txenv"
)

// Memory is a map that implements command.Tx. Run and Exec may be called concurrently. Only the
// commands that they evaluate may call the methods of Tx.
type Memory struct {
	Clock         func() time.Time // time.Now by default
	MaxValueBytes int              // of one value; 0 is no limit
	KeepEffects   bool             // whether to record what Effects returns
	Scripts       command.Interpreter

	mu      sync.Mutex // held while a command runs; guards the fields below
	seed    maphash.Seed
	items   map[string]item
	now     int64
	version uint64
	written map[string]uint64 // version of the last write, including deletes
	failed  bool              // an effect of the innermost Try has failed
	effects []string
	nodes   tree.Cache
	env     txenv.Env
	command.Plain
}

type item struct {
	value    []byte
	expireAt int64
	version  uint64
	kind     keyspace.Kind
}

// New returns an empty data set at the newest feature level.
func New() *Memory {
	items := map[string]item{string(keyspace.Level): {value: keyspace.FormatLevel(keyspace.KnownLevel)}}
	m := &Memory{Clock: time.Now, seed: maphash.MakeSeed(), items: items, written: map[string]uint64{}}
	m.env.Values = m
	return m
}

// Run evaluates one command.
func (m *Memory) Run(spec *command.Spec, args [][]byte) command.Reply {
	return m.run(command.Call{Spec: spec, Args: args})
}

func (m *Memory) run(call command.Call) command.Reply {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.now = m.Clock().UnixMilli()
	m.effects = nil
	return call.Run(m, m.Scripts)
}

// Exec evaluates calls in order.
func (m *Memory) Exec(calls []command.Call) []command.Reply {
	replies := make([]command.Reply, 0, len(calls))
	for _, call := range calls {
		replies = append(replies, m.run(call))
	}
	return replies
}

// Effects returns the effects of the last command, one line each: `put "k" "v" expires 1000`,
// `delete "k"`, `clear`. They are recorded only if KeepEffects is set.
func (m *Memory) Effects() []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Clone(m.effects)
}

func (m *Memory) effect(format string, a ...any) {
	if m.KeepEffects {
		m.effects = append(m.effects, fmt.Sprintf(format, a...))
	}
}

// Now is part of command.Tx.
func (m *Memory) Now() int64 { return m.now }

// Latest is part of command.Tx.
func (m *Memory) Latest() int64 { return m.now }

func (m *Memory) live(key []byte) (item, bool) {
	it, ok := m.items[string(key)]
	if ok && it.expireAt != 0 && it.expireAt <= m.now {
		if m.discard(key); keyspace.IsFieldTimer(key) {
			delete(m.items, string(key))
			command.ExpireFields(m, key, 2) // few, so that tests meet fields that are not removed yet
		}
		return item{}, false
	}
	return it, ok
}

// Lookup is part of command.Tx.
func (m *Memory) Lookup(key []byte) (command.Meta, bool) {
	_, meta, ok, _ := m.Get(key)
	return meta, ok
}

// Get is part of command.Tx.
func (m *Memory) Get(key []byte) ([]byte, command.Meta, bool, error) {
	it, ok := m.live(key)
	if !ok {
		return nil, command.Meta{}, false, nil
	}
	return it.value, command.Meta{Version: it.version, ExpireAt: it.expireAt, ValueLen: len(it.value), Kind: it.kind}, true, nil
}

// GetPart is part of command.Tx.
func (m *Memory) GetPart(key []byte, from, to int) ([]byte, command.Meta, bool, error) {
	value, meta, ok, err := m.Get(key)
	return command.PartOf(value, from, to), meta, ok, err
}

// GetAll is part of command.Tx.
func (m *Memory) GetAll(keys [][]byte, maxBytes int) ([][]byte, error) {
	return command.GetEach(m, keys, maxBytes)
}

// Count is part of command.Tx.
func (m *Memory) Count(keys [][]byte) (int, error) { return command.CountEach(m, keys) }

// Put is part of command.Tx. Like the proposer, it keeps a reference to the value.
func (m *Memory) Put(key, value []byte, expireAt int64) error {
	if err := m.CheckLength(len(value)); err != nil {
		return err
	}
	m.discard(key)
	m.version++
	m.items[string(key)] = item{value: value, expireAt: expireAt, version: m.version}
	m.written[string(key)] = m.version
	if expireAt != 0 {
		m.effect("put %q %q expires %d", key, value, expireAt)
	} else {
		m.effect("put %q %q", key, value)
	}
	return nil
}

// Delete is part of command.Tx.
func (m *Memory) Delete(key []byte) error {
	it, ok := m.items[string(key)]
	if it.kind == keyspace.Node {
		delete(m.items, string(key))
		return nil
	}
	if ok {
		m.version++
		m.written[string(key)] = m.version
	}
	m.discard(key)
	delete(m.items, string(key))
	m.effect("delete %q", key)
	return command.DropAttributes(m, key)
}

// Clear is part of command.Tx.
func (m *Memory) Clear() error {
	clear(m.items)
	m.effect("clear")
	return nil
}

// Try is part of command.Tx.
func (m *Memory) Try(fn func() (keep bool)) {
	items, written, effects, failed := maps.Clone(m.items), maps.Clone(m.written), len(m.effects), m.failed
	m.failed = false
	if !fn() || m.failed {
		m.items, m.written, m.effects = items, written, m.effects[:effects]
	}
	m.failed = failed
}

// Index is part of command.Tx.
func (m *Memory) Index() uint64 { return m.version }

// WrittenSince is part of command.Tx.
func (m *Memory) WrittenSince(key []byte, index uint64) bool { return m.written[string(key)] > index }

// Len is part of command.Tx. It counts expired keys too.
func (m *Memory) Len() int { return len(m.items) }

// Walk implements command.Tx.
func (m *Memory) Walk(prefix, from []byte, visit func(key []byte, meta command.Meta) command.Step) (revision uint64, values [][]byte, err error) {
	for _, key := range slices.Sorted(maps.Keys(m.items)) {
		value, meta, ok, _ := m.Get([]byte(key)) // never fails
		if !ok || key < string(from) || !strings.HasPrefix(key, string(prefix)) {
			continue
		}
		step := visit([]byte(key), meta)
		if from = step.Seek; step.Take {
			values = append(values, value)
		}
		if step.Stop {
			break
		}
	}
	return m.version, values, nil
}

// Scan is part of command.Tx. The cursor is the 48-bit hash of the next key. So a key that exists
// from the start to the end of an iteration is seen, even if other keys are created or deleted.
func (m *Memory) Scan(cursor uint64, count int, fn func(key []byte, meta command.Meta)) (next uint64) {
	type hashed struct {
		hash uint64
		key  string
	}
	var rest []hashed
	for key := range m.items {
		if h := maphash.String(m.seed, key)>>16 | 1; h >= cursor { // never 0, which means the end
			rest = append(rest, hashed{h, key})
		}
	}
	slices.SortFunc(rest, func(a, b hashed) int { return cmp.Compare(a.hash, b.hash) })
	for i, h := range rest {
		if i >= count && h.hash != rest[i-1].hash {
			return h.hash
		}
		if _, meta, ok, _ := m.Get([]byte(h.key)); ok { // never fails
			fn([]byte(h.key), meta)
		}
	}
	return 0
}
