package engine

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftcask/raftcask/internal/rig/vtime"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

func openForTx(t *testing.T) *Store {
	t.Helper()
	return mustOpen(t, tinyOptions(simdisk.NewMem()))
}

// pairsOf returns what a Scan of a transaction finds, in its order.
func pairsOf(t *testing.T, tx *Tx, prefix string) string {
	t.Helper()
	var pairs []string
	must(t, tx.Scan([]byte(prefix), func(key, value []byte) error {
		pairs = append(pairs, fmt.Sprintf("%s=%s", key, value))
		return nil
	}))
	return strings.Join(pairs, " ")
}

func putAll(t *testing.T, to interface{ Put(key, value []byte) error }, pairs ...string) {
	t.Helper()
	for pair := range slices.Chunk(pairs, 2) {
		must(t, to.Put([]byte(pair[0]), []byte(pair[1])))
	}
}

func increment(tx *Tx) error {
	value, err := tx.Get([]byte("n"))
	if err != nil && !errors.Is(err, ErrNotFound) {
		return err
	}
	n, _ := strconv.Atoi(string(value))
	return tx.Put([]byte("n"), strconv.AppendInt(nil, int64(n+1), 10))
}

func TestUpdateReadsItsOwnWritesAndNobodyElseDoes(t *testing.T) {
	s := openForTx(t)
	putAll(t, s, "a1", "old", "a2", "old", "b", "old")
	must(t, s.Update(func(tx *Tx) error {
		putAll(t, tx, "a3", "first", "a3", "new", "a0", "")
		must(t, tx.Delete([]byte("a1")))
		if got := pairsOf(t, tx, "a"); got != "a0= a2=old a3=new" {
			t.Errorf("the transaction sees %s", got)
		}
		value, err := tx.Get([]byte("a3"))
		clear(value) // it is a copy
		wantContents(t, s, map[string]string{"a1": "old", "a2": "old", "b": "old"})
		return err
	}))
	wantContents(t, s, map[string]string{"a0": "", "a2": "old", "a3": "new", "b": "old"})
}

func TestUpdateIsUndoneByAnErrorAPanicOrAnIgnoredFailure(t *testing.T) {
	s, mine := openForTx(t), errors.New("mine")
	putAll(t, s, "k", "old")
	for want, fail := range map[error]func(tx *Tx) error{
		mine:        func(*Tx) error { return mine },
		ErrEmptyKey: func(tx *Tx) error { _ = tx.Delete(nil); return nil },
		ErrTooLarge: func(tx *Tx) error { _ = tx.Put([]byte("big"), make([]byte, 9*mib)); return nil },
		nil:         func(*Tx) error { panic("mine") },
	} {
		func() {
			defer func() {
				if reason := recover(); (reason == "mine") != (want == nil) {
					t.Errorf("want %v, and it panicked with %v", want, reason)
				}
			}()
			if err := s.Update(func(tx *Tx) error { putAll(t, tx, "k", "new"); return fail(tx) }); !errors.Is(err, want) {
				t.Errorf("Update returned %v, want %v", err, want)
			}
		}()
		wantContents(t, s, map[string]string{"k": "old"})
		putAll(t, s, "k", "old") // the store goes on
	}
}

