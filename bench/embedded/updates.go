package main

import (
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"go.etcd.io/bbolt"

	"github.com/raftcask/raftcask/bench/internal/program"
	"github.com/raftcask/raftcask/bench/internal/rounds"
	"github.com/raftcask/raftcask/bitcask"
)

// updatedKeys is how many keys the transactions share.
const updatedKeys = 1000

// updater reads a key and writes it again, in a synced transaction.
type updater func(key, value []byte) error

// compareUpdates returns the section of the report on transactions.
func compareUpdates(work string, o options) (text string, err error) {
	ours, err := bitcask.Open(filepath.Join(work, "updates"), &bitcask.Options{Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, ours.Close()) }()
	bolt, err := bbolt.Open(filepath.Join(work, "bolt"), 0o600, nil)
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, bolt.Close()) }()
	inBolt := func(run func(func(*bbolt.Tx) error) error) updater {
		return func(key, value []byte) error {
			return run(func(tx *bbolt.Tx) error {
				bucket, err := tx.CreateBucketIfNotExists([]byte("keys"))
				if err != nil {
					return err
				}
				_ = bucket.Get(key)
				return bucket.Put(key, value)
			})
		}
	}
	updaters := []updater{
		func(key, value []byte) error {
			return ours.Update(func(tx *bitcask.Tx) error {
				if _, err := tx.Get(key); err != nil && !errors.Is(err, bitcask.ErrNotFound) {
					return err
				}
				return tx.Put(key, value)
			})
		},
		inBolt(bolt.Update), inBolt(bolt.Batch),
	}

	var b strings.Builder
	fmt.Fprintf(&b, "\nSynced transactions that read and write one of %d keys, beside bbolt v1.5.1 with its defaults. Its `Batch` waits 10 ms for others to share a sync.\n\n", updatedKeys)
	b.WriteString("| goroutines | raftcask's `Update`/s | bbolt's `Update`/s | bbolt's `Batch`/s | raftcask, × bbolt's `Update` |\n|---|---:|---:|---:|---:|\n")
	plan := rounds.Plan{Rounds: o.rounds, Length: o.length, WarmUp: briefly(o.length)}
	for _, goroutines := range []int{1, syncWriters} {
		rates, err := rounds.Take(plan, len(updaters), func(i int, length time.Duration) (float64, error) {
			if inREADME := goroutines > 1 && i < 2; !inREADME {
				length = briefly(length)
			}
			return updaters[i].rate(goroutines, length)
		})
		if err != nil {
			return "", err
		}
		middle := func(i int) float64 { return rounds.Figures(rates[i]).Median() }
		ratio, target := rounds.Figures(rates[0]).Over(rates[1]), ""
		if goroutines > 1 {
			target = fmt.Sprintf("; target 5: %s", program.Verdict(ratio.Median() >= 5))
		}
		fmt.Fprintf(&b, "| %d | %.0f | %.0f | %.0f | %v%s |\n", goroutines, middle(0), middle(1), middle(2), ratio, target)
	}
	return b.String(), nil
}

func (update updater) rate(goroutines int, length time.Duration) (float64, error) {
	var calls atomic.Int64
	return callRate(goroutines, length, func() error {
		n := int(calls.Add(1))
		return update(keyOf(nil, n%updatedKeys), valueOf(n))
	})
}
