package redismove

// This file sends commands to the cluster. A busy leader may refuse a command in the middle of a
// pipeline and carry out later ones. The SDK does not repeat it then, because that would change the
// order. So a caller says what it needs: its writes are independent, or they belong together.

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/spf13/cobra"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/internal/data/rdb"
)

// openTarget connects the pair to the database that gets the keys of the source's database.
func (p *pair) openTarget(database int) (closeTarget func() error, err error) {
	if p.target.redis != nil {
		options := *p.target.redis
		options.DB = p.target.databaseFor(database)
		c := redis.NewClient(&options)
		p.to = redisServer(c)
		return c.Close, nil
	}
	if p.sdk, err = p.target.dial(database); err != nil {
		return nil, err
	}
	p.to = clusterServer(p.sdk)
	return p.sdk.Close, nil
}

// inTarget calls work with a pair that has only its target, and closes that afterwards.
func (j *job) inTarget(number int, work func(*pair) error) error {
	p := &pair{job: j, database: database{number: number}}
	closeTarget, err := p.openTarget(number)
	if err != nil {
		return err
	}
	defer func() { _ = closeTarget() }() // everything was answered
	return work(p)
}

// chooseDatabase decides what a Database of 0 means for the database that the URL of Redis names.
func (t *Target) chooseDatabase(cmd *cobra.Command, inURL int) error {
	if inURL == 0 || t.Database != 0 {
		return nil
	}
	t.intoZero = cmd.Flags().Changed("db")
	if _, named := t.DatabaseInAddr(); named && !t.intoZero {
		return cli.Usagef("the cluster's address ends in /0, and the URL of Redis in /%d: give --db 0 for database 0 of the cluster, or leave /0 out to keep the number", inURL)
	}
	return nil
}

// dial connects to the database that gets the keys of the source's database.
func (t Target) dial(database int) (*client.Client, error) {
	connection := *t.Connection
	connection.Database = t.databaseFor(database)
	return connection.Dial(t.Only)
}

// ClockAhead returns how far the cluster's clock is ahead of this machine's, or 0 if the user may
// not ask. That clock decides what has expired in a file or a backup.
func (t Target) ClockAhead(ctx context.Context) (time.Duration, error) {
	sdk, err := t.dial(0)
	if err != nil {
		return 0, err
	}
	defer func() { _ = sdk.Close() }() // nothing was written
	ahead, err := clusterServer(sdk).clockAhead(ctx)
	return ahead, unlessProblem(err)
}

// isOneDatabase reports whether the user has named a database of the cluster.
func (t Target) isOneDatabase() bool { return t.Database != 0 || t.intoZero }

// databaseFor returns the database of the cluster that goes with one of Redis.
func (t Target) databaseFor(database int) int {
	if t.isOneDatabase() {
		return t.Database
	}
	return database
}

// clusterServer repeats the reads that were not answered, but no write out of its order.
func clusterServer(sdk *client.Client) server { return resending(sdk, client.ErrUnavailable) }

// resending returns a server that sends the commands again whose errors are of the given kinds. It
// gives up when none of them gets through: the SDK has then tried for all of its timeout.
func resending(sdk *client.Client, kinds ...error) server {
	return func(ctx context.Context, commands ...command) ([]client.Result, error) {
		answers, open := make([]client.Result, len(commands)), make([]int, 0, len(commands))
		for i, c := range commands {
			answers[i].Err = checkSize(c)
			if answers[i].Err == nil {
				open = append(open, i)
			}
		}
		for len(open) > 0 {
			var batch client.Batch
			for _, i := range open {
				batch.Do(commands[i]...)
			}
			results, err := sdk.Run(ctx, &batch)
			if results == nil {
				return nil, err
			}
			var again []int
			for n, result := range results {
				answers[open[n]] = result
				switch {
				case result.Err == nil || isProblem(result.Err):
				case slices.ContainsFunc(kinds, func(kind error) bool { return errors.Is(result.Err, kind) }):
					again = append(again, open[n])
				default:
					return nil, result.Err
				}
			}
			if len(again) == len(open) {
				return nil, err
			}
			open = again
		}
		return answers, nil
	}
}

// checkSize returns a problem for a command at which a node would close the connection. That would
// look like a lost answer, and be repeated in vain.
func checkSize(c command) error {
	const maxArguments = 1 << 20
	if len(c) > maxArguments {
		return problem(fmt.Sprintf("it needs a command of %d arguments, and no cluster takes more than %d", len(c), maxArguments))
	}
	for _, arg := range c {
		if n := len(text(arg)); n > rdb.MaxStringBytes {
			return problem(rdb.TooLong(uint64(n)).Error())
		}
	}
	return nil
}

// apart sends writes whose order does not matter, and that do no harm if they are applied twice.
func (p *pair) apart(ctx context.Context, commands ...command) ([]client.Result, error) {
	if p.sdk == nil {
		return p.to(ctx, commands...)
	}
	return resending(p.sdk, client.ErrUnavailable, client.ErrNotApplied, client.ErrOutcomeUnknown)(ctx, commands...)
}

// together sends writes that must keep their order. They make a transaction, which the SDK repeats
// as a whole.
func (p *pair) together(ctx context.Context, commands ...command) ([]client.Result, error) {
	if p.sdk == nil {
		return p.to(ctx, commands...)
	}
	answers, err := p.sdk.Transact(ctx, func(_ *client.Snapshot, batch *client.Batch) error {
		for _, args := range commands {
			if err := checkSize(args); err != nil {
				return err
			}
			batch.Do(args...)
		}
		return nil
	})
	if refusal, ok := errors.AsType[*client.ServerError](err); ok && refusal.Code() == "NOPERM" {
		return p.to(ctx, commands...) // the user may lack only MULTI
	}
	return answers, err
}

// repeated runs a step again if one of its writes was not applied, or may not have been. Replacing
// a key twice does no harm, and a key that must be kept is found to be equal.
func repeated(ctx context.Context, step func() error) error {
	for tries := 1; ; tries++ {
		err := step()
		refused := errors.Is(err, client.ErrNotApplied) && !errors.Is(err, context.DeadlineExceeded)
		repeatable := refused || errors.Is(err, client.ErrOutcomeUnknown)
		if !repeatable || ctx.Err() != nil || tries == 3 {
			return err
		}
	}
}
