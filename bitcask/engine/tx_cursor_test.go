package engine

import (
	"errors"
	"fmt"
	"iter"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

func collectPairs(all iter.Seq2[[]byte, []byte]) (pairs []string) {
	for key, value := range all {
		pairs = append(pairs, string(key)+"="+string(value))
	}
	return pairs
}

// checkOrder compares the loops and a cursor of a transaction with a map, for some random bounds.
func checkOrder(rng *rand.Rand, tx *Tx, want map[string]string, rounds int, anyKey func() string) error {
	keys := slices.Sorted(maps.Keys(want))
	bound := func() string { return []string{"", anyKey(), anyKey()}[rng.IntN(3)] }
	for range rounds {
		from, to := bound(), bound()
		var pairs []string
		for _, key := range keys {
			if key >= from && (to == "" || key < to) {
				pairs = append(pairs, key+"="+want[key])
			}
		}
		up, down := collectPairs(tx.Ascend([]byte(from), []byte(to))), collectPairs(tx.Descend([]byte(from), []byte(to)))
		if slices.Reverse(down); !slices.Equal(up, pairs) || !slices.Equal(down, pairs) {
			return fmt.Errorf("from %.20q to %.20q:\nAscend  %.12q\nDescend %.12q\nwant    %.12q", from, to, up, down, pairs)
		}
	}
	c := modelCursor{Cursor: tx.Cursor()}
	for range 10 * rounds {
		if err := c.moveAtRandom(rng, keys, want, anyKey); err != nil {
			return err
		}
	}
	return nil
}

// modelCursor is a cursor, and where it should be.
type modelCursor struct {
	*Cursor
	key     string
	outside int // -1 before the first key, 1 after the last
}

func (c *modelCursor) moveAtRandom(rng *rand.Rand, keys []string, values map[string]string, anyKey func() string) error {
	i, exists := slices.BinarySearch(keys, c.key)
	var found, back bool
	move := rng.IntN(12)
	switch {
	case move == 0:
		found, i = c.First(), 0
	case move == 1:
		found, i, back = c.Last(), len(keys)-1, true
	case move == 2:
		key := anyKey()
		found = c.Seek([]byte(key))
		i, _ = slices.BinarySearch(keys, key)
	case move < 8:
		found = c.Next()
		if exists {
			i++
		}
		if c.outside == 1 {
			i = len(keys)
		}
	default:
		found, i, back = c.Prev(), i-1, true
		if c.key == "" && c.outside != -1 {
			i = len(keys) - 1
		}
	}
	c.key, c.outside = "", map[bool]int{false: 1, true: -1}[back]
	if i >= 0 && i < len(keys) {
		c.key, c.outside = keys[i], 0
	}
	value, err := c.Value()
	if found != (c.key != "") || string(c.Key()) != c.key || string(value) != values[c.key] || found == errors.Is(err, ErrNotFound) {
		return fmt.Errorf("move %d: %t, at %.20q=%.20q (%w); want %.20q=%.20q", move, found, c.Key(), value, err, c.key, values[c.key])
	}
	return nil
}

// orderModel has the contents of a store, or those that a transaction sees.
type orderModel struct {
	values  map[string]string
	expires map[string]int64
}

func (m orderModel) clone() orderModel {
	return orderModel{maps.Clone(m.values), maps.Clone(m.expires)}
}

// heldView is a View that stays open while the test goes on, with a cursor that moves meanwhile.
type heldView struct {
	tx     *Tx
	want   map[string]string
	cursor modelCursor
	end    func() error
}

func beginView(s *Store, want map[string]string) *heldView {
	began, finish, result := make(chan *Tx), make(chan struct{}), make(chan error)
	go func() { result <- s.View(func(tx *Tx) error { began <- tx; <-finish; return nil }) }()
	tx := <-began
	return &heldView{tx, want, modelCursor{Cursor: tx.Cursor()}, func() error { close(finish); return <-result }}
}

// orderRun is a random history of one store.
type orderRun struct {
	t     *testing.T
	rng   *rand.Rand
	s     *Store
	now   atomic.Int64
	model orderModel
	views []*heldView
}

// anyKey returns short keys, keys that begin with other keys, and long ones.
func (r *orderRun) anyKey() string {
	return fmt.Sprint("k", r.rng.IntN(90)) + []string{"", "", "\x00", "\xff", strings.Repeat("long", 30)}[r.rng.IntN(5)]
}

// update writes while a cursor moves, and is undone now and then.
func (r *orderRun) update(tx *Tx, own orderModel) error {
	c := modelCursor{Cursor: tx.Cursor()}
	for range []int{1, 5, 60}[r.rng.IntN(3)] {
		key, value := r.anyKey(), fmt.Sprint(r.rng.Int())
		ttl := []time.Duration{NoTTL, NoTTL, time.Duration(1+r.rng.IntN(9)) * time.Second}[r.rng.IntN(3)]
		if r.rng.IntN(3) == 0 {
			must(r.t, tx.Delete([]byte(key)))
			delete(own.values, key)
		} else {
			must(r.t, tx.PutWithTTL([]byte(key), []byte(value), ttl))
			own.values[key], own.expires[key] = value, r.now.Load()+ttl.Milliseconds()
		}
		if r.rng.IntN(2) == 0 {
			must(r.t, c.moveAtRandom(r.rng, slices.Sorted(maps.Keys(own.values)), own.values, r.anyKey))
		}
	}
	must(r.t, checkOrder(r.rng, tx, own.values, 1, r.anyKey))
	if r.rng.IntN(10) == 0 {
		return errors.ErrUnsupported
	}
	return nil
}

func (r *orderRun) step(n int) {
	t, s := r.t, r.s
	switch what := r.rng.IntN(100); {
	case what < 50:
		own := r.model.clone()
		if err := s.Update(func(tx *Tx) error { return r.update(tx, own) }); !errors.Is(err, errors.ErrUnsupported) {
			must(t, err)
			r.model = own
		}
	case what < 65:
		r.views = append(r.views, beginView(s, maps.Clone(r.model.values)))
	case what < 78 && len(r.views) > 0:
		i := r.rng.IntN(len(r.views))
		must(t, r.views[i].end())
		r.views = slices.Delete(r.views, i, i+1)
	case what < 86:
		now := r.now.Add(1000)
		maps.DeleteFunc(r.model.values, func(key, _ string) bool { return r.model.expires[key] <= now })
	case what < 92:
		must(t, mergeSome(s, r.rng))
	case what < 97:
		must(t, s.Merge(t.Context())) // it deletes the expired keys
	case what < 98:
		must(t, adoptCopy(s, n))
	default:
		var b Batch
		b.DeleteAll()
		must(t, s.Write(&b))
		clear(r.model.values)
	}
}

// TestCursorsAgreeWithASortedMap: Views of many ages stay open, and their cursors move on, while
// keys are written, expire, and are merged, cleared and adopted.
func TestCursorsAgreeWithASortedMap(t *testing.T) {
	r := &orderRun{t: t, rng: seeded(t), model: orderModel{map[string]string{}, map[string]int64{}}}
	r.now.Store(1_700_000_000_000)
	o := tinyOptions(simdisk.NewMem())
	o.Now = func() time.Time { return time.UnixMilli(r.now.Load()) }
	r.s = mustOpen(t, o)
	for n := range 400 {
		r.step(n)
		for _, v := range r.views {
			keys := slices.Sorted(maps.Keys(v.want))
			err := v.cursor.moveAtRandom(r.rng, keys, v.want, r.anyKey)
			if r.rng.IntN(4) == 0 {
				err = errors.Join(err, checkOrder(r.rng, v.tx, v.want, 1, r.anyKey))
			}
			if err != nil {
				t.Fatalf("step %d, the View of entry %d: %v", n, v.tx.pin.Index, err)
			}
		}
	}
	for _, v := range r.views {
		must(t, v.end())
	}
	for _, seg := range r.s.visible.liveSegments() {
		if refs := seg.refs.Load(); refs > 2 { // the live set, and the adopted checkpoint
			t.Errorf("segment %d has %d references after all Views have ended", seg.ID, refs)
		}
	}
}

// Each Update moves a token to another key, so every state has the same number of keys.
func TestLoopsSeeOneStateBesideWritersMergesAndTheFirstSort(t *testing.T) {
	const tokens = 300
	o := tinyOptions(simdisk.NewMem())
	o.SegmentBytes = 16 << 10
	s, rng := mustOpen(t, o), seeded(t)
	for i := range tokens {
		putAll(t, s, fmt.Sprint(i), "token")
	}
	must(t, s.Close())
	s = mustOpen(t, o)
	var all sync.WaitGroup
	var moved atomic.Int64
	count := func(tx *Tx) error {
		if up, down := collectPairs(tx.Ascend(nil, nil)), collectPairs(tx.Descend(nil, nil)); len(up) != tokens || len(down) != tokens {
			return fmt.Errorf("%d tokens forwards, and %d backwards", len(up), len(down))
		}
		return nil
	}
	move := func(tx *Tx) error {
		c, n := tx.Cursor(), moved.Add(1)
		c.Seek(fmt.Append(nil, n%7))
		c.Prev()
		c.Next()
		return errors.Join(tx.Delete(c.Key()), tx.Put(fmt.Append(nil, n%10, "-", n), []byte("token")))
	}
	for _, work := range []func() error{
		func() error { return s.View(count) },
		func() error { return s.Update(count) },
		func() error { return s.Update(move) },
		func() error { return s.Update(move) },
		func() error { return mergeSome(s, rng) },
	} {
		all.Go(func() {
			for range 100 {
				if err := work(); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	all.Wait()
}

func TestLoopGetsNoKeyThatItHasAddedOrDeleted(t *testing.T) {
	s := openForTx(t)
	putAll(t, s, "a", "old", "c", "old", "e", "old", "g", "old")
	must(t, s.Update(func(tx *Tx) error {
		putAll(t, tx, "b", "own")
		must(t, tx.Delete([]byte("g")))
		var got []string
		for key, value := range tx.Ascend(nil, nil) {
			got = append(got, string(key)+"="+string(value))
			must(t, tx.Delete([]byte("c")))
			putAll(t, tx, string(key)+"+", "added", "b", "changed", "e", "changed", "g", "added")
			clear(key) // the loop owns it
		}
		if want := []string{"a=old", "b=changed", "e=changed"}; !slices.Equal(got, want) {
			t.Errorf("the loop gets %v, want %v", got, want)
		}
		return nil
	}))
}

func TestScanOfAPrefixThatEndsInTheHighestByte(t *testing.T) {
	s := openForTx(t)
	putAll(t, s, "a\xff", "1", "a\xff\xff", "2", "b", "3", "\xff", "4", "\xff\x00", "5")
	must(t, s.View(func(tx *Tx) error {
		for prefix, want := range map[string]string{"a\xff": "a\xff=1 a\xff\xff=2", "\xff": "\xff=4 \xff\x00=5"} {
			if got := pairsOf(t, tx, prefix); got != want {
				t.Errorf("the prefix %q has %q", prefix, got)
			}
		}
		return nil
	}))
}

func TestFailedReadInALoopFailsTheTransaction(t *testing.T) {
	fs, broken := breakable(simdisk.NewMem(), simdisk.Fault{Err: syscall.EBADF}, func(op simdisk.Op) bool { return op.Kind == simdisk.OpRead })
	s, mine := mustOpen(t, tinyOptions(fs)), errors.New("nothing found")
	putAll(t, s, "a", "1", "b", "2")
	for _, result := range []error{nil, mine} {
		err := s.Update(func(tx *Tx) error {
			defer broken.Store(false)
			for key := range tx.Ascend(nil, nil) {
				must(t, tx.Delete(key))
				broken.Store(true)
			}
			return result
		})
		if !errors.Is(err, syscall.EBADF) || (result != nil && !errors.Is(err, mine)) {
			t.Errorf("Update returned %v", err)
		}
		wantContents(t, s, map[string]string{"a": "1", "b": "2"})
	}
}

func TestCursorOfAClosedStoreOrAnEndedTransactionDoesNotPassForEmpty(t *testing.T) {
	s := openForTx(t)
	putAll(t, s, "a", "1", "b", "2")
	var c *Cursor
	err := s.View(func(tx *Tx) error {
		c = tx.Cursor()
		c.First()
		must(t, s.Close())
		if c.Next() {
			t.Error("the cursor moves in a closed store")
		}
		return nil
	})
	if !errors.Is(err, ErrClosed) {
		t.Errorf("View returned %v", err)
	}
	for i, late := range []func(){func() { c.Next() }, func() { c.Prev() }, func() { collectPairs(c.tx.Ascend(nil, nil)) }} {
		func() {
			defer func() {
				if reason, _ := recover().(error); !errors.Is(reason, ErrTxDone) {
					t.Errorf("call %d after the end panics with %v", i, reason)
				}
			}()
			late()
		}()
	}
}

func TestKeysAreSortedOnlyForAProgramThatIterates(t *testing.T) {
	s := openForTx(t)
	putAll(t, s, "b", "2", "a", "1")
	readOnly, err := OpenReadOnly("db", tinyOptions(s.fs))
	must(t, err)
	defer readOnly.Close()
	must(t, s.Update(increment))
	for _, s := range []*Store{s, readOnly} {
		must(t, s.Scan(nil, func(_, _ []byte) error { return nil }))
		if bytes := s.Stats().OrderBytes; bytes != 0 {
			t.Errorf("the order takes %d bytes before its first use", bytes)
		}
		var got string
		must(t, s.Range(nil, func(key, _ []byte) error { got += string(key); return nil }))
		if !strings.HasPrefix(got, "ab") || s.Stats().OrderBytes == 0 {
			t.Errorf("Range finds %q, and the order takes %d bytes", got, s.Stats().OrderBytes)
		}
	}
}

func TestViewKeepsTheKeysOfADatabaseThatIsFlushed(t *testing.T) {
	s, key := openForTx(t), keyspace.InDatabase(1, []byte("k"))
	putAll(t, s, string(keyspace.Level), "2", string(key), "v")
	must(t, s.View(func(tx *Tx) error {
		before := pairsOf(t, tx, string(key))
		putAll(t, s, string(keyspace.Scope(1).Marker()), "")
		if after := pairsOf(t, tx, string(key)); after != before || after == "" {
			t.Errorf("the View had %q, and now has %q", before, after)
		}
		return nil
	}))
}

func TestOpenViewsKeepEachOldValueOnce(t *testing.T) {
	const keys, views = 100, 8
	s := openForTx(t)
	overwrite := func(value string) {
		for i := range keys {
			putAll(t, s, fmt.Sprint("k", i), value)
		}
	}
	overwrite("old")
	var open []*heldView
	for i := range views {
		putAll(t, s, fmt.Sprint("view", i), "")
		open = append(open, beginView(s, nil))
	}
	overwrite("unseen")
	overwrite("new")
	for _, i := range []int{7, 0, 3, 6, 1, 2, 5, 4} {
		value, err := open[i].tx.Get([]byte("k7"))
		if kept := s.visible.history.values.Len(); kept != keys || string(value) != "old" {
			t.Errorf("View %d reads %q, %v, and %d old values are kept", i, value, err, kept)
		}
		must(t, open[i].end())
	}
	if kept := s.visible.history.values.Len(); kept != 0 {
		t.Errorf("%d old values are kept for nobody", kept)
	}
}
