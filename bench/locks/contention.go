package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/raftcask/raftcask/bench/internal/machine"
	"github.com/raftcask/raftcask/bench/internal/program"
	"github.com/raftcask/raftcask/bench/internal/testbed"
	"github.com/raftcask/raftcask/client"
)

const (
	few           = 50
	many          = 500
	measuredTurns = 1000
	turnLength    = time.Millisecond
	contendedTTL  = 30 * time.Second
)

const contentionText = `
Each contender has its own client, at the leader of three nodes with TLS and a restricted user. It takes one lock again and again, with a TTL
of %v, and holds it for %v. A round measures %d turns, after one turn for each contender. The stores alternate. The wait is the
longest of %d rounds, and the other figures are their medians.

| contenders | lock | most turns that one waits for | turns a second | the nodes' processor time for a turn |
|--:|---|--:|--:|--:|
`

// turns has one value for each round.
type turns struct{ waits, rates, micros []float64 }

func (t *turns) row(contenders int, title string) string {
	return fmt.Sprintf("| %d | %s | %.0f | %.0f | %.0f µs |\n", contenders, title, slices.Max(t.waits), median(t.rates), median(t.micros))
}

func measureContention(ctx context.Context, o *options, _ io.Writer) (_ string, err error) {
	dir, err := os.MkdirTemp(o.Dir, "tmp-locks-")
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	raftcask, err := o.startStore(ctx, testbed.Raftcask, dir, nil)
	if err != nil {
		return "", err
	}
	defer raftcask.Close()
	etcd, err := o.startStore(ctx, testbed.Etcd, dir, nil)
	if err != nil {
		return "", err
	}
	defer etcd.Close()
	ours := map[int]*turns{few: {}, many: {}}
	theirs := map[int]*turns{few: {}, many: {}}
	for range o.rounds {
		for _, contenders := range []int{few, many} {
			err := errors.Join(ours[contenders].addRound(ctx, raftcask, contenders, 0), theirs[contenders].addRound(ctx, etcd, contenders, 0))
			if err != nil {
				return "", err
			}
		}
	}
	return fmt.Sprintf(contentionText, contendedTTL, turnLength, measuredTurns, o.rounds) + contentionRows(ours, theirs), nil
}

func contentionRows(ours, theirs map[int]*turns) (text string) {
	for _, contenders := range []int{few, many} {
		text += ours[contenders].row(contenders, "`client/lock` on raftcask")
		text += theirs[contenders].row(contenders, "etcd's mutex on etcd")
	}
	wait := slices.Max(ours[few].waits)
	rate := median(ours[few].rates) / median(theirs[few].rates)
	cost := median(ours[few].micros) / median(theirs[few].micros)
	growth := median(ours[many].micros) / median(ours[few].micros)
	text += fmt.Sprintf("\n| `client/lock`, %d contenders | measured | target | |\n|---|--:|--:|---|\n", few)
	text += fmt.Sprintf("| most turns that one waits for | %.0f | at most 55 | %s |\n", wait, program.Verdict(wait <= 55))
	text += fmt.Sprintf("| turns a second, × etcd | %.2f | at least 1.5 | %s |\n", rate, program.Verdict(rate >= 1.5))
	text += fmt.Sprintf("| processor time for a turn, × etcd | %.2f | at most 1 | %s |\n", cost, program.Verdict(cost <= 1))
	text += fmt.Sprintf("| processor time with %d contenders, × that with %d | %.2f | at most 2 | %s |\n", many, few, growth, program.Verdict(growth <= 2))
	return text
}

func (t *turns) addRound(ctx context.Context, c *testbed.Cluster, contenders, database int) error {
	if err := c.AwaitReady(ctx); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	r := &round{cluster: c, absent: contenders}
	all, ctx := errgroup.WithContext(ctx)
	for range contenders {
		all.Go(func() error {
			acquire, db, err := openContender(c.Leader, database)
			if err != nil {
				return err
			}
			defer func() { _ = db.Close() }() // all requests were answered
			return r.contend(ctx, acquire)
		})
	}
	if err := all.Wait(); err != nil {
		return err
	}
	t.waits = append(t.waits, float64(r.longestWait))
	t.rates = append(t.rates, measuredTurns/r.last.at.Sub(r.first.at).Seconds())
	t.micros = append(t.micros, float64((r.last.used-r.first.used).Microseconds())/measuredTurns)
	return nil
}

func openContender(n *testbed.Node, database int) (acquirer, io.Closer, error) {
	const name = keyPrefix + "contended"
	if n.RespAddr == "" {
		db, err := n.Endpoint().DialEtcd()
		return etcdMutex(db, name, contendedTTL), db, err
	}
	db, err := sdkAt(n, database)
	return sdkLock(db, name, contendedTTL), db, err
}

func sdkAt(n *testbed.Node, database int) (*client.Client, error) {
	e := n.Endpoint()
	return client.New(client.Options{Addrs: []string{e.Addr}, TLS: e.TLS, Username: e.User, Password: e.Password, Database: database})
}

// round counts turns while the line is full, so that connecting and leaving are not measured.
type round struct {
	cluster *testbed.Cluster

	// mu is held during each turn, and guards the other fields.
	mu sync.Mutex
	// absent is the number of contenders that have had no turn yet. Turns count once it is 0.
	absent            int
	turn, longestWait int
	first, last       reading
}

// reading is the processor time that all nodes have used until some time.
type reading struct {
	at   time.Time
	used time.Duration
}

func (r *round) contend(ctx context.Context, acquire acquirer) error {
	for previous := -1; previous <= measuredTurns; {
		h, err := acquire(ctx)
		if err != nil {
			return err
		}
		alone := r.mu.TryLock()
		if !alone {
			return errors.New("the lock has two holders")
		}
		previous = r.takeTurnLocked(previous)
		r.mu.Unlock()
		if err := h.release(); err != nil {
			return err
		}
	}
	return nil
}

// takeTurnLocked returns the number of this turn. previous is the contender's last one, or -1.
func (r *round) takeTurnLocked(previous int) int {
	time.Sleep(turnLength)
	if previous < 0 {
		r.absent--
	}
	if r.absent > 0 {
		return 0
	}
	r.longestWait = max(r.longestWait, r.turn-max(previous, 0))
	switch r.turn {
	case 0:
		r.first = r.read()
	case measuredTurns:
		r.last = r.read()
	}
	r.turn++
	return r.turn
}

func (r *round) read() reading {
	now := reading{at: time.Now()}
	for _, n := range r.cluster.Nodes {
		now.used += machine.ProcessorTime(n.PID())
	}
	return now
}
