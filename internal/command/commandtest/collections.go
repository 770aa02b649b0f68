package commandtest

import (
	"fmt"
	"strings"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/tree"
)

// Write stores a part of a collection. Its effect is `write list "k"`; nodes have none.
func (m *Memory) Write(key, value []byte, expireAt int64, kind keyspace.Kind) error {
	m.version++
	m.items[string(key)] = item{value: value, expireAt: expireAt, version: m.version, kind: kind}
	if !kind.Collection() {
		return nil
	}
	m.written[string(key)] = m.version
	switch {
	case len(value) == 0: // a delete follows
	case expireAt != 0:
		m.effect("write %v %q expires %d", kind, key, expireAt)
	default:
		m.effect("write %v %q", kind, key)
	}
	return nil
}

// CheckLength returns the error of Put if no value may be this long.
func (m *Memory) CheckLength(valueBytes int) error {
	if m.MaxValueBytes > 0 && valueBytes > m.MaxValueBytes {
		m.failed = true
		return fmt.Errorf("put %d bytes: %w", valueBytes, command.ErrTooLarge)
	}
	return nil
}

// NodeCache is part of command.Tx.
func (m *Memory) NodeCache() *tree.Cache { return &m.nodes }

// discard hands the nodes of the head under a key to the trash, and deletes its timer.
func (m *Memory) discard(key []byte) {
	if timer := keyspace.FieldTimerOf(key, m.items[string(key)].kind); timer != nil {
		delete(m.items, string(timer))
	}
	if it := m.items[string(key)]; it.kind&keyspace.HasNodes != 0 {
		if key, value, ok := tree.Discard(it.value); ok {
			m.items[string(key)] = item{value: value, kind: keyspace.Trash}
		}
		delete(m.items, string(key))
	}
}

// Audit empties the trash, and returns what is wrong with the nodes of the collections. A test
// calls it between commands.
func (m *Memory) Audit() []error {
	m.mu.Lock()
	defer m.mu.Unlock()
	for more := true; more; {
		more = false
		for key := range m.items {
			if strings.HasPrefix(key, keyspace.TrashPrefix) && m.items[key].kind == keyspace.Trash {
				tree.Collect(records(m.items), []byte(key), 1000)
				more = true
			}
		}
	}
	var audit tree.Audit
	for key, it := range m.items {
		if err := audit.Add([]byte(key), it.value, it.kind); err != nil {
			return []error{err}
		}
	}
	return audit.Problems()
}

// records is a tree.Store.
type records map[string]item

func (r records) Read(key []byte) []byte { return r[string(key)].value }
func (r records) Delete(key []byte)      { delete(r, string(key)) }
func (r records) Fail(err error)         { panic(err) }
func (r records) Write(key, value []byte, kind keyspace.Kind) {
	r[string(key)] = item{value: value, kind: kind}
}

// KeysByDatabase counts the keys of each database, expired ones too.
func (m *Memory) KeysByDatabase() (keys [keyspace.Databases]int) {
	rule := keyspace.RuleOf(func(key []byte) bool { _, ok := m.items[string(key)]; return ok })
	for key := range m.items {
		if !rule.Hides([]byte(key)) {
			keys[0]++
		} else if db, _, ok := keyspace.SplitDatabase([]byte(key)); ok {
			keys[db]++
		}
	}
	return keys
}
