package command

import (
	"slices"

	"github.com/raftcask/raftcask/internal/data/keyspace"
)

var (
	// ScriptsKey has the scripts that releases before 0.5 have loaded, in the interpreter's format.
	ScriptsKey = keyspace.Scripts
	// UsersKey has the users (package acl).
	UsersKey = keyspace.Users
	// ClockKey has the correction of the cluster's clock; see Correction.
	ClockKey = keyspace.Clock
)

// Reserved has the hidden keys that FLUSHALL keeps. Check refuses them. Call.Run refuses all other
// hidden keys, because which these are depends on the data.
var Reserved = keyspace.Settings

// ruleOf returns which keys of tx are hidden.
func ruleOf(tx Tx) keyspace.Rule {
	return keyspace.RuleOf(func(key []byte) bool {
		_, found := tx.Lookup(key)
		return found
	})
}

// hides reports whether a key is hidden in tx.
func hides(tx Tx, key []byte) bool { return keyspace.Reserved(key) && ruleOf(tx).Hides(key) }

// namesHidden reports whether one of the call's keys is hidden. It passes over the keys in
// Reserved: Check has refused them to clients, and the node's own calls name them.
func (c *Call) namesHidden(tx Tx) bool {
	if !slices.ContainsFunc(c.Args, keyspace.Reserved) {
		return false
	}
	for i := range c.Spec.KeysOf(c.Args) {
		if key := c.Args[i]; hides(tx, key) && !keyspace.IsSetting(key) {
			return true
		}
	}
	return false
}

func errReserved() *Reply { return refuse("this key is reserved") }

// visibleLen counts the keys of the database that tx shows.
func visibleLen(tx Tx) int { return tx.KeysByDatabase()[databaseOf(tx)] }
