// Package fromredis is "raftcask import" and "raftcask verify" with a running Redis as the source.
//
// Both scan each database of the source, and work on several batches of keys at a time. They only
// read the source, and see no single moment of it: a key that changes meanwhile may be copied in
// any state, or in a mixture of states if it is large.
//
// import moves a small key with DUMP and RESTORE. It copies all others a page at a time into a
// temporary key, which it renames at the end. That also serves if one side refuses DUMP or RESTORE,
// as some hosted services do, or if a later Redis has a new form of payload. Either way a key is
// replaced in one step, so an import can be interrupted and repeated.
//
// verify reads the same pages from the source, and looks each member up in the cluster. Together
// with equal lengths, that shows equal contents, whatever order each side has.
package fromredis

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/internal/sys/input"
)

const (
	scanCount  = 256     // keys of a batch
	batchBytes = 4 << 20 // a worker holds about this much of the source's values, or one value
)

// Target is the cluster, and how to work on it.
type Target struct {
	*cli.Connection
	Prefix  string // stands before each key
	Workers int
	Only    string // if not empty, the one node to talk to
	Keep    bool   // keys that the cluster has are left as they are
}

// Summary is the result of import, or of verify through one node.
type Summary struct {
	did      string
	Addr     string  `json:"addr,omitempty"` // the node that verify has read from
	Keys     int64   `json:"keys"`           // imported, or identical
	Seconds  float64 `json:"seconds"`
	Problems int64   `json:"problems"` // stderr has a line for each
	Gone     int64   `json:"gone"`     // keys that expired or were deleted in the source meanwhile
	Complete bool    `json:"complete"` // every key was examined
}

// WriteText is part of cli.Result.
func (s Summary) WriteText(w io.Writer) error {
	_, err := fmt.Fprintf(w, "%s %d keys, in %.1f seconds; %d problems, %d keys went away meanwhile\n", s.did, s.Keys, s.Seconds, s.Problems, s.Gone)
	return err
}

// problem is what is wrong with one key. It does not end the command.
type problem string

func (p problem) Error() string { return string(p) }

// errGone means that a key is no longer in the source.
var errGone = errors.New("the key is gone")

// job is an import, or a verify through one node.
type job struct {
	cmd    *cobra.Command
	source *source
	target Target
	sum    Summary
	began  time.Time
	shown  *cli.Progress

	done, problems, gone atomic.Int64
	kept                 atomic.Int64 // see Target.Keep
	members              atomic.Int64 // of the keys that take several steps
}

// begin connects to the source. The caller must call end after the work.
func begin(cmd *cobra.Command, flags *Flags, url string, target Target, sum Summary) (*job, error) {
	source, err := flags.connect(cmd.Context(), url, target)
	if err != nil {
		return nil, err
	}
	j := &job{cmd: cmd, source: source, target: target, sum: sum, began: time.Now()}
	var total int64
	for _, db := range source.databases {
		total += db.keys
	}
	j.shown = cli.ShowProgress(cmd.ErrOrStderr(), func() string {
		return fmt.Sprintf("%s %d of about %d keys; %d members read in pages", sum.did, j.done.Load(), total, j.members.Load())
	})
	if source.shard {
		j.shown.Say("%s is one shard of a Redis Cluster: repeat this for each master", source.options.Addr)
	}
	return j, nil
}

// end prints the summary. err is why the work ended early.
func (j *job) end(err error, result func() cli.Result) error {
	j.shown.Stop()
	j.sum.Keys, j.sum.Problems, j.sum.Gone = j.done.Load(), j.problems.Load(), j.gone.Load()
	j.sum.Seconds, j.sum.Complete = time.Since(j.began).Seconds(), err == nil
	if printErr := j.target.Print(j.cmd.OutOrStdout(), result()); printErr != nil {
		return printErr
	}
	switch {
	case err != nil:
		return fmt.Errorf("%s stopped before the end; run it again: %w", j.cmd.Name(), err)
	case j.sum.Problems > 0:
		return cli.ErrReported
	}
	return nil
}

// pair is one database on both sides.
type pair struct {
	*job
	number   int
	from, to server
}

// inDatabase runs work on one database.
func (j *job) inDatabase(number int, work func(*pair) error) error {
	sdk, err := j.target.dial(number)
	if err != nil {
		return err
	}
	defer func() { _ = sdk.Close() }() // everything was answered
	redis := j.source.open(number)
	defer func() { _ = redis.Close() }()
	return work(&pair{job: j, number: number, from: redisServer(redis), to: clusterServer(sdk)})
}

