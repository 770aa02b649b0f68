package main

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/raftcask/raftcask/bench/internal/testbed"
	"github.com/raftcask/raftcask/internal/rig/vtime"
)

// fakeBank takes a millisecond for each transaction, and runs its function twice.
type fakeBank struct {
	forgetsPayee bool

	mu     sync.Mutex
	values map[string]string
}

func (*fakeBank) Close() error { return nil }

func (b *fakeBank) get(_ context.Context, key string) (string, error) { return b.values[key], nil }

func (b *fakeBank) set(_ context.Context, key, value string) error {
	b.values[key] = value
	return nil
}

func (b *fakeBank) update(_ context.Context, first, second string, fn change) error {
	time.Sleep(time.Millisecond)
	b.mu.Lock()
	defer b.mu.Unlock()
	if _, _, err := fn("0", "0"); err != nil {
		return err
	}
	x, y, err := fn(b.values[first], b.values[second])
	b.values[first] = x
	if !b.forgetsPayee {
		b.values[second] = y
	}
	return err
}

func TestRoundCountsTransfersAndConflictsAndNoticesLostMoney(t *testing.T) {
	for _, forgetsPayee := range []bool{false, true} {
		vtime.Test(t, func(t *testing.T) {
			s := &system{"fake", &testbed.Cluster{}, &fakeBank{forgetsPayee: forgetsPayee, values: map[string]string{}}}
			if err := s.openAccounts(t.Context()); err != nil {
				t.Fatal(err)
			}
			r, err := s.measure(t.Context(), 4, time.Second)
			if err != nil || r.rate != 4000 || r.conflicts != 1 {
				t.Errorf("four clients: %+v, %v", r, err)
			}
			if err := s.checkSum(t.Context()); (err != nil) != forgetsPayee {
				t.Errorf("payees get nothing: %t, and the check says %v", forgetsPayee, err)
			}
		})
	}
}

func TestRowTellsWhetherTheTargetIsMet(t *testing.T) {
	theirs := []round{{100, 0.25, 900}, {200, 0.25, 900}, {100, 0.25, 900}}
	for rate, want := range map[float64]string{
		200: "| 16 | 200 | 100 | 0.125 | 0.250 | 300 µs | 900 µs | **2.00** (1.00–2.00) | met |",
		199: "| **1.99** (0.99–1.99) | missed |",
	} {
		ours := round{rate, 0.125, 300}
		if got := row(16, []round{ours, ours, ours}, theirs); !strings.Contains(got, want) {
			t.Errorf("%q is not in %q", want, got)
		}
	}
}
