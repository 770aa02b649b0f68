package propose

// The engine counts only applied keys, so a Tx corrects these counts by the pending effects. Each
// key must count once, although the engine may apply an effect at any time. So a Tx compares each
// effect with what the engine has, and starts again if an entry was applied meanwhile.

import (
	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// Len counts the keys, including hidden ones, and expired ones that are not removed yet.
func (tx *Tx) Len() int {
	c := tx.CountKeys()
	return c.Visible + c.Hidden
}

// KeysByDatabase counts the keys of each database, including expired ones that are not removed yet.
func (tx *ReadTx) KeysByDatabase() [keyspace.Databases]int { return keysByDatabase(tx.store) }

// KeysByDatabase counts the keys of each database, including expired ones that are not removed yet.
func (tx *Tx) KeysByDatabase() (keys [keyspace.Databases]int) {
	tx.atOneEntry(func() {
		clear(keys[:])
		if tx.overlay.cleared == nil {
			keys = keysByDatabase(tx.store)
		}
		for db := range keys {
			if tx.overlay.flushing(keyspace.Scope(db)) {
				keys[db] = 0
			}
		}
		rule := keyspace.RuleOf(tx.has)
		tx.eachChange(tx.counted, func(key []byte, change int) {
			if !rule.Hides(key) {
				keys[0] += change
			} else if db, _, ok := keyspace.SplitDatabase(key); ok {
				keys[db] += change
			}
		})
	})
	return keys
}

// CountKeys is like the engine's method, but includes the pending effects. Keys that were just
// flushed may count as visible.
func (tx *Tx) CountKeys() (c engine.KeyCount) {
	tx.atOneEntry(func() {
		c = engine.KeyCount{}
		if tx.overlay.cleared == nil {
			c = tx.store.CountKeys()
		}
		all := c.Visible + c.Hidden
		reserved := c.Hidden + c.Strays
		rule := keyspace.RuleOf(tx.has)
		tx.eachChange(has(tx.store), func(key []byte, change int) {
			all += change
			if !keyspace.Reserved(key) {
				return
			}
			visible := rule.Whole && rule.Counts(key)
			if !visible {
				reserved += change
			}
		})
		c.Hidden, c.Strays = keyspace.Split(reserved, tx.has)
		c.Visible = all - c.Hidden
	})
	return c
}

// atOneEntry calls count until no entry was applied meanwhile. That takes at most one more call for
// each entry in flight.
func (tx *Tx) atOneEntry(count func()) {
	for {
		before, _ := tx.store.Applied()
		count()
		tx.store.Len() // waits until the entry that is being applied is applied completely
		if after, _ := tx.store.Applied(); after == before {
			return
		}
	}
}

// eachChange calls fn with 1 for each key that the pending effects create, and with -1 for each
// that they delete. The function stored reports whether the engine has a key.
func (tx *Tx) eachChange(stored func(key []byte) bool, fn func(key []byte, change int)) {
	for key, p := range tx.overlay.keys {
		key := []byte(key)
		deleted := p.entry.effects[p.i].deleted
		inEngine := tx.overlay.cleared == nil && stored(key)
		switch {
		case deleted && inEngine:
			fn(key, -1)
		case !deleted && !inEngine:
			fn(key, 1)
		}
	}
}

// counted reports whether the engine's record of a key counts for its database: whether it exists,
// and no flush has deleted it.
func (tx *Tx) counted(key []byte) bool {
	it, found := tx.store.Lookup(key)
	return found && tx.expiryOf(key, it) != engine.Flushed
}

// has reports whether a key exists, expired or not.
func (tx *Tx) has(key []byte) bool {
	if e, _, hidden := tx.overlay.find(key); hidden {
		return e != nil && !e.deleted
	}
	return has(tx.store)(key)
}

func keysByDatabase(store Engine) (keys [keyspace.Databases]int) {
	for db, n := range store.KeyCounts().Databases {
		keys[db] = n.Keys
	}
	return keys
}

// has returns a function that reports whether the engine has a key, expired or not.
func has(store Engine) func(key []byte) bool {
	return func(key []byte) bool {
		_, found := store.Lookup(key)
		return found
	}
}
