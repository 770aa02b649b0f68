package main

import (
	"context"
	"errors"
	"iter"
	"os"
	"path/filepath"
	"time"

	"github.com/raftcask/raftcask/bitcask"
)

// store is the embedded engine. Its calls end with ctx.
type store struct {
	*bitcask.Store
	ctx context.Context
	dir string // holds the data and a backup
}

var engineGroups = []callGroup[*store]{
	{manyKeys.named("engine keys"), (*store).putKeys, []call[*store]{
		{name: "Get", do: func(s *store, v *values) error { return errorOf(s.Get([]byte(v.key()))) }},
		{name: "TTL", do: func(s *store, v *values) error { return errorOf(s.TTL([]byte(v.key()))) }},
		{name: "Put", do: (*store).putAny},
		{name: "PutWithTTL", do: func(s *store, v *values) error { return s.PutWithTTL([]byte(v.key()), []byte(shortValue), time.Hour) }},
		{name: "Put and Delete", do: func(s *store, _ *values) error {
			return errors.Join(s.Put([]byte("other"), nil), s.Delete([]byte("other")))
		}},
		{name: "Len and Stats", do: func(s *store, _ *values) error {
			s.Len()
			s.Stats()
			return nil
		}},
		{name: "Sync", prepare: (*store).putAny, do: func(s *store, _ *values) error { return s.Sync() }},
		{name: "View of a key", do: view(func(tx *bitcask.Tx, v *values) error { return errorOf(tx.Get([]byte(v.key()))) })},
		{name: "Update of a key", do: update(func(tx *bitcask.Tx, v *values) error { return tx.Put([]byte(v.key()), []byte(shortValue)) })},
		{name: "Ascend of 10", do: view(func(tx *bitcask.Tx, v *values) error { return take(10, tx.Ascend([]byte(v.key()), nil)) })},
		{name: "Descend of 10", do: view(func(tx *bitcask.Tx, v *values) error { return take(10, tx.Descend(nil, []byte(v.key()))) })},
		{name: "Cursor at the last key", do: view(lastKey)},
		{name: "Update with Ascend of 10", do: update(putAndAscend(10))},
		{name: "Range of a short prefix", do: func(s *store, v *values) error { return s.Range([]byte(keyName(v.n-1)), ignore) }},
		{name: "Scan of a short prefix", do: func(s *store, v *values) error { return s.Scan([]byte(keyName(v.n-1)), ignore) }},
		{name: "Range of all", do: func(s *store, _ *values) error { return s.Range(nil, ignore) }},
		{name: "Scan of all", do: func(s *store, _ *values) error { return s.Scan(nil, ignore) }},
		{name: "Write of all", do: (*store).putKeys},
		{name: "Update of all, each with Ascend", do: update(func(tx *bitcask.Tx, v *values) error {
			for range v.n {
				if err := putAndAscend(1)(tx, v); err != nil {
					return err
				}
				v.advance()
			}
			return nil
		})},
	}},
	// These rows have their own data, because the garbage of other rows would count.
	{manyKeys.named("engine files"), (*store).putKeys, []call[*store]{
		{name: "Close and Open of all", do: func(s *store, _ *values) error { return errors.Join(s.Close(), s.open()) }},
		{name: "Verify of all", do: func(s *store, _ *values) error { return errorOf(bitcask.Verify(s.ctx, s.path("data"), nil)) }},
		{name: "Backup of one change", prepare: (*store).putAny, do: func(s *store, _ *values) error { return errorOf(s.Backup(s.ctx, s.path("backup"))) }},
		{name: "Merge of all", prepare: (*store).putKeys, do: func(s *store, _ *values) error { return s.Merge(s.ctx) }},
	}},
	{longValue.named("engine value"), (*store).putLong, []call[*store]{
		{name: "Get of all bytes", do: func(s *store, _ *values) error { return errorOf(s.Get([]byte(keyPrefix))) }},
		{name: "Put of all bytes", do: (*store).putLong},
		{name: "TTL", do: func(s *store, _ *values) error { return errorOf(s.TTL([]byte(keyPrefix))) }},
		{name: "TTL in a View", do: view(func(tx *bitcask.Tx, _ *values) error { return errorOf(tx.TTL([]byte(keyPrefix))) })},
		{name: "Cursor at the key", do: view(lastKey)},
		{name: "Delete", prepare: (*store).putLong, do: func(s *store, _ *values) error { return s.Delete([]byte(keyPrefix)) }},
	}},
}

// measureEngine measures engineGroups in this process.
func (s *sweep) measureEngine(ctx context.Context) (rows []row, err error) {
	if !s.chooses(emptyRows(engineGroups)) {
		return nil, nil
	}
	dir, err := os.MkdirTemp(s.Dir, "tmp-commands-")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	db := &store{ctx: ctx, dir: dir}
	if err := db.open(); err != nil {
		return nil, err
	}
	rows, err = measureCalls(ctx, s, engineGroups, []caller[*store]{{ours, &meter{clock: ownTime, local: true}, db, db.clear}})
	return rows, errors.Join(err, db.Close())
}

// open does not sync each write, because a sync would hide the rest of its cost.
func (s *store) open() error {
	db, err := bitcask.Open(s.path("data"), &bitcask.Options{Durability: bitcask.Never, Merge: bitcask.MergePolicy{Disabled: true}})
	if err == nil {
		s.Store = db
	}
	return err
}

func (s *store) path(name string) string { return filepath.Join(s.dir, name) }

func (s *store) clear() error {
	return errors.Join(s.Close(), os.RemoveAll(s.path("data")), os.RemoveAll(s.path("backup")), s.open())
}

func (s *store) putAny(v *values) error { return s.Put([]byte(v.key()), []byte(shortValue)) }

func (s *store) putLong(v *values) error { return s.Put([]byte(keyPrefix), []byte(v.text())) }

func (s *store) putKeys(v *values) error {
	var b bitcask.Batch
	for j := range v.n {
		if err := b.Put([]byte(keyName(j)), []byte(shortValue), 0); err != nil {
			return err
		}
	}
	return s.Write(&b)
}

func view(do action[*bitcask.Tx]) action[*store] {
	return func(s *store, v *values) error { return s.View(func(tx *bitcask.Tx) error { return do(tx, v) }) }
}

func update(do action[*bitcask.Tx]) action[*store] {
	return func(s *store, v *values) error { return s.Update(func(tx *bitcask.Tx) error { return do(tx, v) }) }
}

func putAndAscend(keys int) action[*bitcask.Tx] {
	return func(tx *bitcask.Tx, v *values) error {
		key := []byte(v.key())
		if err := tx.Put(key, []byte(shortValue)); err != nil {
			return err
		}
		return take(keys, tx.Ascend(key, nil))
	}
}

func lastKey(tx *bitcask.Tx, _ *values) error {
	if !tx.Cursor().Last() {
		return errors.New("the cursor finds no key")
	}
	return nil
}

// take reads up to n keys. It never fails: the transaction reports the errors of its loops.
func take(n int, keys iter.Seq2[[]byte, []byte]) error {
	for range keys {
		n--
		if n == 0 {
			break
		}
	}
	return nil
}

func ignore(_, _ []byte) error { return nil }
