package main

// This file looks for cliffs: a slightly larger value or slower disk must cost only slightly more.

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raftcask/raftcask/bench/internal/testbed"
)

const (
	// largeRounds lengthens a round, so that it has several values even if the writer is throttled.
	largeRounds = 3
	largeKeys   = 16

	bulkWriters = 32
	bulkBytes   = 128 << 10
	slowSync    = 200 * time.Millisecond
	// A leader has the time of warmUpSyncs to adapt to its disk. Then that of countedSyncs counts.
	// It is long enough for each round to have about one new segment, which stops all writes.
	warmUpSyncs, countedSyncs = 10, 90
)

// measureValues measures only builds of raftcask. A Redis would rewrite its log during their turns.
func measureValues(ctx context.Context, o options, w io.Writer) error {
	heading(ctx, o, w, "Large values")
	return inDirectory(o, func(dir string) error {
		list, err := lineUp(ctx, o, dir)
		if err != nil {
			return err
		}
		describeValues(o, w, list)
		var trials []trial
		for _, kilobytes := range []int{500, 600, 2000, 7000} {
			trials = append(trials, largeTrial(ctx, kilobytes))
		}
		if err := runTrials(ctx, o, list, trials, "", w); err != nil {
			return err
		}
		return onSlowDisks(ctx, o, w)
	})
}

func describeValues(o options, w io.Writer, list []system) {
	describeSystems(w, list)
	fmt.Fprintf(w, "- Writers overwrite %d keys with random bytes, at the leader. Beside the single writer, another client sends a SET of %d bytes every %v, "+
		"or when it has its last answer. These rounds are %d times as long, and their first value does not count.\n",
		largeKeys, valueBytes, smallSetInterval, largeRounds)
	fmt.Fprintf(w, "- Values for each sync are those acknowledged in %v, on average over %v, after %v of the same load.\n"+
		"- "+aboutRatios+"\n\n", slowSync, countedSyncs*slowSync, warmUpSyncs*slowSync)
	beginTable(w, list)
}

// largeTrial measures one writer of large values, and the small SETs beside it.
func largeTrial(ctx context.Context, kilobytes int) trial {
	set := largeSets(1000 * kilobytes)
	run := func(c contender, length time.Duration) ([]float64, error) {
		writer, err := dial(ctx, c.server)
		if err != nil {
			return nil, err
		}
		defer writer.close()
		var large sample
		small, err := smallSetsBeside(ctx, c.server, func() (err error) {
			if err := set(writer); err != nil { // the first value waits for no earlier one
				return err
			}
			large, err = runClients(1, func() ([]time.Duration, error) {
				return during(largeRounds*length, func() error { return set(writer) })
			})
			return err
		})
		return []float64{large.opsPerSecond * float64(kilobytes) / 1000, small.opsPerSecond, small.p50Ms, small.p99Ms}, err
	}
	units := []string{"MB/s", "small SETs/s", "small SET, median ms", "small SET, p99 ms"}
	return trial{name: fmt.Sprintf("1 writer of %d KB", kilobytes), units: units, run: run}
}

// onSlowDisks runs bulkTrial on new clusters, which have nothing to merge. Their syncs become slow
// only after they have started.
func onSlowDisks(ctx context.Context, o options, w io.Writer) error {
	var delay atomic.Int64
	t := bulkTrial(ctx, slowSync)
	t.prepare = func([]contender) error {
		delay.Store(int64(slowSync))
		return nil
	}
	if !o.selects(t.name) {
		return nil
	}
	if err := testbed.SlowSyncs(func(int) time.Duration { return time.Duration(delay.Load()) }); err != nil {
		return err
	}
	return inDirectory(o, func(dir string) error {
		list, err := lineUp(ctx, o, dir)
		if err != nil {
			return err
		}
		return runTrials(ctx, o, list, []trial{t}, "", w)
	})
}

// bulkTrial counts the values that many writers store in the time of one sync.
func bulkTrial(ctx context.Context, syncTime time.Duration) trial {
	set := largeSets(bulkBytes)
	from, to := warmUpSyncs*syncTime, (warmUpSyncs+countedSyncs)*syncTime
	run := func(c contender, _ time.Duration) ([]float64, error) {
		var stored atomic.Int64
		began := sync.OnceValue(time.Now)
		s, err := c.saturate(ctx, bulkWriters, to, func(writer *conn) error {
			begin := began()
			err := set(writer)
			if at := time.Since(begin); from <= at && at < to {
				stored.Add(1)
			}
			return err
		})
		return []float64{float64(stored.Load()) / countedSyncs, s.p50Ms}, err
	}
	name := fmt.Sprintf("%d writers of %d KiB, each sync %v longer", bulkWriters, bulkBytes>>10, syncTime)
	return trial{name: name, units: []string{"values for each sync", "median ms"}, run: run}
}

// largeSets returns a request that writes a value that cannot be compressed.
func largeSets(bytes int) func(*conn) error {
	random := make([]byte, bytes)
	_, _ = rand.NewChaCha8([32]byte{}).Read(random) // it never fails
	value := string(random)
	return func(c *conn) error { return expect("OK")(c.do("SET", key(rand.IntN(largeKeys)), value)) }
}
