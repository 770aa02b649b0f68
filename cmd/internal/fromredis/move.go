package fromredis

// This file is a move: "import --follow", and "export" to a Redis server. A move makes the target
// equal to a source that goes on changing. It replays no command. Both sides report the names of
// the keys that change (changes.go), and these keys are copied or compared again (round.go). So
// each step can be repeated, and it does no harm if a key expires in the target just before its
// renewal is copied. After any failure, a new session compares all keys (session.go).
//
// Until the cut-over has ended (cutover.go), the target shows no single moment of the source, and
// nobody may use it.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// sessionPause is the wait before a new session.
const sessionPause = time.Second

// Moving says how a move goes.
type Moving struct {
	Follow  bool          // a line of input begins the cut-over; otherwise it follows the copy at once
	Replace bool          // the target may have other data, which is deleted
	Pause   time.Duration // the source holds its writes for so long from the cut-over on
}

// Follow moves the keys of the Redis server at url into the cluster. It returns nil only if the two
// are equal, and the source has stopped changing.
func Follow(cmd *cobra.Command, flags *Flags, url string, target Target, how Moving) error {
	from, err := flags.prepare(url, target)
	if err != nil {
		return err
	}
	target.chooseDatabase(cmd, from.options.DB)
	m := &move{Moving: how, cmd: cmd, did: "imported", template: *from, target: target, seeds: []string{from.options.Addr}}
	return m.run()
}

// Export is Follow with the sides changed: it moves the keys of the cluster to the server at url.
func Export(cmd *cobra.Command, flags *Flags, url string, cluster Target, how Moving) error {
	from, err := flags.prepare(url, cluster)
	if err != nil {
		return err
	}
	login, err := cluster.Options()
	if err != nil {
		return err
	}
	to, connection := from.options, *cluster.Connection
	to.MaxRetries = -1 // a push that is repeated adds its elements twice
	cluster.chooseDatabase(cmd, to.DB)
	from.options.DB, connection.Database = cluster.databaseFor(to.DB), to.DB
	from.options.Username, from.options.Password, from.options.TLSConfig = login.Username, login.Password, login.TLS
	target := Target{Connection: &connection, Workers: cluster.Workers, intoZero: from.named && to.DB == 0, redis: &to}
	m := &move{Moving: how, cmd: cmd, did: "exported", template: *from, target: target, seeds: login.Addrs}
	return m.run()
}

// move is what outlasts the sessions.
type move struct {
	Moving
	cmd      *cobra.Command
	did      string
	template source   // without nodes
	seeds    []string // addresses at which to look for the source
	target   Target
	dialog   *cli.Move // nil unless Follow is set
	shown    *cli.Progress
	status   atomic.Pointer[func() string]

	// skip is the number of addresses to pass over. A node that is cut off accepts connections.
	skip int

	mark string // the value of markName, once the target is claimed
	runs string // the run ids of the source's servers, when they were last asked
	keys int64  // the number of their keys at that time
}

// fatalError is an error that a new session would not cure.
type fatalError struct{ error }

func (e fatalError) Unwrap() error { return e.error }

func fatalf(format string, args ...any) error { return fatalError{fmt.Errorf(format, args...)} }

func (m *move) run() error {
	if m.cmd.Flags().Changed("db") && !m.template.named { // --db 0 must not let the move delete in all databases
		return errUnnamed
	}
	ctx, began := m.cmd.Context(), time.Now()
	if m.Follow {
		var cancel func()
		m.dialog, ctx, cancel = cli.BeginMove(ctx, m.cmd.InOrStdin())
		defer cancel()
	}
	m.show(func() string { return "connecting" })
	m.shown = cli.ShowProgress(m.cmd.ErrOrStderr(), func() string { return (*m.status.Load())() })
	problems, err := m.sessions(ctx)
	m.shown.Stop()
	if err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	sum := Summary{did: m.did, Keys: max(m.keys-problems, 0), Seconds: time.Since(began).Seconds(), Problems: problems, Complete: true}
	if err := m.target.Print(m.cmd.OutOrStdout(), sum); err != nil || problems == 0 {
		return err
	}
	return cli.ErrReported
}

func (m *move) show(status func() string) { m.status.Store(&status) }

// sessions runs one session after the other until a cut-over has ended. It returns the number of
// keys and libraries that the target could not take.
func (m *move) sessions(ctx context.Context) (problems int64, err error) {
	for said := ""; ; {
		s := newSession(m)
		err := s.run(ctx)
		if err == nil {
			return s.problems.Load(), nil
		}
		if _, fatal := errors.AsType[fatalError](err); fatal || m.mark == "" || ctx.Err() != nil {
			return 0, err
		}
		if !m.Follow || s.cutting { // a stopped application must not wait for a comparison of all keys
			return 0, fmt.Errorf("no cut-over: %w; go on using the source, and run the command again", err)
		}
		if m.dialog.Behind(); !s.compared {
			m.skip++
		}
		why := fmt.Sprintf("not ready (%v); all keys will be compared again", err)
		if m.show(func() string { return why }); why != said || s.compared {
			m.shown.Say("%s", why)
			said = why
		}
		if !wait.For(ctx, sessionPause) {
			return 0, err
		}
	}
}

// findSource examines the masters of the source. The first seed that answers leads to them.
func (m *move) findSource(ctx context.Context) (found *source, err error) {
	for _, addr := range rotated(m.seeds, m.skip) {
		s := m.template
		s.options = s.optionsFor(addr)
		failure := s.findMaster(ctx)
		if failure == nil {
			failure = s.findNodes(ctx)
		}
		if failure == nil && len(s.doubts) > 0 {
			failure = s.doubts[0]
		}
		if failure != nil {
			err = cmp.Or(err, failure)
			continue
		}
		if s.options.Addr != addr {
			m.shown.Say("%s is a replica: following its master %s", addr, s.options.Addr)
		}
		for _, n := range s.nodes {
			if n.first.isShard() && !slices.Contains(m.seeds, n.options.Addr) {
				m.seeds = append(m.seeds, n.options.Addr)
			}
		}
		return &s, nil
	}
	return nil, err
}

func rotated(addrs []string, n int) []string {
	return slices.Concat(addrs[n%len(addrs):], addrs[:n%len(addrs)])
}

func (m *move) trackTarget(ctx context.Context) (*changes, error) {
	t := m.target
	if t.redis != nil {
		return track(ctx, pinned(*t.redis), t.Prefix)
	}
	options, err := t.Options()
	if err != nil {
		return nil, err
	}
	options.Addrs = rotated(options.Addrs, m.skip)
	return track(ctx, options, t.Prefix)
}

// applyAll is apart for writes that must all succeed.
func (p *pair) applyAll(ctx context.Context, commands ...command) error {
	_, err := server(p.apart).all(ctx, commands...)
	return err
}
