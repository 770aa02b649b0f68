package main

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"

	"go.etcd.io/bbolt"

	"github.com/raftcask/raftcask/bitcask"
)

const (
	valueBytes = 100
	// loadKeys is how many keys one transaction writes.
	loadKeys = 50_000
)

var bucket = []byte("keys")

type dataset struct {
	keys   int
	random bool
}

func (d dataset) String() string {
	if d.random {
		return fmt.Sprintf("%d random", d.keys)
	}
	return fmt.Sprintf("%d numbered", d.keys)
}

// stores have the same keys. Each byte of a value is the lowest byte of its key's place in sorted.
type stores struct {
	ours   *bitcask.Store
	bolt   *bbolt.DB
	sorted [][]byte
}

// load fills both stores, in a new directory below work.
func load(work string, d dataset) (s *stores, err error) {
	dir, err := os.MkdirTemp(work, "")
	if err != nil {
		return nil, err
	}
	s = new(stores)
	if s.ours, err = bitcask.Open(filepath.Join(dir, "cask"), &bitcask.Options{Logger: slog.New(slog.DiscardHandler)}); err != nil {
		return nil, err
	}
	if s.bolt, err = bbolt.Open(filepath.Join(dir, "bolt"), 0o600, nil); err != nil {
		return nil, errors.Join(err, s.ours.Close())
	}
	rng, places := rand.New(rand.NewPCG(1, 2)), make([]int, d.keys)
	for i := range places {
		key := fmt.Appendf(nil, "user:%08d", i)
		if d.random {
			key = fmt.Appendf(nil, "%016x%016x", rng.Uint64(), rng.Uint64())
		}
		places[i], s.sorted = i, append(s.sorted, key)
	}
	if d.random {
		slices.SortFunc(s.sorted, bytes.Compare)
		places = rng.Perm(d.keys)
	}
	for some := range slices.Chunk(places, loadKeys) {
		if err := s.write(some); err != nil {
			return nil, errors.Join(err, s.close())
		}
	}
	return s, nil
}

func (s *stores) write(places []int) error {
	putAll := func(places []int, put func(key, value []byte) error) error {
		for _, i := range places {
			if err := put(s.sorted[i], bytes.Repeat([]byte{byte(i)}, valueBytes)); err != nil {
				return err
			}
		}
		return nil
	}
	if err := s.ours.Update(func(tx *bitcask.Tx) error { return putAll(places, tx.Put) }); err != nil {
		return err
	}
	return s.bolt.Update(func(tx *bbolt.Tx) error {
		b, err := tx.CreateBucketIfNotExists(bucket)
		if err != nil {
			return err
		}
		return putAll(slices.Sorted(slices.Values(places)), b.Put) // in any other order, a large transaction takes quadratic time
	})
}

func (s *stores) close() error { return errors.Join(s.ours.Close(), s.bolt.Close()) }

// reader reads n keys from bound on, or back from the one below it, in a transaction. It returns
// the last byte of the last value.
type reader func(bound []byte, back bool, n int) (mark byte, err error)

func (s *stores) readOurs(bound []byte, back bool, n int) (mark byte, err error) {
	err = s.ours.View(func(tx *bitcask.Tx) error {
		from, to, loop := bound, []byte(nil), tx.Ascend
		if back {
			from, to, loop = nil, bound, tx.Descend
		}
		for _, value := range loop(from, to) {
			mark = value[valueBytes-1]
			n--
			if n == 0 {
				break
			}
		}
		return nil
	})
	return mark, err
}

func (s *stores) readBolt(bound []byte, back bool, n int) (mark byte, err error) {
	err = s.bolt.View(func(tx *bbolt.Tx) error {
		c := tx.Bucket(bucket).Cursor()
		var value []byte
		move := c.Next
		switch {
		case !back:
			_, value = c.Seek(bound)
		case bound == nil:
			move = c.Prev
			_, value = c.Last()
		default:
			move = c.Prev
			c.Seek(bound)
			_, value = c.Prev()
		}
		for mark = value[valueBytes-1]; n > 1; n-- {
			_, value = move()
			mark = value[valueBytes-1]
		}
		return nil
	})
	return mark, err
}
