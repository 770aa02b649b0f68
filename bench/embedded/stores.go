package main

import (
	"errors"
	"fmt"
	"io"
	"log/slog"

	"github.com/akrylysov/pogreb"
	"github.com/cockroachdb/pebble/v2"
	"github.com/rosedblabs/rosedb/v2"

	"github.com/raftcask/raftcask/bitcask"
)

// store has the operations that are measured.
type store interface {
	getter
	put(key, value []byte) error
	close() error
}

type getter interface {
	// get returns a value that stays valid. It may use buf for the value.
	get(key, buf []byte) ([]byte, error)
}

// engine is one of the stores that are compared.
type engine struct {
	name string
	// syncs is what a synced put does before it returns.
	syncs string
	// open uses the defaults of the store, except where a comment says otherwise. If synced is set,
	// every put is on disk when it returns.
	open func(dir string, synced bool) (store, error)
	// takesBuffer: get can fill a caller's buffer.
	takesBuffer bool
}

// engines are in the order of the table. The first one is ours.
var engines = []engine{
	{"raftcask", "fdatasync, one for all who wait", openRaftcask, true},
	{"pogreb", "fsync of the log, under a lock", openPogreb, false},
	{"pebble", "fdatasync of the WAL, one for all who wait", openPebble, false},
	{"rosedb", "DB.Sync (fsync) after each put", openRose, false},
}

func engineOf(name string) (engine, error) {
	for _, e := range engines {
		if e.name == name {
			return e, nil
		}
	}
	return engine{}, fmt.Errorf("no engine %q", name)
}

var errMissing = errors.New("the key is missing")

type raftcaskStore struct{ *bitcask.Store }

func openRaftcask(dir string, synced bool) (store, error) {
	o := &bitcask.Options{Durability: bitcask.Never, Logger: slog.New(slog.NewTextHandler(io.Discard, nil))}
	if synced {
		o.Durability = bitcask.Always
	}
	s, err := bitcask.Open(dir, o)
	return raftcaskStore{s}, err
}

func (s raftcaskStore) put(key, value []byte) error         { return s.Put(key, value) }
func (s raftcaskStore) get(key, buf []byte) ([]byte, error) { return s.GetInto(key, buf) }
func (s raftcaskStore) close() error                        { return s.Close() }

// openMapped opens our engine for unsynced puts with Options.MapWrites, which is not the default.
func openMapped(dir string, _ bool) (store, error) {
	s, err := bitcask.Open(dir, &bitcask.Options{Durability: bitcask.Never, MapWrites: true, Logger: slog.New(slog.DiscardHandler)})
	return raftcaskStore{s}, err
}

type pogrebStore struct{ *pogreb.DB }

func openPogreb(dir string, synced bool) (store, error) {
	pogreb.SetLogger(nil)
	o := &pogreb.Options{}
	if synced {
		o.BackgroundSyncInterval = -1
	}
	db, err := pogreb.Open(dir, o)
	return pogrebStore{db}, err
}

func (s pogrebStore) put(key, value []byte) error { return s.Put(key, value) }
func (s pogrebStore) close() error                { return s.Close() }

func (s pogrebStore) get(key, _ []byte) ([]byte, error) {
	v, err := s.Get(key)
	if err == nil && v == nil {
		err = errMissing
	}
	return v, err
}

type pebbleStore struct {
	*pebble.DB
	write *pebble.WriteOptions
}

type quietPebble struct{}

func (quietPebble) Infof(string, ...any)  {}
func (quietPebble) Errorf(string, ...any) {}
func (quietPebble) Fatalf(format string, args ...any) {
	panic(fmt.Sprintf(format, args...))
}

func openPebble(dir string, synced bool) (store, error) {
	db, err := pebble.Open(dir, &pebble.Options{Logger: quietPebble{}})
	write := pebble.NoSync
	if synced {
		write = pebble.Sync
	}
	return pebbleStore{db, write}, err
}

func (s pebbleStore) put(key, value []byte) error { return s.Set(key, value, s.write) }
func (s pebbleStore) close() error                { return s.Close() }

func (s pebbleStore) get(key, _ []byte) ([]byte, error) {
	v, closer, err := s.Get(key)
	if err != nil {
		return nil, err
	}
	v = append([]byte(nil), v...)
	return v, closer.Close()
}

type roseStore struct {
	*rosedb.DB
	synced bool
}

func openRose(dir string, synced bool) (store, error) {
	o := rosedb.DefaultOptions
	o.DirPath = dir
	db, err := rosedb.Open(o)
	return roseStore{db, synced}, err
}

func (s roseStore) get(key, _ []byte) ([]byte, error) { return s.Get(key) }
func (s roseStore) close() error                      { return s.Close() }

// put calls DB.Sync, because Options.Sync alone syncs nothing in this version.
func (s roseStore) put(key, value []byte) error {
	if err := s.Put(key, value); err != nil || !s.synced {
		return err
	}
	return s.Sync()
}
