package command

import (
	"slices"

	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// WithoutStrays returns the Tx through which hidden records are read. Data of level 0 has none of
// them, but clients' keys may have their names (package keyspace).
func WithoutStrays(tx Tx) Tx {
	if ruleOf(tx).Whole {
		return tx
	}
	return strayless{tx}
}

// strayless leaves the strays out. It asks for the rule at each call, because the level may rise
// during a read.
type strayless struct{ Tx }

func (s strayless) isStray(key []byte) bool {
	return keyspace.Reserved(key) && !hides(s.Tx, key)
}

func (s strayless) Lookup(key []byte) (Meta, bool) {
	if s.isStray(key) {
		return Meta{}, false
	}
	return s.Tx.Lookup(key)
}

func (s strayless) Get(key []byte) ([]byte, Meta, bool, error) {
	if s.isStray(key) {
		return nil, Meta{}, false, nil
	}
	return s.Tx.Get(key)
}

func (s strayless) GetPart(key []byte, from, to int) ([]byte, Meta, bool, error) {
	if s.isStray(key) {
		return nil, Meta{}, false, nil
	}
	return s.Tx.GetPart(key, from, to)
}

// GetAll gets the keys of one database, or one record.
func (s strayless) GetAll(keys [][]byte, maxBytes int) ([][]byte, error) {
	if slices.ContainsFunc(keys, s.isStray) {
		return make([][]byte, len(keys)), nil
	}
	return s.Tx.GetAll(keys, maxBytes)
}

func (s strayless) Count(keys [][]byte) (int, error) {
	return s.Tx.Count(slices.DeleteFunc(slices.Clone(keys), s.isStray))
}

func (s strayless) Delete(key []byte) error {
	if s.isStray(key) {
		return nil
	}
	return s.Tx.Delete(key)
}

func (s strayless) Scan(cursor uint64, count int, fn func(key []byte, m Meta)) uint64 {
	if !ruleOf(s.Tx).Whole {
		return 0
	}
	return s.Tx.Scan(cursor, count, fn)
}

// Walk takes its revision first, so that no hidden record is older than the revision of an empty
// walk.
func (s strayless) Walk(prefix, from []byte, visit func(key []byte, m Meta) Step) (uint64, [][]byte, error) {
	revision, _, err := s.Tx.Walk(prefix, from, func([]byte, Meta) Step { return Step{Stop: true} })
	if s.isStray(prefix) {
		return revision, nil, err
	}
	return s.Tx.Walk(prefix, from, visit)
}
