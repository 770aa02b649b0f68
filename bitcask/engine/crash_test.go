package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
)

// history records what one writer wrote, and what the store acknowledged.
type history struct {
	acked    map[string]string
	inflight []change // one unfinished operation: a crash may leave all of it or nothing
	// unsynced has the states before the one in acked. After a crash, a store that does not sync
	// every write may be in one of them.
	unsynced []map[string]string
}

type change struct {
	clear  bool
	key    string
	value  string
	delete bool
}

func (h *history) after() map[string]string {
	m := maps.Clone(h.acked)
	for _, c := range h.inflight {
		switch {
		case c.clear:
			clear(m)
		case c.delete:
			delete(m, c.key)
		default:
			m[c.key] = c.value
		}
	}
	return m
}

// allows tells whether a crash may leave these contents.
func (h *history) allows(got map[string]string) bool {
	return maps.Equal(got, h.acked) || maps.Equal(got, h.after()) ||
		slices.ContainsFunc(h.unsynced, func(m map[string]string) bool { return maps.Equal(got, m) })
}

// do writes the changes together, and records them in the history.
func (h *history) do(s *Store, changes ...change) error {
	h.inflight = changes
	write := writeBatch
	if fitsUpdate(changes) && len(changes[0].key)%2 == len(changes[0].value)%2 { // half of them
		write = writeUpdate
	}
	if err := write(s, changes); err != nil {
		return err
	}
	if s.opts.Durability == Always {
		h.unsynced = nil
	} else {
		h.unsynced = append(h.unsynced, h.acked)
	}
	h.acked, h.inflight = h.after(), nil
	return nil
}

func fitsUpdate(changes []change) bool {
	return len(changes) > 0 && !slices.ContainsFunc(changes, func(c change) bool { return c.clear || strings.HasPrefix(c.value, kindMark) })
}

// writeUpdate first writes other values in a transaction that is undone, and then the changes.
func writeUpdate(s *Store, changes []change) error {
	undo := errors.New("undo")
	err := s.Update(func(tx *Tx) error { return cmp.Or(tx.Put([]byte(changes[0].key), []byte("undone")), undo) })
	if err != undo { //nolint:errorlint // nothing else may have failed
		return err
	}
	return s.Update(func(tx *Tx) error {
		for _, c := range changes {
			var err error
			key := []byte(c.key)
			if c.delete {
				err = tx.Delete(key)
			} else {
				err = tx.Put(key, []byte(c.value))
			}
			if got, readErr := tx.Get(key); err != nil || string(got) != c.value || errors.Is(readErr, ErrNotFound) != c.delete {
				return fmt.Errorf("after %+v, the transaction reads %q: %w", c, got, errors.Join(err, readErr))
			}
		}
		return nil
	})
}

func writeBatch(s *Store, changes []change) error {
	var b Batch
	for _, c := range changes {
		var err error
		switch {
		case c.clear:
			b.DeleteAll()
		case c.delete:
			err = b.Delete([]byte(c.key))
		default:
			err = b.PutKind([]byte(c.key), []byte(c.value), 0, kindFor(c.value))
		}
		if err != nil {
			return err
		}
	}
	return s.Write(&b)
}

// randomChange returns the changes of one random operation. All operations use the same few keys.
func randomChange(rng *rand.Rand, n int) []change {
	key := func() string { return "k" + strconv.Itoa(rng.IntN(12)) }
	one := func() change {
		if rng.IntN(4) == 0 {
			return change{key: key(), delete: true}
		}
		if n%10 == 0 {
			return change{key: key()} // an empty value is not a delete
		}
		return change{key: key(), value: fmt.Sprint([]string{"v", kindMark}[n%2], n, strings.Repeat("x", rng.IntN(200)))}
	}
	switch rng.IntN(20) {
	case 0:
		return []change{{clear: true}, one()}
	case 1, 2, 3:
		return []change{one(), one(), one()}
	}
	return []change{one()}
}

// mergeSome merges some sealed segments, chosen at random. The others may hold older records of the
// same keys.
func mergeSome(s *Store, rng *rand.Rand) error {
	if rng.IntN(2) == 0 { // not always, because urgent merges do not wait for hints
		if err := s.merges.buildHints(s.ctx); err != nil {
			return err
		}
	}
	var inputs []*segment
	for _, seg := range s.merges.mergeables() {
		if rng.IntN(2) == 0 {
			inputs = append(inputs, seg)
		}
	}
	return s.merges.mergeSegments(context.Background(), inputs)
}

func saveCheckpoint(s *Store, n int) error {
	c, err := s.Checkpoint()
	if err != nil {
		return err
	}
	defer c.Release()
	return c.Save(strconv.Itoa(n), nil)
}

// adoptCopy sends the store's own state through a stream and adopts it. For an odd n, the stream is
// merged.
func adoptCopy(s *Store, n int) error {
	send := mergedCopyOf
	if n%2 == 0 {
		send = func(from, to *Store) (*Staging, error) {
			c, err := from.Checkpoint()
			if err != nil {
				return nil, err
			}
			return copyOf(c, to)
		}
	}
	in, err := send(s, s)
	if err != nil {
		return err
	}
	defer in.Abort() // does nothing after a successful Adopt
	return s.Adopt(in, CheckpointInfo{Name: strconv.Itoa(n)})
}

// copyOf sends a checkpoint to a store, which can then adopt it. It releases the checkpoint.
func copyOf(c *Checkpoint, to *Store) (*Staging, error) {
	defer c.Release()
	st, _, err := c.Stream()
	if err != nil {
		return nil, err
	}
	return to.Receive(st, acceptAny)
}

func mergedCopyOf(from, to *Store) (*Staging, error) {
	transfer, err := from.BeginTransfer(context.Background())
	if err != nil {
		return nil, err
	}
	defer transfer.Release()
	stream, _, err := transfer.Stream(nil)
	if err = cmp.Or(transfer.Unmerged, err); err != nil {
		return nil, err
	}
	return to.Receive(stream, acceptAny)
}
