// Package bulk is "raftcask import", "export" and "verify". import stores the files of a directory
// tree as keys and values, or the keys in one file, which is called a dump here. export is its
// inverse. verify compares the files with the values in the store. A running Redis is left to
// package redismove.
//
// A dump is refused where its meaning would be a guess: a table without a header, a nested map, an
// encoding other than UTF-8 and UTF-16.
//
// import and verify process several files at the same time. While the cluster elects a leader, the
// SDK repeats requests that were not answered. import allows this for writes too, because storing
// the same value twice does no harm. Unless the user asks to replace keys, import only compares
// those that the cluster has (existing.go).
package bulk

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/cmd/internal/frometcd"
	"github.com/raftcask/raftcask/cmd/internal/redismove"
	"github.com/raftcask/raftcask/internal/sys/flagset"
)

// maxValueBytes is the largest value that any cluster can be configured to accept. All files in
// memory together have at most twice this size.
const maxValueBytes = 64 << 20

// options are the flags that import and verify share.
type options struct {
	cli.Connection
	prefix  string
	format  string // "": by the header or the fields
	links   bool   // symbolic links are followed
	follow  bool   // the changes of a server are followed; see cli.Move
	replace bool
	pause   time.Duration
	workers int
	exclude *cli.Exclusions
	redis   redismove.Flags
}

func (o *options) register(cmd *cobra.Command) {
	o.Timeout = time.Minute // the cluster may have to elect a leader
	o.workers, o.OnKeys = 16, true
	o.Register(cmd, true)
	f := cmd.Flags()
	f.StringVar(&o.prefix, "prefix", "", "text in front of each key")
	f.Var(flagset.Choice(&o.format, formatConsul, formatLines, formatCSV, formatTSV, formatMap, formatRawTSV, formatList, formatEtcd),
		"format", "`format` of the file: consul, jsonl, csv, tsv, map, raw-tsv, list or etcd (default: by its header or fields)")
	f.BoolVar(&o.links, "follow-links", false, "follow symbolic links that stay inside the directory")
	f.Var(flagset.Count(&o.workers, 1, 1024), "workers", "files, or batches of keys, that are processed at the same time")
	o.redis.Register(f)
	o.registerExclude(cmd)

	connect := cmd.PreRunE
	cmd.PreRunE = func(cmd *cobra.Command, args []string) error {
		if info, err := os.Stat(args[0]); o.format != "" && (err == nil && info.IsDir() || redismove.IsURL(args[0]) || frometcd.Is(args[0])) {
			return cli.Usagef("%s: --format is for a file of keys, not for a directory, a server or a snapshot", cmd.Name())
		}
		if !redismove.IsURL(args[0]) && !frometcd.Is(args[0]) {
			if err := refuseAddress(cmd.Name(), args[0], "redis://, rediss://, etcd:// or etcds://"); err != nil {
				return err
			}
		}
		return connect(cmd, args)
	}
}

func (o *options) registerExclude(cmd *cobra.Command) {
	o.exclude = new(cli.Exclusions)
	cmd.Flags().Var(o.exclude, "exclude", "leave out the keys, files or users that match this `pattern`, such as 'cache:*'; may be repeated")
}

// target is the cluster for a source that is a Redis server. only may name one node.
func (o *options) target(only string) redismove.Target {
	return redismove.Target{Connection: &o.Connection, Prefix: o.prefix, Workers: o.workers, Only: only, Exclude: o.exclude}
}

func (o *options) moving() redismove.Moving {
	return redismove.Moving{Follow: o.follow, Replace: o.replace, Pause: o.pause}
}

// summary is the result of import, or of verify through one node.
type summary struct {
	did      string
	format   string  // of a dump
	Addr     string  `json:"addr,omitempty"` // the node that verify has read from
	Files    int64   `json:"files"`          // imported, or identical
	Bytes    int64   `json:"bytes"`
	Seconds  float64 `json:"seconds"`
	Problems int64   `json:"problems"` // stderr has a line for each
	Skipped  int     `json:"skipped"`  // those of the problems that are links, keys with a lease and the like
	Retries  uint64  `json:"retries"`
	Complete bool    `json:"complete"` // every file was examined
}

func (s summary) WriteText(w io.Writer) error {
	_, err := fmt.Fprintf(w, "%s %s, %s, in %.1f seconds (%.0f files/s, %s/s); %s, %d skipped, %s\n", s.did,
		cli.Counted(s.Files, "file"), cli.Counted(s.Bytes, "byte"), s.Seconds, float64(s.Files)/s.Seconds, cli.HumanSize(int64(float64(s.Bytes)/s.Seconds)),
		cli.Counted(s.Problems, "problem"), s.Skipped, cli.Counted(s.Retries, "retry"))
	return err
}

