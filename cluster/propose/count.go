package propose

import (
	"github.com/raftcask/raftcask/bitcask"
	"github.com/raftcask/raftcask/internal/keyspace"
)

// Len counts the keys, including hidden ones, and expired ones that are not removed yet.
func (tx *Tx) Len() int {
	c := tx.CountKeys()
	return c.Visible + c.Hidden
}

// VisibleLen is like Len, but leaves out the hidden keys.
func (tx *Tx) VisibleLen() int { return tx.CountKeys().Visible }

// VisibleLen is like Len, but leaves out the hidden keys.
func (tx *ReadTx) VisibleLen() int { return countKeys(tx.store).Visible }

// CountKeys is like the engine's method, but includes the pending effects. If an entry is applied
// meanwhile, CountKeys counts again, at most once for each entry in flight.
func (tx *Tx) CountKeys() bitcask.KeyCount {
	for {
		before, _ := tx.store.Applied()
		c := tx.count()
		tx.store.Len() // waits until the entry that is being applied is applied completely
		if after, _ := tx.store.Applied(); after == before {
			return c
		}
	}
}

func (tx *Tx) count() (c bitcask.KeyCount) {
	stored := func([]byte) bool { return false }
	if tx.overlay.cleared == nil {
		c, stored = countKeys(tx.store), has(tx.store)
	}
	all, reserved := c.Visible+c.Hidden, c.Hidden+c.Strays
	for key, p := range tx.overlay.keys {
		change := 0
		switch deleted, stored := p.entry.effects[p.i].deleted, stored([]byte(key)); {
		case deleted && stored:
			change = -1
		case !deleted && !stored:
			change = 1
		}
		if all += change; keyspace.Reserved([]byte(key)) {
			reserved += change
		}
	}
	c.Hidden, c.Strays = keyspace.Split(reserved, func(key []byte) bool {
		if e, _, _ := tx.overlay.find(key); e != nil {
			return !e.deleted
		}
		return stored(key)
	})
	c.Visible = all - c.Hidden
	return c
}

// countKeys counts the keys of an engine. One that lacks the method CountKeys must have no hidden
// keys but the settings.
func countKeys(store Engine) bitcask.KeyCount {
	if s, ok := store.(interface{ CountKeys() bitcask.KeyCount }); ok {
		return s.CountKeys()
	}
	c, stored := bitcask.KeyCount{Visible: store.Len()}, has(store)
	for _, key := range keyspace.Settings {
		if stored(key) {
			c.Visible, c.Hidden = c.Visible-1, c.Hidden+1
		}
	}
	return c
}

// has returns a function that reports whether the engine has a key, expired or not.
func has(store Engine) func(key []byte) bool {
	return func(key []byte) bool {
		_, found := store.Lookup(key)
		return found
	}
}