func TestMisuseOfATransactionGetsAnError(t *testing.T) {
	s, key := openForTx(t), []byte("k")
	uses := func(tx *Tx) []error {
		_, err := tx.Get(key)
		return []error{tx.Put(key, key), tx.PutWithTTL(key, key, time.Hour), tx.Delete(key), err, tx.Scan(nil, nil)}
	}
	for _, begin := range []func(func(*Tx) error) error{s.View, s.Update} {
		var kept *Tx
		must(t, begin(func(tx *Tx) error { kept = tx; return nil }))
		for i, err := range uses(kept) {
			if !errors.Is(err, ErrTxDone) {
				t.Errorf("call %d after the end: %v", i, err)
			}
		}
	}
	err := s.View(func(tx *Tx) error {
		for i, err := range uses(tx)[:3] {
			if !errors.Is(err, ErrReadOnly) {
				t.Errorf("write %d in a View: %v", i, err)
			}
		}
		return nil
	})
	if !errors.Is(err, ErrReadOnly) {
		t.Errorf("a View that has ignored its failed writes returned %v", err)
	}
	if err := s.Update(func(tx *Tx) error { return tx.PutWithTTL(key, key, 60) }); !strings.Contains(fmt.Sprint(err), "time.Minute") {
		t.Errorf("a time to live of 60 ns: %v", err)
	}
	value, puts := make([]byte, 8*mib), 0
	err = s.Update(func(tx *Tx) error {
		for tx.Put(fmt.Append(nil, puts), value) == nil {
			puts++
		}
		return nil
	})
	if !errors.Is(err, ErrTooLarge) || puts != 9 || s.Len() != 0 {
		t.Errorf("after %d values of 8 MiB: %v, and %d keys", puts, err, s.Len())
	}
	never := func(*Tx) error { panic("it must not run") }
	readOnly, err := OpenReadOnly("db", tinyOptions(s.fs))
	must(t, err)
	replicated := mustOpen(t, replicatedOptions(simdisk.NewMem()))
	must(t, errors.Join(readOnly.View(func(*Tx) error { return nil }), replicated.View(func(*Tx) error { return nil }), s.Close()))
	for want, err := range map[error]error{ErrReplicated: replicated.Update(never), ErrReadOnly: readOnly.Update(never), ErrClosed: s.Update(never)} {
		if !errors.Is(err, want) {
			t.Errorf("Update returned %v, want %v", err, want)
		}
	}
	if err := s.View(never); !errors.Is(err, ErrClosed) {
		t.Errorf("a View of a closed store returned %v", err)
	}
	must(t, readOnly.Close())
}

func TestCallOfTheStoreInsideAnUpdateDoesNotHang(t *testing.T) {
	for _, durability := range []Durability{Always, Never} {
		vtime.Test(t, func(t *testing.T) {
			o := tinyOptions(simdisk.NewMem())
			o.Durability = durability
			s, other, key := mustOpen(t, o), openForTx(t), []byte("k")
			var deep func(frames int) error
			deep = func(frames int) error {
				if frames == 0 {
					return s.Put(key, key)
				}
				return errors.Join(deep(frames - 1))
			}
			must(t, s.Update(func(tx *Tx) error {
				for i, err := range []error{s.Put(key, key), deep(200), s.Delete(key), s.Update(increment), s.Merge(context.Background()), s.Close()} {
					if !errors.Is(err, ErrInsideUpdate) {
						t.Errorf("call %d: %v", i, err)
					}
				}
				_, err := s.Backup(context.Background(), "backup")
				return errors.Join(err, s.Sync(), s.View(func(*Tx) error { return nil }), other.Update(increment), increment(tx))
			}))
			wantContents(t, s, map[string]string{"n": "1"})
		})
	}
}

func TestLogNamesAnUpdateThatHoldsUpAllWrites(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		o := tinyOptions(simdisk.NewMem())
		o.Logger = slog.New(slog.NewTextHandler(&log, nil))
		s := mustOpen(t, o)
		for _, takes := range []time.Duration{stuckTime / 2, 2 * stuckTime} {
			must(t, s.Update(func(*Tx) error { time.Sleep(takes); return nil }))
			time.Sleep(2 * stuckTime)
			synctest.Wait()
			if said := strings.Contains(log.String(), "all writes wait"); said != (takes > stuckTime) {
				t.Errorf("after a function of %s, the log has %q", takes, &log)
			}
		}
	})
}

