// Command transactions measures transfers between accounts, with the SDK's Transact on raftcask and
// with etcd's STM on etcd.
//
//	go run ./transactions -raftcask ../bin/raftcask -etcd ../bin/etcd-v3.7.5
//
// It runs three nodes of each system on loopback. The systems take turns, round by round. banks.go
// has the transaction for each, and transfers.go the load and its check.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/raftcask/raftcask/bench/internal/machine"
	"github.com/raftcask/raftcask/bench/internal/program"
	"github.com/raftcask/raftcask/bench/internal/rounds"
	"github.com/raftcask/raftcask/bench/internal/testbed"
)

// target is the least rate of Transact, as a multiple of the STM's.
const target = 2

var clientCounts = []int{1, 16, 64}

const header = `# Transactions

%v
- %s. Each system has three nodes on loopback, and syncs each write.
- The systems take turns, in %v. A figure is the median of the rounds. A ratio also has the lowest and the highest one.

A transfer reads two of %d accounts, chosen at random, and writes both new balances. Raftcask runs it with the SDK's ` + "`Transact`" + `, and etcd with
` + "`concurrency.NewSTM`" + ` at its default isolation, serializable snapshots. Both read the two accounts with one request: ` + "`MGet`" + ` and ` + "`WithPrefetch`" + `.
The clients are goroutines that share one client of the library, as both manuals recommend, and talk to the leader. A conflict is a further run of
the transaction's function. The processor time is that of the nodes and the clients. After each row, the balances had their first sum in both systems.

| clients | transfers a second, raftcask | etcd | conflicts per transfer, raftcask | etcd | processor time per transfer, raftcask | etcd | rate × etcd | target: at least %d |
|--:|--:|--:|--:|--:|--:|--:|--:|---|
`

type options struct {
	program.Subject
	etcd string
	port int
	plan rounds.Plan
}

func main() { os.Exit(program.Run(os.Args[1:], os.Stdout, os.Stderr, parse, run)) }

func parse(args []string, stderr io.Writer) (o options, err error) {
	fs := o.Flags("transactions", "2 GiB", stderr)
	fs.StringVar(&o.etcd, "etcd", "etcd", "the program etcd")
	fs.IntVar(&o.port, "port", 17500, "the first of the ports that the nodes take")
	fs.IntVar(&o.plan.Rounds, "rounds", rounds.Headline.Rounds, "rounds for each number of clients")
	fs.DurationVar(&o.plan.Length, "each", 4*time.Second, "how long each round takes")
	if err := fs.Parse(args); err != nil {
		return o, err
	}
	if o.plan.Rounds < 1 || o.plan.Length <= 0 {
		err = errors.New("-rounds and -each must be positive")
		fmt.Fprintln(stderr, err)
	}
	o.plan.WarmUp = min(o.plan.Length, rounds.Headline.WarmUp)
	return o, err
}

func run(ctx context.Context, o options, stdout io.Writer) error {
	page := fmt.Sprintf(header, machine.Describe(ctx, o.Dir), machine.Output(ctx, o.etcd, "--version"), o.plan, accounts, target)
	rows, err := compare(ctx, o)
	if err != nil {
		return err
	}
	return o.Report(stdout, page+rows)
}

// compare returns the rows of the table. It leaves no server and no data.
func compare(ctx context.Context, o options) (rows string, err error) {
	dir, err := os.MkdirTemp(o.Dir, "tmp-transactions-")
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	ours, err := startSystem(ctx, "raftcask", openSDK, testbed.Options{Bin: o.Bin, Dir: filepath.Join(dir, "raftcask"), Port: o.port})
	if err != nil {
		return "", err
	}
	defer ours.stop()
	theirs, err := startSystem(ctx, "etcd", openSTM, testbed.Options{
		System: testbed.Etcd, Bin: o.etcd, Dir: filepath.Join(dir, "etcd"), Port: o.port + testbed.Ports,
	})
	if err != nil {
		return "", err
	}
	defer theirs.stop()
	systems := []*system{ours, theirs}
	for _, clients := range clientCounts {
		results, err := rounds.Take(o.plan, len(systems), func(i int, length time.Duration) (round, error) {
			return systems[i].measure(ctx, clients, length)
		})
		if err != nil {
			return "", err
		}
		if err := errors.Join(ours.checkSum(ctx), theirs.checkSum(ctx)); err != nil {
			return "", err
		}
		rows += row(clients, results[0], results[1])
	}
	return rows, nil
}

func row(clients int, ours, theirs []round) string {
	both := func(format string, figure func(round) float64) string {
		return fmt.Sprintf(format+" | "+format, rounds.Of(ours, figure).Median(), rounds.Of(theirs, figure).Median())
	}
	rate := func(r round) float64 { return r.rate }
	ratios := rounds.Of(ours, rate).Over(rounds.Of(theirs, rate))
	return fmt.Sprintf("| %d | %s | %s | %s | %v | %s |\n", clients,
		both("%.0f", rate),
		both("%.3f", func(r round) float64 { return r.conflicts }),
		both("%.0f µs", func(r round) float64 { return r.micros }),
		ratios, program.Verdict(ratios.Median() >= target))
}
