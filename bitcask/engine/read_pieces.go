package engine

// A node may keep a long string as a tree. Get, Scan and transactions show it as a string.

import (
	"errors"
	"fmt"
	"math"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
	"github.com/raftcask/raftcask/bitcask/internal/keydir"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/tree"
)

// readFunc is Store.Read, or the same at some moment. It may leave out a value above maxBytes.
type readFunc func(key []byte, maxBytes int) ([]byte, Item, error)

// readString returns the value of a live string, in either form.
func (s *Store) readString(key []byte) ([]byte, error) {
	p := s.Pin()
	defer p.Close()
	return readFunc(p.Read).string(key, p.Now)
}

// string returns the value of a string that is live at a time, in either form.
func (read readFunc) string(key []byte, now int64) ([]byte, error) {
	record, it, err := read(key, math.MaxInt)
	if err == nil {
		err = it.liveString(now)
	}
	if err != nil {
		return nil, err
	}
	return joinPieces(key, record, it.Kind, func(key []byte) ([]byte, error) {
		node, _, err := read(key, math.MaxInt)
		return node, err
	})
}

// item is string without the value. It reads nothing from the disk.
func (read readFunc) item(key []byte, now int64) (Item, error) {
	_, it, err := read(key, -1)
	if err != nil && !errors.Is(err, ErrTooLarge) {
		return it, err
	}
	return it, it.liveString(now)
}

// stringScan is a scan that can read pieces.
type stringScan struct {
	*scan
	nodes *keydir.View // the scan's own view is used up before a value is read; nil without nodes
}

func (s *Store) beginStringScan() (stringScan, error) {
	s.visible.rlockKeys()
	defer s.visible.RUnlock()
	if s.visible.segments == nil {
		return stringScan{}, ErrClosed
	}
	sc := stringScan{scan: s.beginScanLocked()}
	if s.visible.keys.KeyCounts().Nodes > 0 {
		sc.nodes = s.visible.keys.View()
	}
	return sc, nil
}

func (sc stringScan) end() {
	if sc.nodes != nil {
		sc.nodes.Close()
	}
	sc.scan.end()
}

func (sc stringScan) eachString(prefix []byte, fn func(key, value []byte) error) error {
	readNode := sc.readNode
	return sc.each(prefix, keyspace.Kind.IsString, func([]byte, keydir.Item) {}, func(r *disk.Record) error {
		value, err := joinPieces(r.Key, r.Value, r.Flags.Kind(), readNode)
		if err != nil {
			return err
		}
		return fn(r.Key, value)
	})
}

func (sc stringScan) readNode(key []byte) ([]byte, error) {
	if sc.nodes == nil {
		return nil, ErrNotFound
	}
	it, found := sc.nodes.Get(key)
	if !found {
		return nil, ErrNotFound
	}
	return sc.store.visible.cache.Value(sc.segments[it.Segment].Segment, it.Offset, it.Size, it.ExpireAt, key, nil, nil)
}

// joinPieces is tree.StringValue with the errors of this package.
func joinPieces(key, record []byte, kind keyspace.Kind, read func(key []byte) ([]byte, error)) ([]byte, error) {
	value, err := tree.StringValue(record, kind, read)
	if errors.Is(err, ErrNotFound) || errors.Is(err, tree.ErrDamaged) {
		return nil, fmt.Errorf("%w: a piece of the key %q is missing or does not fit", ErrCorrupt, key)
	}
	return value, err
}
