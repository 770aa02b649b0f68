package engine

import (
	"errors"
	"strconv"
	"sync"
	"testing"

	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// Each Update adds a key, and counts it in the key n. So all these ways give the same number.
var waysToCount = map[string]func(t *testing.T, s *Store) (int, error){
	"Get": func(_ *testing.T, s *Store) (int, error) { return numberOf(s.Get([]byte("n"))) },
	"Get in another goroutine": func(_ *testing.T, s *Store) (n int, err error) {
		var other sync.WaitGroup
		other.Go(func() { n, err = numberOf(s.GetInto([]byte("n"), nil)) })
		other.Wait()
		return n, err
	},
	"TTL": func(_ *testing.T, s *Store) (n int, err error) {
		for err == nil {
			_, err = s.TTL([]byte("k" + strconv.Itoa(n)))
			n++
		}
		return n - 1, nil
	},
	"Len":   func(_ *testing.T, s *Store) (int, error) { return s.Len() - 1, nil },
	"Stats": func(_ *testing.T, s *Store) (int, error) { return s.Stats().Keys - 1, nil },
	"Scan": func(_ *testing.T, s *Store) (n int, err error) {
		err = s.Scan([]byte("k"), func(_, _ []byte) error { n++; return nil })
		return n, err
	},
	"Range": func(_ *testing.T, s *Store) (n int, err error) {
		err = s.Range([]byte("k"), func(_, _ []byte) error { n++; return nil })
		return n, err
	},
	"View": func(_ *testing.T, s *Store) (n int, err error) {
		err = s.View(func(tx *Tx) error { n, err = numberOf(tx.Get([]byte("n"))); return err })
		return n, err
	},
	"Backup": func(t *testing.T, s *Store) (int, error) {
		report, err := s.Backup(t.Context(), "backup")
		return int(report.Index) - 1, err
	},
}

func numberOf(value []byte, err error) (int, error) {
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(string(value))
}

// appendUnsettled is an Update whose caller has not got to its sync yet.
func appendUnsettled(t *testing.T, s *Store, fn func(tx *Tx) error) {
	t.Helper()
	_, err := s.updateInTurn(fn)
	must(t, err)
}

func TestUpdateLosesNoIncrementThatItReadsThroughTheStore(t *testing.T) {
	for way, count := range waysToCount {
		for _, durability := range []Durability{Always, Never} {
			o := tinyOptions(simdisk.NewMem())
			o.Durability = durability
			s := mustOpen(t, o)
			putAll(t, s, "n", "0")
			add := func(tx *Tx) error {
				n, err := count(t, s)
				return errors.Join(err, tx.Put([]byte("k"+strconv.Itoa(n)), nil), tx.Put([]byte("n"), []byte(strconv.Itoa(n+1))))
			}
			for range 4 {
				appendUnsettled(t, s, add)
			}
			must(t, s.Update(add))
			if n, err := numberOf(s.Get([]byte("n"))); n != 5 {
				t.Errorf("by %s, with the durability %s: five increments give %d, %v", way, durability, n, err)
			}
		}
	}
}

func TestGetBesideAnUpdateWaitsOnlyForItsOwnKey(t *testing.T) {
	s, held, _ := holdSyncs(t)
	held.Lock()
	appendUnsettled(t, s, increment)
	appendUnsettled(t, s, func(*Tx) error { wantValue(t, s, "gone", "1"); return nil })
	wantNoValue(t, s, "n") // no function runs
	held.Unlock()
}

func TestUpdateSeesAClearThatWaitsForItsSync(t *testing.T) {
	s := openForTx(t)
	putAll(t, s, "k", "v")
	var b Batch
	b.DeleteAll()
	must(t, s.appendInTurn(b.Bytes()))
	must(t, s.Update(func(tx *Tx) error {
		if _, err := tx.Get([]byte("k")); !errors.Is(err, ErrNotFound) || tx.Cursor().First() {
			t.Errorf("the key is still there: %v", err)
		}
		return nil
	}))
}
