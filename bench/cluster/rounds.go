package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/raftcask/raftcask/bench/internal/machine"
	"github.com/raftcask/raftcask/bench/internal/rounds"
	"github.com/raftcask/raftcask/bench/internal/testbed"
)

// heading begins a report.
func heading(ctx context.Context, o options, w io.Writer, title string) {
	fmt.Fprintf(w, "# %s\n\n%v\n- All servers and the load generator share the machine. The systems take turns, and the median of %d rounds of %v counts.\n",
		title, machine.Describe(ctx, o.dir), o.rounds, o.round)
}

const aboutRatios = "A ratio is the median of the ratios of the rounds, with the lowest and the highest one."

// number leaves out the decimals of a large figure.
func number(figure float64) string {
	if figure >= 100 {
		return fmt.Sprintf("%.0f", figure)
	}
	return fmt.Sprintf("%.2f", figure)
}

func millis(d time.Duration) float64 { return d.Seconds() * 1000 }

// requester sends one request on a connection of its own, and checks the answer.
type requester func() error

// rate returns how many requests a second some clients make together.
func rate(clients int, d time.Duration, open func() (requester, io.Closer, error)) (float64, error) {
	s, err := runClients(clients, func() (took []time.Duration, err error) {
		request, c, err := open()
		if err != nil {
			return nil, err
		}
		defer func() { err = errors.Join(err, c.Close()) }()
		return during(d, request)
	})
	return s.opsPerSecond, err
}

// commandRate is rate for commands of the Redis protocol. next returns the next command.
func commandRate(ctx context.Context, server testbed.Endpoint, clients int, d time.Duration, next func() []string) (float64, error) {
	return rate(clients, d, func() (requester, io.Closer, error) {
		c, err := dial(ctx, server)
		return func() error { _, err := c.ask(next()...); return err }, c, err
	})
}

// ask sends a command, and returns the strings and numbers of its reply, without the nesting.
func (c *conn) ask(args ...string) ([]string, error) {
	if err := c.send(args...); err != nil {
		return nil, err
	}
	if c.waitsForDisks {
		return withWaitAOF(c, c.leaves)
	}
	return c.leaves()
}

// leaves reads a whole reply; see ask. Nil is an empty string.
func (c *conn) leaves() (all []string, err error) {
	if err := errors.Join(c.SetDeadline(time.Now().Add(2*time.Minute)), c.w.Flush()); err != nil {
		return nil, err
	}
	for missing := 1; missing > 0; missing-- {
		first, err := c.r.Peek(1)
		if err != nil {
			return nil, err
		}
		array := first[0] == '*'
		text, err := c.receive()
		if err != nil {
			return nil, err
		}
		if !array {
			all = append(all, text)
		} else if n, _ := strconv.Atoi(text); n > 0 {
			missing += n
		}
	}
	return all, nil
}

// fill sends the items from … to-1, a thousand in each command. The command is followed by the
// arguments that item returns for each.
func fill(ctx context.Context, server testbed.Endpoint, from, to int, command []string, item func(i int) []string) error {
	return fillBy(ctx, server, from, to, 1000, command, item)
}

// fillBy is fill with step items in each command.
func fillBy(ctx context.Context, server testbed.Endpoint, from, to, step int, command []string, item func(i int) []string) error {
	c, err := dial(ctx, server)
	if err != nil {
		return err
	}
	defer c.close()
	for from < to && err == nil {
		args := slices.Clone(command)
		for end := min(from+step, to); from < end; from++ {
			args = append(args, item(from)...)
		}
		_, err = c.ask(args...)
	}
	return err
}

const smallSetInterval = 10 * time.Millisecond

// smallSetsBeside measures a client that sends one SET every smallSetInterval while work runs.
func smallSetsBeside(ctx context.Context, server testbed.Endpoint, work func() error) (sample, error) {
	c, err := dial(ctx, server)
	if err != nil {
		return sample{}, err
	}
	defer c.close()
	var working errgroup.Group
	done, tick := make(chan struct{}), time.Tick(smallSetInterval)
	working.Go(func() error {
		defer close(done)
		return work()
	})
	s, err := runClients(1, func() (took []time.Duration, err error) {
		for {
			begin := time.Now()
			if err := expect("OK")(c.do("SET", keyPrefix+"small", job[:valueBytes])); err != nil {
				return nil, err
			}
			took = append(took, time.Since(begin))
			select {
			case <-tick:
			case <-done:
				return took, nil
			}
		}
	})
	return s, errors.Join(err, working.Wait())
}

// delay returns the median time in ms from the answer to a write until a waiting client has heard
// of it. It is negative if the client hears first.
func delay(write, hear func() error) (float64, error) {
	var delays rounds.Figures
	for range 200 {
		var heardAt time.Time
		heard := make(chan error, 1)
		go func() { err := hear(); heardAt = time.Now(); heard <- err }()
		time.Sleep(5 * time.Millisecond) // the client is waiting by then, and the cluster is idle
		if err := write(); err != nil {
			return 0, err
		}
		answered := time.Now()
		if err := <-heard; err != nil {
			return 0, err
		}
		delays = append(delays, millis(heardAt.Sub(answered)))
	}
	return delays.Median(), nil
}