// A Put that came between the read and the write of an Update would be overwritten unseen. Here each
// Update passes on what it has found, so the last Put of each round must still be there.
func TestUpdatesLoseNoIncrementAndOverwriteNoPutUnseen(t *testing.T) {
	for _, durability := range []Durability{Always, Never} {
		o := tinyOptions(simdisk.NewMem())
		o.Durability, o.SegmentBytes, o.Merge.Disabled = durability, 64<<10, false
		s := mustOpen(t, o)
		putAll(t, s, "put", "0")
		var all sync.WaitGroup
		for range 8 {
			all.Go(func() {
				for range 300 {
					err := s.Update(func(tx *Tx) error {
						found, err := tx.Get([]byte("put"))
						return errors.Join(err, increment(tx), tx.Put([]byte("put"), found))
					})
					if err != nil {
						t.Error(err)
					}
				}
			})
		}
		for n := range 1000 {
			putAll(t, s, "put", strconv.Itoa(n))
			wantValue(t, s, "put", strconv.Itoa(n))
		}
		all.Wait()
		wantContents(t, s, map[string]string{"n": "2400", "put": "999"})
	}
}

// holdSyncs returns a store whose syncs of the log wait while held is locked.
func holdSyncs(t *testing.T) (s *Store, held *sync.Mutex, fail *atomic.Bool) {
	t.Helper()
	held, fail = new(sync.Mutex), new(atomic.Bool)
	o := tinyOptions(simdisk.NewFaulty(simdisk.NewMem(), func(op simdisk.Op) *simdisk.Fault {
		if op.Kind != simdisk.OpSync {
			return nil
		}
		held.Lock()
		defer held.Unlock()
		if fail.Load() {
			return &simdisk.Fault{Err: syscall.EIO}
		}
		return nil
	}))
	o.SegmentBytes = 16 * mib
	s = mustOpen(t, o)
	putAll(t, s, "gone", "1")
	return s, held, fail
}

func TestUpdatesShareASyncAndSeeWhatWaitsForIt(t *testing.T) {
	s, held, _ := holdSyncs(t)
	before := s.Stats().Syncs.Count
	held.Lock()
	var ran, all sync.WaitGroup
	update := func(fn func(tx *Tx) error) {
		ran.Add(1)
		all.Go(func() {
			if err := s.Update(func(tx *Tx) error { defer ran.Done(); return fn(tx) }); err != nil {
				t.Error(err)
			}
		})
	}
	update(func(tx *Tx) error { return tx.Delete([]byte("gone")) })
	for range 50 {
		update(increment)
	}
	ran.Wait()
	update(func(tx *Tx) error {
		if got := pairsOf(t, tx, ""); got != "n=50" {
			t.Errorf("an Update sees %s", got)
		}
		return nil
	})
	ran.Wait()
	s.updates.turn.Lock() // while a function runs, a scan would wait for the held sync
	wantContents(t, s, map[string]string{"gone": "1"})
	s.updates.turn.Unlock()
	held.Unlock()
	all.Wait()
	wantContents(t, s, map[string]string{"n": "50"})
	if syncs := s.Stats().Syncs.Count - before; syncs > 2 {
		t.Errorf("51 transactions took %d syncs", syncs)
	}
}

// Otherwise a program could answer "exists already" because of a write that is lost.
func TestUpdateThatHasOnlyReadFailsWithTheWriteThatItSaw(t *testing.T) {
	s, held, fail := holdSyncs(t)
	held.Lock()
	ran, results := make(chan error), make(chan error, 2)
	go func() { results <- s.Update(func(tx *Tx) error { ran <- increment(tx); return nil }) }()
	must(t, <-ran)
	go func() {
		results <- s.Update(func(tx *Tx) error { _, err := tx.Get([]byte("n")); ran <- err; return nil })
	}()
	must(t, <-ran)
	fail.Store(true)
	held.Unlock()
	for range 2 {
		if err := <-results; !errors.Is(err, ErrPoisoned) {
			t.Errorf("Update returned %v", err)
		}
	}
}

func TestViewSeesOneStateAndStopsNoWriter(t *testing.T) {
	s := openForTx(t)
	putAll(t, s, "changed", "1", "deleted", "1", "same", "1")
	var all Batch
	all.DeleteAll()
	must(t, s.View(func(tx *Tx) error {
		for i, change := range []func() error{
			func() error { putAll(t, s, "changed", "2", "added", "2"); return s.Delete([]byte("deleted")) },
			func() error { return s.Merge(context.Background()) },
			func() error { return errors.Join(s.Write(&all), s.Update(increment)) },
			func() error { return s.Merge(context.Background()) },
		} {
			must(t, change())
			if got := pairsOf(t, tx, ""); got != "changed=1 deleted=1 same=1" {
				t.Errorf("after change %d, the View sees %s", i, got)
			}
		}
		return nil
	}))
	wantContents(t, s, map[string]string{"n": "1"})
}

