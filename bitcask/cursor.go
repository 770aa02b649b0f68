package bitcask

import "github.com/raftcask/raftcask/bitcask/engine"

// Cursor moves through the keys of a transaction, in the order of their bytes. Each move reports
// whether it has found a key. A cursor sees all writes of its transaction, also those that are made
// while it is in use. It is not safe for concurrent use, and needs no Close.
//
// A move reads no value. If the store is closed, the move returns false and the transaction fails.
// A move panics after the transaction has ended.
type Cursor engine.Cursor

func (c *Cursor) engine() *engine.Cursor { return (*engine.Cursor)(c) }

// First moves to the lowest key.
func (c *Cursor) First() bool { return c.engine().First() }

// Last moves to the highest key.
func (c *Cursor) Last() bool { return c.engine().Last() }

// Seek moves to key, or else to the next higher one. If there is none, Prev finds the highest key.
func (c *Cursor) Seek(key []byte) bool { return c.engine().Seek(key) }

// Next moves to the next higher key. A new cursor moves to the lowest.
func (c *Cursor) Next() bool { return c.engine().Next() }

// Prev moves to the next lower key. A new cursor moves to the highest.
func (c *Cursor) Prev() bool { return c.engine().Prev() }

// Key returns a copy of the key, or nil if the last move has found none.
func (c *Cursor) Key() []byte { return c.engine().Key() }

// Value returns what [Tx.Get] returns for the key.
func (c *Cursor) Value() ([]byte, error) { return c.engine().Value() }
