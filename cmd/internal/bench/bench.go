// Package bench is "raftcask bench": it measures how fast a running cluster answers a program that
// uses the SDK on this machine.
//
// load.go makes the requests. result.go records how long they took, and prints the result. With
// --rate, each request is due at a fixed time, and its latency counts from then. So if the cluster
// hangs for a second, all requests that were due in that second are late. Without --rate, a client
// sends its next request after the answer to the previous one. So a hang of a second shows only as
// one slow request for each client.
package bench

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/internal/sys/flagset"
)

// options are the flags.
type options struct {
	cli.Connection
	requests  string
	clients   int
	rate      int
	duration  time.Duration
	sizeBytes int64
}

// The values of --requests.
const (
	sets  = "set"
	gets  = "get"
	mixed = "mixed"
)

// New is the subcommand bench.
func New() *cobra.Command {
	o := options{requests: mixed, clients: 16, duration: 10 * time.Second, sizeBytes: 256}
	cmd := &cobra.Command{
		Use:   "bench",
		Short: "Measure how fast a running cluster answers",
		Long: `Measure how fast a running cluster answers, through the Go SDK and from this machine.

Without --rate it measures the highest throughput: each of --clients sends one request
after another. With --rate it measures the latency under a fixed load: requests are
due at fixed times, whether or not earlier ones have been answered, and the latency of
each counts from the time when it was due.

Latencies are those of requests that succeeded. An unknown outcome is a write that may
or may not have been applied. "mixed" is nine reads for each write.

It writes keys that begin with "` + prefix + `" and deletes them at the end. Ctrl-C ends
it early, with the result so far.`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if o.rate > 0 && cmd.Flags().Changed("clients") {
				return cli.Usagef("bench: --rate and --clients exclude each other: give one")
			}
			sdk, err := o.Dial("")
			if err != nil {
				return err
			}
			defer func() { _ = sdk.Close() }() // everything was answered
			return run(cmd.Context(), sdk, o, cmd.OutOrStdout(), cmd.ErrOrStderr())
		},
	}
	o.OnKeys = true
	o.Register(cmd, true)
	f := cmd.Flags()
	f.Var(flagset.Choice(&o.requests, sets, gets, mixed), "requests", "kind of requests to send")
	f.Var(flagset.Count(&o.clients, 1, mostAtOnce), "clients", "clients that send one request after another")
	f.Var(flagset.Count(&o.rate, 0, 1_000_000), "rate", "requests a second, sent when they are due (default: as many as the clients make)")
	f.Var(flagset.Duration(&o.duration), "duration", "how long to measure")
	f.Var(flagset.Size(&o.sizeBytes, 0, 64<<20), "size", "length of the values")
	return cmd
}

// prefix is the beginning of every key. It shows where a leftover key comes from.
const prefix = "raftcask-bench:"

// mostKeys and mostBytes limit what is stored.
const (
	mostKeys  = 10_000
	mostBytes = 64 << 20
)

// run is the whole command.
func run(ctx context.Context, sdk *client.Client, o options, stdout, stderr io.Writer) (err error) {
	// Requests that have begun are answered, and the keys are deleted, even if the user interrupts
	// the command.
	uncanceled := context.WithoutCancel(ctx)
	value := make([]byte, o.sizeBytes)
	_, _ = rand.Read(value) // never fails
	keys := make([]string, max(1, min(mostKeys, mostBytes/max(o.sizeBytes, 1))))
	for i, name := 0, rand.Text(); i < len(keys); i++ {
		keys[i] = fmt.Sprintf("%s%s:%d", prefix, name, i)
	}

	defer func() {
		err = errors.Join(err, remove(uncanceled, sdk, keys))
	}()
	// Every key has a value before the measurement starts. So a read finds something, and a write
	// replaces something.
	if err := each(ctx, keys, func(key string) error { return sdk.Set(uncanceled, key, value) }); err != nil {
		return fmt.Errorf("write the keys to measure with: %w", err)
	}

	begin := time.Now()
	m := &meter{told: begin}
	shown := cli.ShowProgress(stderr, func() string { return m.progress(begin, o.duration) })
	l := load{keys: keys, sets: sharesOfSets[o.requests], meter: m, do: func(key string, set bool) error {
		if set {
			return sdk.Set(uncanceled, key, value)
		}
		_, err := sdk.Get(uncanceled, key)
		return err
	}}
	notSent := 0
	if o.rate > 0 {
		notSent = l.sendAtRate(ctx, o.rate, o.duration, sleep)
	} else {
		l.runClients(ctx, o.clients, o.duration)
	}
	shown.Stop()
	r := m.result(min(time.Since(begin), o.duration), notSent)
	if m.first != nil {
		cli.Say(stderr, "the first error: %v", m.first)
	}
	return o.Print(stdout, r)
}

// sharesOfSets says how many of a hundred requests are writes.
var sharesOfSets = map[string]int{sets: 100, gets: 0, mixed: 10}

// remove deletes the keys.
func remove(ctx context.Context, sdk *client.Client, keys []string) error {
	err := each(ctx, keys, func(key string) error {
		_, err := sdk.Delete(ctx, key)
		return err
	})
	if err != nil {
		return fmt.Errorf("keys that begin with %q are left, because they could not be deleted: %w", prefix, err)
	}
	return nil
}

// each runs the function do for all keys, several at a time, until there is an error.
func each(ctx context.Context, keys []string, do func(key string) error) error {
	working, ctx := errgroup.WithContext(ctx)
	working.SetLimit(64)
	for _, key := range keys {
		working.Go(func() error {
			if ctx.Err() != nil {
				return ctx.Err()
			}
			return do(key)
		})
	}
	return working.Wait()
}
