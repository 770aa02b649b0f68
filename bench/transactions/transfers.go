package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/raftcask/raftcask/bench/internal/machine"
	"github.com/raftcask/raftcask/bench/internal/rounds"
	"github.com/raftcask/raftcask/bench/internal/testbed"
)

const (
	accounts     = 1000
	firstBalance = 1_000_000
	// stepTimeout limits the opening of the accounts, their sum, and the end of a round.
	stepTimeout = time.Minute
)

func account(i int) string { return "account/" + strconv.Itoa(i) }

// system is a cluster with its accounts.
type system struct {
	name    string
	cluster *testbed.Cluster
	bank    bank
}

func startSystem(ctx context.Context, name string, open func(*testbed.Cluster) (bank, error), o testbed.Options) (*system, error) {
	cluster, err := testbed.Start(ctx, o)
	if err != nil {
		return nil, fmt.Errorf("start %s: %w", name, err)
	}
	b, err := open(cluster)
	if err != nil {
		cluster.Close()
		return nil, fmt.Errorf("connect to %s: %w", name, err)
	}
	s := &system{name, cluster, b}
	if err := s.openAccounts(ctx); err != nil {
		s.stop()
		return nil, err
	}
	return s, nil
}

func (s *system) stop() {
	_ = s.bank.Close() // all requests have ended
	s.cluster.Close()
}

func (s *system) openAccounts(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	for i := range accounts {
		if err := s.bank.set(ctx, account(i), strconv.Itoa(firstBalance)); err != nil {
			return fmt.Errorf("open the accounts of %s: %w", s.name, err)
		}
	}
	return nil
}

// round has the figures of one round. Conflicts and processor time are for one transfer.
type round struct{ rate, conflicts, micros float64 }

func (s *system) measure(ctx context.Context, clients int, length time.Duration) (round, error) {
	ctx, cancel := context.WithTimeout(ctx, length+stepTimeout)
	defer cancel()
	var transfers, runs atomic.Int64
	before := s.processorTime()
	rate, err := rounds.Rate(ctx, clients, length, func(int) error {
		from, amount := rand.IntN(accounts), 1+rand.IntN(100)
		to := (from + 1 + rand.IntN(accounts-1)) % accounts
		transfers.Add(1)
		return s.bank.update(ctx, account(from), account(to), func(payer, payee string) (string, string, error) {
			runs.Add(1)
			return move(payer, payee, amount)
		})
	})
	if err == nil {
		err = ctx.Err()
	}
	if err != nil {
		return round{}, fmt.Errorf("transfer at %s: %w", s.name, err)
	}
	n, used := float64(transfers.Load()), s.processorTime()-before
	return round{rate: rate, conflicts: float64(runs.Load())/n - 1, micros: float64(used.Microseconds()) / n}, nil
}

// move returns the balances after a transfer.
func move(payer, payee string, amount int) (string, string, error) {
	from, err := strconv.Atoi(payer)
	if err != nil {
		return "", "", err
	}
	to, err := strconv.Atoi(payee)
	return strconv.Itoa(from - amount), strconv.Itoa(to + amount), err
}

// processorTime returns how long the nodes and this program have run.
func (s *system) processorTime() time.Duration {
	used := machine.ProcessorTime(os.Getpid())
	for _, n := range s.cluster.Nodes {
		used += machine.ProcessorTime(n.PID())
	}
	return used
}

// checkSum fails if a transfer was applied in part, or has overwritten another. No round may run.
func (s *system) checkSum(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	sum := 0
	for i := range accounts {
		text, err := s.bank.get(ctx, account(i))
		if err != nil {
			return fmt.Errorf("read %s of %s: %w", account(i), s.name, err)
		}
		balance, err := strconv.Atoi(text)
		if err != nil {
			return fmt.Errorf("%s of %s: %w", account(i), s.name, err)
		}
		sum += balance
	}
	if sum != accounts*firstBalance {
		return fmt.Errorf("the accounts of %s add up to %d, and not to %d", s.name, sum, accounts*firstBalance)
	}
	return nil
}