func TestKeyDoesNotExpireInTheMiddleOfATransaction(t *testing.T) {
	var now atomic.Int64
	o := tinyOptions(simdisk.NewMem())
	o.Now = func() time.Time { return time.UnixMilli(now.Load()) }
	s := mustOpen(t, o)
	for _, begin := range []func(func(*Tx) error) error{s.View, s.Update} {
		must(t, s.Update(func(tx *Tx) error { return tx.PutWithTTL([]byte("k"), []byte("v"), time.Second) }))
		for _, want := range []string{"k=v", ""} {
			must(t, begin(func(tx *Tx) error {
				now.Add(1000)
				if got := pairsOf(t, tx, ""); got != want {
					t.Errorf("the transaction sees %q, want %q", got, want)
				}
				return nil
			}))
		}
	}
}

func TestCloseKeepsEveryUpdateThatHasSucceeded(t *testing.T) {
	for round := range 50 {
		o := tinyOptions(simdisk.NewMem())
		o.Durability, o.Merge.Disabled = Durability(round%3), round%2 == 0
		s := mustOpen(t, o)
		var succeeded atomic.Int64
		var begun, all sync.WaitGroup
		for range 4 {
			begun.Add(1)
			all.Go(func() {
				err := s.Update(increment)
				for begun.Done(); err == nil; err = s.Update(increment) {
					succeeded.Add(1)
				}
				if !errors.Is(err, ErrClosed) {
					t.Error(err)
				}
			})
		}
		begun.Wait()
		must(t, s.Close())
		all.Wait()
		wantValue(t, mustOpen(t, o), "n", fmt.Sprint(succeeded.Load()))
	}
}

func TestTimeInTheWrongUnitDoesNotDestroyAValue(t *testing.T) {
	now := time.Date(2027, 1, 4, 12, 0, 0, 0, time.UTC)
	o := tinyOptions(simdisk.NewMem())
	o.Now = func() time.Time { return now }
	s, key := mustOpen(t, o), []byte("k")
	must(t, s.PutWithTTL(key, []byte("old"), time.Hour))
	write := func(resetTo, expireAt int64) error {
		var b Batch
		b.Reset(0, resetTo)
		must(t, errors.Join(b.Put([]byte("other"), nil, now.UnixMilli()+1), b.Put(key, []byte("new"), expireAt)))
		return s.Write(&b)
	}
	for _, times := range [][2]int64{
		{0, 3600}, {0, time.Hour.Milliseconds()}, {0, int64(30 * time.Second)}, {0, int64(20 * time.Minute)}, {0, now.Add(time.Hour).Unix()},
		{0, int64(1750 * time.Second)}, {0, time.Time{}.UnixMilli()}, {0, -1},
		{now.UnixNano(), 0}, {now.UnixMicro(), 0}, {now.Add(24 * time.Hour).UnixMilli(), 0},
	} {
		if err := write(times[0], times[1]); err == nil {
			t.Fatalf("the times %v were accepted", times)
		}
		wantValue(t, s, "k", "old")
	}
	for _, past := range []int64{1, now.Add(-time.Hour).UnixMilli()} {
		must(t, write(now.UnixMilli(), past))
		wantNoValue(t, s, "k")
	}
	must(t, s.PutWithTTL(key, []byte("old"), time.Millisecond))
	for _, ttl := range []time.Duration{60, time.Millisecond - 1, 0, -time.Hour} {
		if err := s.PutWithTTL(key, []byte("new"), ttl); !strings.Contains(fmt.Sprint(err), "time.Minute") {
			t.Errorf("a time to live of %v: %v", ttl, err)
		}
		wantValue(t, s, "k", "old")
	}
}
