package redismove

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
	if err := target.chooseDatabase(cmd, from.options.DB); err != nil {
		return err
	}
	m := &move{Moving: how, cmd: cmd, did: "imported", template: *from, target: target, seeds: []string{from.options.Addr}}
	m.url, m.server, m.redis = url, *from, newInstallation(flags)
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
	server, to, connection := *from, from.options, *cluster.Connection
	if err := cluster.chooseDatabase(cmd, to.DB); err != nil {
		return err
	}
	from.options.DB, connection.Database = cluster.databaseFor(to.DB), to.DB
	from.options.Username, from.options.Password, from.options.TLSConfig = login.Username, login.Password, login.TLS
	from.options.CredentialsProvider = nil // it has the login for Redis
	target := Target{Connection: &connection, Workers: cluster.Workers, Exclude: cluster.Exclude, intoZero: from.named && to.DB == 0, redis: &to}
	m := &move{Moving: how, cmd: cmd, did: "exported", template: *from, target: target, seeds: login.Addrs}
	m.url, m.server, m.redis = url, server, newInstallation(flags)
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
	url      string        // of the Redis server, which is the target of an export
	server   source        // as url names it
	redis    *installation // that it belongs to
	absent   absentees
	dialog   *cli.Move // nil unless Follow is set
	shown    *cli.Progress
	status   atomic.Pointer[func() string]

	// libraries has the names under which the target has had the source's code. The move keeps
	// these up to date, even in a target that is not all its own.
	libraries map[string]bool

	// skip is the number of addresses to pass over. A node that is cut off accepts connections.
	skip int

	marker string // the value of markerName, once the target is claimed
	runs   string // the run ids of the source's servers, when they were last asked
	keys   int64  // the number of their keys at that time
	last   state  // and the state of the last of them

	excluded int64 // of those keys, about
	wasReady bool
}

// fatalError is an error that a new session would not cure.
type fatalError struct{ error }

func (e fatalError) Unwrap() error { return e.error }

func fatalf(format string, args ...any) error { return fatalError{fmt.Errorf(format, args...)} }

func (m *move) run() error {
	if m.cmd.Flags().Changed("db") && !m.template.named { // --db 0 must not let the move delete in all databases
		return errUnnamed
	}
	m.libraries = map[string]bool{}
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
	sum := Summary{did: m.did, Keys: max(m.keys-m.excluded-problems, 0), Seconds: time.Since(began).Seconds(), Problems: problems, Complete: true}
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
		if _, fatal := errors.AsType[fatalError](err); fatal || m.marker == "" || ctx.Err() != nil {
			return 0, err
		}
		if !m.Follow || s.cutting { // a stopped application must not wait for a comparison of all keys
			return 0, fmt.Errorf("no cut-over: %w; go on using the source, and run the command again", err)
		}
		m.dialog.Behind()
		if !s.compared {
			m.skip++
		}
		why := fmt.Sprintf("not ready (%v); all keys will be compared again", err)
		m.show(func() string { return why })
		if why != said || s.compared {
			m.shown.Say("%s", why)
			said = why
		}
		if !wait.For(ctx, sessionPause) {
			return 0, err
		}
		m.renewLogin()
	}
}

func (m *move) exports() bool { return m.target.redis != nil }

// renewLogin reads the files with the password and the certificate for Redis again. If that fails,
// the last reading holds.
func (m *move) renewLogin() {
	f := m.redis.flags
	if !cli.CanBeReadAgain(f.password, f.sentinelPassword, f.ca, f.cert, f.key) {
		return
	}
	fresh, err := f.parse(m.url)
	if err == nil {
		m.server.options.Password, m.server.options.TLSConfig = fresh.options.Password, fresh.options.TLSConfig
		m.server.sentinels = fresh.sentinels
	}
}

// findTarget finds the master that an export writes to. Without Sentinels, it does not begin with
// another server than the one that the user has named.
func (m *move) findTarget(ctx context.Context) (*source, error) {
	s := m.server
	if err := m.redis.findMaster(ctx, &s); err != nil {
		return nil, err
	}
	if s.options.Addr != m.server.options.Addr {
		if m.marker == "" && m.redis.sentinels == nil {
			return nil, errors.New("the target is a replica; name its master")
		}
		m.shown.Say("%s is not the master: following its master %s", m.server.options.Addr, s.options.Addr)
	}
	s.options.MaxRetries = -1 // a push that is repeated adds its elements twice
	m.target.redis = &s.options
	return &s, nil
}

// findSource examines the masters of the source. The first seed that answers leads to them.
func (m *move) findSource(ctx context.Context) (found *source, err error) {
	for _, addr := range rotated(m.seeds, m.skip) {
		s := m.server
		if m.exports() {
			s = m.template
		}
		s.options = s.optionsFor(addr)
		var failure error
		if !m.exports() {
			failure = m.redis.findMaster(ctx, &s)
		}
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
			m.shown.Say("%s is not the master: following its master %s", addr, s.options.Addr)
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
	if m.exports() {
		return track(ctx, pinned(*t.redis), t.Prefix, t.Exclude)
	}
	options, err := t.Options()
	if err != nil {
		return nil, err
	}
	options.Addrs = rotated(options.Addrs, m.skip)
	return track(ctx, options, t.Prefix, t.Exclude)
}

// applyAll is apart for writes that must all succeed.
func (p *pair) applyAll(ctx context.Context, commands ...command) error {
	_, err := server(p.apart).all(ctx, commands...)
	return err
}