// eachBatch passes all keys of the source to work, in batches of about batchBytes.
func (j *job) eachBatch(work func(context.Context, *pair, []*key) error) error {
	for _, db := range j.source.databases {
		if db.number >= input.Databases && j.target.Database == 0 {
			j.problems.Add(1)
			j.shown.Say("left out: the %d keys of database %d: a cluster has the databases 0 to %d", db.keys, db.number, input.Databases-1)
			continue
		}
		if err := j.inDatabase(db.number, func(p *pair) error { return p.scanSource(work) }); err != nil {
			return err
		}
	}
	return nil
}

func (p *pair) scanSource(work func(context.Context, *pair, []*key) error) error {
	workers, ctx := errgroup.WithContext(p.cmd.Context())
	workers.SetLimit(p.target.Workers)
	listed := p.from.scan(ctx, "*", func(names []string) error {
		workers.Go(func() error {
			keys, err := p.describe(ctx, names)
			for len(keys) > 0 && err == nil {
				n := fitting(keys)
				err, keys = work(ctx, p, keys[:n]), keys[n:]
			}
			return err
		})
		return nil
	})
	if err := workers.Wait(); err != nil {
		return err
	}
	return listed
}

// fitting returns how many of the keys, at least one, make a batch.
func fitting(keys []*key) int {
	n, bytes := 1, keys[0].bytes
	for ; n < len(keys) && bytes+keys[n].bytes <= batchBytes; n++ {
		bytes += keys[n].bytes
	}
	return n
}

// key is a key of the source.
type key struct {
	name    string
	stored  string // its name in the cluster
	kind    string // as TYPE says
	expires time.Time
	bytes   int64 // an estimate; batchBytes if the source gives none
}

// describe returns the keys that exist and have one of our types.
func (p *pair) describe(ctx context.Context, names []string) ([]*key, error) {
	var commands []command
	for _, name := range names {
		commands = append(commands, command{"TYPE", name}, command{"PTTL", name}, command{"MEMORY", "USAGE", name})
	}
	answers, err := p.from(ctx, commands...)
	if err != nil {
		return nil, err
	}
	var keys []*key
	for i, name := range names {
		kind, ttl, usage := answers[3*i], answers[3*i+1], answers[3*i+2]
		k := &key{name: name, stored: p.target.Prefix + name, kind: text(kind.Value), expires: expiry(ttl.Value), bytes: number(usage.Value)}
		if k.bytes <= 0 {
			k.bytes = batchBytes
		}
		switch _, known := types[k.kind]; {
		case kind.Err != nil || ttl.Err != nil:
			err = p.conclude(k, errors.Join(kind.Err, ttl.Err))
		case k.kind == "none" || number(ttl.Value) == -2:
			err = p.conclude(k, errGone)
		case !known:
			err = p.conclude(k, problem("raftcask does not have the type "+strconv.Quote(k.kind)))
		default:
			keys = append(keys, k)
		}
		if err != nil {
			return nil, err
		}
	}
	return keys, nil
}

// expiry converts an answer to PTTL to a time on this machine, so that the clocks of the two sides
// need not agree. The zero time is never.
func expiry(ttl any) time.Time {
	ms := number(ttl)
	if ms < 0 {
		return time.Time{}
	}
	return time.UnixMilli(time.Now().UnixMilli() + ms) // a Duration holds only 292 years
}

// conclude counts a key, and names it if it has a problem. It returns err if the command cannot go
// on.
func (p *pair) conclude(k *key, err error) error {
	switch {
	case err == nil:
		p.done.Add(1)
	case errors.Is(err, errGone):
		p.gone.Add(1)
	case errors.Is(err, errExists):
		p.kept.Add(1)
	case !isProblem(err):
		return err
	default:
		p.problems.Add(1)
		p.shown.Say("database %d, key %q: %v", p.number, k.name, err)
	}
	return nil
}

// isProblem reports whether an error concerns only one key: both sides work, and accept the login.
func isProblem(err error) bool {
	if refusal, ok := errors.AsType[*client.ServerError](err); ok {
		return refusal.Code() != "WRONGPASS" && refusal.Code() != "NOAUTH"
	}
	_, ok := errors.AsType[problem](err)
	return ok
}