// problem is what is wrong with one file or key. It does not end the command.
type problem string

func (p problem) Error() string { return string(p) }

// isProblem reports whether an error concerns only one file: the cluster works, and accepts the
// login.
func isProblem(err error) bool {
	var own problem
	var refusal *client.ServerError
	return errors.As(err, &own) || errors.As(err, &refusal) && refusal.Code() != "WRONGPASS" && refusal.Code() != "NOAUTH"
}

// job is an import, or a verify through one node.
type job struct {
	cmd     *cobra.Command
	sdk     *client.Client
	out     cli.Output
	files   []file
	workers int
	sum     summary
	began   time.Time
	shown   *cli.Progress
	inDoubt bool // the source may lack keys
	replace bool // import overwrites the keys that the cluster has
	// database is that of the keys. Only those of database 0 have flags and leases.
	database int
	// excluded reports whether --exclude leaves a key out.
	excluded func(key string) bool

	done, bytes, problems     atomic.Int64
	unknown                   atomic.Int64 // writes that import has repeated, because their outcome was unknown
	missing, different, extra atomic.Int64 // problems that verify has found
}

// begin reads the tree. The caller must call j.end after the work.
func (o *options) begin(cmd *cobra.Command, sdk *client.Client, dir string, sum summary) (*job, error) {
	t, err := readTree(dir, o.prefix, o.links)
	if err != nil {
		return nil, err
	}
	j := &job{cmd: cmd, sdk: sdk, out: o.Output, workers: o.workers, replace: o.replace, database: o.Database, sum: sum, began: time.Now()}
	j.excluded = func(key string) bool {
		return o.isExcludedPath(t.root, filepath.Join(t.root, strings.TrimPrefix(key, o.prefix)))
	}
	j.files = slices.DeleteFunc(t.files, func(f file) bool { return j.excluded(f.key) })
	j.shown = cli.ShowProgress(cmd.ErrOrStderr(), func() string {
		return fmt.Sprintf("%s %d of %d files, %s", sum.did, j.done.Load(), len(j.files), cli.HumanSize(j.bytes.Load()))
	})
	for _, line := range t.skipped {
		if !o.isExcludedPath(t.root, subjectOf(line)) {
			j.reportSkipped(line)
		}
	}
	for _, err := range t.unreadable {
		if !o.isExcludedPath(t.root, pathIn(err)) {
			j.report(err)
		}
	}
	return j, nil
}

func (j *job) report(err error) {
	j.problems.Add(1)
	j.shown.Say("%v", err)
}

// each passes the contents of each file to the function work. It ends early when the cluster does
// not answer.
func (j *job) each(work func(context.Context, file, []byte) error) error {
	working, ctx := errgroup.WithContext(j.cmd.Context())
	working.SetLimit(j.workers)
	memory := semaphore.NewWeighted(2 * maxValueBytes)
	for _, f := range j.files {
		working.Go(func() error {
			size, err := f.size()
			var data []byte
			if err == nil {
				if err := memory.Acquire(ctx, size); err != nil {
					return err // ctx has ended
				}
				defer memory.Release(size)
				data, err = os.ReadFile(f.path)
			}
			if err != nil {
				j.report(err) // err contains the path
				return nil
			}
			if err := work(ctx, f, data); isProblem(err) {
				j.report(err)
			} else if err != nil {
				return err
			} else {
				j.done.Add(1)
				j.bytes.Add(int64(len(data)))
			}
			return nil
		})
	}
	return working.Wait()
}

// end prints the summary. err is why the work ended early. The function result adds the counts of
// the command to the summary.
func (j *job) end(err error, result func() cli.Result) error {
	j.shown.Stop()
	j.sum.Files, j.sum.Bytes, j.sum.Problems = j.done.Load(), j.bytes.Load(), j.problems.Load()
	j.sum.Seconds, j.sum.Retries, j.sum.Complete = max(time.Since(j.began).Seconds(), 0.001), j.sdk.Stats().Retries+uint64(j.unknown.Load()), err == nil && !j.inDoubt
	if j.sum.Addr != "" && (err != nil || j.sum.Problems > 0) {
		j.sum.did = cli.NotVerified(j.sum.Addr)
	}
	if printErr := j.out.Print(j.cmd.OutOrStdout(), result()); printErr != nil {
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
