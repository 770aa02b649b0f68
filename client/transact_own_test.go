package client

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"
	"time"
)

// The model runs the same commands one after another, on another server.
func TestTransactionReadsItsOwnWrites(t *testing.T) {
	c, model := demoClient(t), demoClient(t)
	writes := []string{
		"SET @ v", "SET @ w NX", "APPEND @ x", "DEL @ @", "MSET @ a @ b", "MSETNX @ c @ d", "GETDEL @", "COPY @ @ REPLACE",
		"RENAME @ @", "MOVE @ 1", "FLUSHDB", "EVAL redis.call('append','k'..ARGV[1],'s') 0 1", "PUBLISH @ x", "GET @",
	}
	reads := []string{"GET @", "MGET @ @", "EXISTS @ @", "LCS @ @", "EVAL_RO return(redis.call('get','k1')) 0"}
	random := rand.New(rand.NewPCG(1, 2))
	choose := func(lines []string) (args []any) {
		for word := range strings.FieldsSeq(lines[random.IntN(len(lines))]) {
			args = append(args, strings.Replace(word, "@", fmt.Sprint("k", random.IntN(4)), 1))
		}
		return args
	}
	for range 60 {
		_, err := c.Transact(t.Context(), func(s *Snapshot, b *Batch) error {
			for range 12 {
				write, read := choose(writes), choose(reads)
				if _, err := model.Do(t.Context(), write...); err == nil {
					b.Do(write...)
				}
				want, err := model.Do(t.Context(), read...)
				if got := s.Do(read...); err != nil || got.Err != nil || !reflect.DeepEqual(got.Value, want) {
					t.Fatalf("after %v, %v is %v, want %v (%v)", b.requests, read, got, want, err)
				}
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}

func TestReadSeesOwnWritesAfterTheBatchIsSetBack(t *testing.T) {
	_, err := demoClient(t).Transact(t.Context(), func(s *Snapshot, b *Batch) error {
		b.Set("kept", []byte("1"))
		for _, earlier := range []Batch{*b, {}} {
			b.Set("dropped", []byte("1"))
			_, _ = s.Get("dropped")
			*b = earlier
			b.Set("new", []byte("1"))
			b.Set("newer", []byte("1"))
			b.Set("newest", []byte("1"))
			for key, want := range map[string]string{"dropped": "", "new": "1", "newer": "1", "newest": "1"} {
				if value, err := s.Get(key); string(value) != want {
					t.Errorf("%s is %q, %v", key, value, err)
				}
			}
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
}

func TestConditionOnTheRevisionOfAnOwnWriteIsRefused(t *testing.T) {
	c := demoClient(t)
	for _, write := range []func(b *Batch){
		func(b *Batch) { b.Set("k", nil, IfRevision(-1)) },
		func(b *Batch) { b.DeleteIfRevision("k", -1) },
	} {
		_, err := c.Transact(t.Context(), func(_ *Snapshot, b *Batch) error {
			b.Set("k", []byte("own"))
			write(b)
			return nil
		})
		if !errors.Is(err, errNoRevision) {
			t.Errorf("got %v", err)
		}
	}
}

func TestReadRepeatsOnlyTheWritesToItsKeys(t *testing.T) {
	var b Batch
	var own ownWrites
	repeated := 0
	for i := range 1000 {
		key := fmt.Sprint("k", i)
		b.Do("SADD", key, "x")
		b.Set("total", nil)
		b.Do("PUBLISH", "news", key)
		repeated += len(own.before(new(newRequest("SCARD", key)), b.requests))
		repeated += len(own.before(new(newRequest("GET", "total")), b.requests))
	}
	if repeated != 2000 {
		t.Errorf("2,000 reads have repeated %d writes", repeated)
	}
}

func TestFailedCommandUndoesItsTransaction(t *testing.T) {
	c, ctx := demoClient(t), t.Context()
	if err := c.Set(ctx, "word", []byte("x")); err != nil {
		t.Fatal(err)
	}
	results, err := c.Transact(ctx, func(_ *Snapshot, b *Batch) error {
		b.SAdd("team")
		b.RPush("log", []byte("paid"))
		b.IncrBy("word", 1)
		b.Set("receipt", nil)
		return nil
	})
	refused, ok := errors.AsType[*ServerError](err)
	if !ok || results != nil || refused.Command != `INCRBY "word"` || !strings.HasPrefix(refused.Text, "ERR value is not") {
		t.Errorf("got %v, %v", results, err)
	}
	if n, err := c.Len(ctx); n != 1 || err != nil {
		t.Errorf("there are %d keys: %v", n, err)
	}
}

func TestTransactionNeverSeesHalfOfAnother(t *testing.T) {
	c, ctx := demoClient(t), t.Context()
	var seen []string
	_, err := c.Transact(ctx, func(s *Snapshot, _ *Batch) error {
		a, err := s.StrLen("a")
		if err == nil && a == 0 {
			err = c.MSet(ctx, map[string][]byte{"a": []byte("x"), "b": []byte("x")})
		}
		if err != nil {
			return err
		}
		b, err := s.StrLen("b")
		if err == nil {
			seen = append(seen, fmt.Sprint(a, b))
		}
		return nil // the conflict counts although the function drops it
	})
	if err != nil || len(seen) != 1 || seen[0] != "1 1" {
		t.Errorf("the function has seen %q: %v", seen, err)
	}
}

func TestTransactionThatOnlyReadsLeavesNoKeyWatched(t *testing.T) {
	c, ctx := demoClient(t), t.Context()
	runs := 0
	for range 2 {
		_, err := c.Transact(ctx, func(s *Snapshot, _ *Batch) error {
			runs++
			_, err := s.StrLen("k")
			return err
		})
		if err := errors.Join(err, c.Set(ctx, "k", nil)); err != nil {
			t.Fatal(err)
		}
	}
	if runs != 2 {
		t.Errorf("two transactions have run %d times", runs)
	}
}

func TestBatchHasAResultForACommandWithoutMembers(t *testing.T) {
	c := demoClient(t)
	results, err := c.Transact(t.Context(), func(_ *Snapshot, b *Batch) error {
		b.HSet("h", nil)
		b.IncrBy("n", 7)
		b.MSetIfAbsent(nil)
		b.Delete()
		b.RPush("l", nil, nil)
		b.RPush("l")
		return nil
	})
	if got := fmt.Sprint(results); err != nil || got != "[{0 <nil>} {7 <nil>} {1 <nil>} {0 <nil>} {2 <nil>} {2 <nil>}]" {
		t.Errorf("got %s, %v", got, err)
	}
}

func TestSnapshotRefusesWhatItCannotGuard(t *testing.T) {
	c := demoClient(t)
	_, err := c.Transact(t.Context(), func(s *Snapshot, b *Batch) error {
		for want, args := range map[string][]any{"takes only reads": {"INCR", "n"}, "cannot be watched": {"KEYS", "*"}} {
			if err := s.Do(args...).Err; err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%v: %v", args, err)
			}
		}
		b.Set("k", []byte("no JSON"), WithTTL(time.Minute))
		if err := s.GetJSON("k", new(int)); err == nil || !strings.Contains(err.Error(), `decode the value of "k"`) {
			t.Errorf("GetJSON: %v", err)
		}
		return nil
	})
	if n, _ := c.Exists(t.Context(), "n", "k"); err != nil || n != 1 {
		t.Errorf("%d keys exist: %v", n, err)
	}
}
