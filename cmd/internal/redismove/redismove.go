// Package redismove moves keys from Redis to a cluster, and back. It is "raftcask import" and
// "raftcask verify" with a running Redis or its RDB file as the source. move.go builds
// "import --follow" and "export" from their parts. backup.go uses the same parts to
// restore single keys from a backup. A file and a backup answer Redis's commands as a server would,
// so the same code copies and compares the keys of all three.
//
// import and verify scan each database of the source, and work on several batches at a time. They
// only read the source, and see no single moment of it: a key that changes meanwhile may be copied
// in any state, or in a mixture of states if it is large.
//
// import moves a string with GET and SET, and a small collection with DUMP and RESTORE. It copies
// all others a page at a time into a temporary key, which it renames at the end. That also serves
// if one side refuses DUMP or RESTORE, as some hosted services do, or if a later Redis has a new
// form of payload. Either way a key appears in one step, so an import can be repeated. Unless the
// user asks to replace keys, one that the cluster has is only compared. The import of a server ends
// with a comparison of all keys (existing.go), and a search for deleted ones (copied.go).
//
// Neither reports a success on doubt. They refuse a server that says that its data may be old or
// incomplete, and look again at the end (state.go). What a server does not tell counts as a
// problem, and so does a file that may lack writes. Of a Redis Cluster, they read every shard
// (node.go). If a server has Sentinels, these say who the master is (installation.go).
//
// verify reads the same pages from the source, and looks each member up in the cluster. Together
// with equal lengths, that shows equal contents, whatever order each side has.
package redismove

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/internal/sys/input"
)

const (
	scanCount  = 256     // keys of a batch
	batchBytes = 4 << 20 // a worker holds about this much of the source's values, or one value
	// memberBytes is the guess for a member of a collection, if the source refuses MEMORY USAGE.
	memberBytes = 4 << 10
)

// Target is the cluster, and how to work on it.
type Target struct {
	*cli.Connection
	Prefix  string // stands before each key
	Workers int
	Only    string // if not empty, the one node to talk to
	Keep    bool   // keys that the cluster has are left as they are
	// Exclude has the keys that are neither copied nor compared, by their names in the source.
	Exclude *cli.Exclusions

	intoZero bool // --db 0 was given: otherwise a Database of 0 lets each database keep its number

	redis *redis.Options // in an export, the server that takes the place of the cluster
}

// Summary is the result of import, or of verify through one node.
type Summary struct {
	did      string
	ofFile   bool
	Addr     string  `json:"addr,omitempty"` // the node that verify has read from
	Keys     int64   `json:"keys"`           // imported, or identical
	Seconds  float64 `json:"seconds"`
	Problems int64   `json:"problems"` // stderr has a line for each
	Gone     int64   `json:"gone"`     // keys that expired or were deleted in the source meanwhile
	Complete bool    `json:"complete"` // every key was examined
}

// WriteText is part of cli.Result.
func (s Summary) WriteText(w io.Writer) error {
	gone := "went away meanwhile"
	if s.ofFile {
		gone = "had expired"
	}
	_, err := fmt.Fprintf(w, "%s %s, in %.1f seconds; %s, %s %s\n",
		s.did, cli.Counted(s.Keys, "key"), s.Seconds, cli.Counted(s.Problems, "problem"), cli.Counted(s.Gone, "key"), gone)
	return err
}

// problem is what is wrong with one key. It does not end the command.
type problem string

func (p problem) Error() string { return string(p) }

// errGone means that the source has answered that it no longer has a key.
var errGone = errors.New("the key is gone")

// Source is what import and verify read: a Server, or a *File.
type Source interface {
	// begin opens the source. The caller must call the job's end after the work.
	begin(cmd *cobra.Command, target Target, sum Summary) (*job, error)
}

// reader is what differs between a job on a server and one on a file.
type reader interface {
	// libraries returns the code of the libraries by their names.
	libraries(context.Context) (map[string]string, error)
	// eachBatch passes all keys to several workers.
	eachBatch(batchWork) error
	// eachDatabase passes on each database that the job covers, even if it has no keys.
	eachDatabase(_ context.Context, visit func(number int, has finder) error) error
	// confirm returns an error if the work may have missed keys, or read old ones.
	confirm(context.Context) error
}

// batchWork copies or compares keys that have about batchBytes together.
type batchWork func(context.Context, *pair, []*key) error

// finder sets found[i] if the source has the key names[i].
type finder func(names []string, found []bool) error

// job is an import, or a verify through one node.
type job struct {
	cmd    *cobra.Command
	reader reader
	source *source // nil for a file and for a backup
	target Target
	sum    Summary
	began  time.Time
	shown  *cli.Progress
	moves  bool // it is part of a move, in which nothing may expire earlier than in the source

	inDoubt bool // the source may lack writes

	done, problems, gone atomic.Int64
	members              atomic.Int64 // of the keys that take several steps
	compared             atomic.Int64 // by checkCopy
	reported             sync.Map     // the subjects of the first maxReported problems
}

// maxReported bounds the memory for the subjects of problems. A later one may be named twice.
const maxReported = 100_000

// report counts and prints a problem, once for each subject, although an import reads its source
// twice. The subject is the place of a key, or the number of a database.
func (j *job) report(subject any, format string, args ...any) {
	if _, known := j.reported.Load(subject); known {
		return
	}
	if j.problems.Add(1) <= maxReported {
		j.reported.Store(subject, nil)
	}
	j.shown.Say(format, args...)
}

// nodes returns the servers of the source. A file and a backup have none.
func (j *job) nodes() []*node {
	if j.source == nil {
		return nil
	}
	return j.source.nodes
}

// Server is a running Redis.
type Server struct {
	Flags *Flags
	URL   string
}

func (s Server) begin(cmd *cobra.Command, target Target, sum Summary) (*job, error) {
	source, err := s.Flags.connect(cmd.Context(), s.URL, target)
	if err == nil {
		err = target.chooseDatabase(cmd, source.options.DB)
	}
	if err != nil {
		return nil, err
	}
	j := &job{cmd: cmd, source: source, target: target, sum: sum, began: time.Now()}
	j.reader = serverReader{j}
	var total int64
	for _, n := range source.nodes {
		for _, db := range n.databases {
			total += db.keys
		}
	}
	j.shown = cli.ShowProgress(cmd.ErrOrStderr(), func() string {
		if compared := j.compared.Load(); compared > 0 {
			return fmt.Sprintf("compared %d of about %d keys", compared, total)
		}
		return fmt.Sprintf("%s %d of about %d keys; %d members read in pages", sum.did, j.done.Load(), total, j.members.Load())
	})
	if source.options.Addr != source.given {
		j.shown.Say("%s is not the master: reading its master %s", source.given, source.options.Addr)
	}
	if len(source.nodes) > 1 {
		j.shown.Say("%s belongs to a Redis Cluster: reading all of its %d shards", source.options.Addr, len(source.nodes))
	}
	j.reportDoubts(source.doubts...)
	return j, nil
}

// reportDoubts counts each reason why the source may lack writes as a problem.
func (j *job) reportDoubts(doubts ...error) {
	for _, doubt := range doubts {
		j.inDoubt = true
		j.problems.Add(1)
		j.shown.Say("%v", doubt)
	}
}

// end checks the source again, and prints the summary. err is why the work ended early.
func (j *job) end(err error, result func() cli.Result) error {
	if err == nil {
		err = j.reader.confirm(j.cmd.Context())
	}
	j.shown.Stop()
	j.sum.Keys, j.sum.Problems, j.sum.Gone = j.done.Load(), j.problems.Load(), j.gone.Load()
	j.sum.Seconds, j.sum.Complete = time.Since(j.began).Seconds(), err == nil && !j.inDoubt
	if j.sum.Addr != "" && (err != nil || j.sum.Problems > 0) {
		j.sum.did = cli.NotVerified(j.sum.Addr)
	}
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
	database
	from, to server
	sdk      *client.Client // behind to, if that is the cluster
	// outcome, if it is set, gets the keys that are gone or have a problem, and nothing is printed.
	outcome func(*key, error)
}

// serverReader is the reader of a job whose source is a server.
type serverReader struct{ *job }

func (j serverReader) confirm(ctx context.Context) error {
	for _, n := range j.source.nodes {
		if doubt := n.confirm(ctx, j.source.named); doubt != nil {
			return n.wrap(doubt)
		}
	}
	if j.source.confirm == nil {
		return nil
	}
	return j.source.confirm(ctx)
}

func (j serverReader) eachBatch(work batchWork) error {
	for _, n := range j.source.nodes {
		group, ctx := errgroup.WithContext(j.cmd.Context())
		done := make(chan struct{})
		if n.first.isReplica() {
			group.Go(func() error { return n.watch(ctx, done) })
		}
		group.Go(func() (err error) {
			defer close(done)
			for i := 0; i < len(n.databases) && err == nil; i++ {
				err = j.scanDatabase(ctx, n, n.databases[i], work)
			}
			return err
		})
		if err := group.Wait(); err != nil {
			return err
		}
	}
	return nil
}

func (j *job) scanDatabase(ctx context.Context, n *node, db *database, work batchWork) error {
	if j.leavesOut(db.number, db.keys) {
		db.listed = db.keys // they are named already
		return nil
	}
	from := n.open(db.number)
	defer func() { _ = from.Close() }() // everything was answered
	return j.inTarget(db.number, func(p *pair) (err error) {
		p.database, p.from = *db, redisServer(from)
		db.listed, err = p.scanSource(ctx, work)
		return err
	})
}

// leavesOut reports whether the cluster has no place for a database, and counts that as a problem.
func (j *job) leavesOut(database int, keys int64) bool {
	if j.target.databaseFor(database) < input.Databases {
		return false
	}
	j.report(database, "left out: the %s of database %d: a cluster has the databases 0 to %d", cli.Counted(keys, "key"), database, input.Databases-1)
	return true
}

func (p *pair) scanSource(ctx context.Context, work batchWork) (listed int64, err error) {
	workers, ctx := errgroup.WithContext(ctx)
	workers.SetLimit(p.target.Workers)
	err = p.from.scan(ctx, "*", func(names []string) error {
		listed += int64(len(names))
		names = slices.DeleteFunc(names, p.target.Exclude.Match)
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
	return listed, cmp.Or(workers.Wait(), err)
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
	doubt   time.Duration // by how much earlier the key may expire: the time that the request took
	bytes   int64         // an estimate; batchBytes if the source gives none
	form    string        // the first byte of its payload of DUMP, if that was read

	expireAt int64 // expires as a Unix time in milliseconds, if it is distant or from a file

	flags   string     // as in attributes; only a backup has any
	live    attributes // of the string that the cluster has under the name, if they were read
	liveErr error      // the problem that has prevented that
}

// describe returns the keys that exist, have one of our types, and can be copied whole.
func (p *pair) describe(ctx context.Context, names []string) ([]*key, error) {
	var commands []command
	for _, name := range names {
		commands = append(commands, command{"TYPE", name}, command{"PTTL", name}, command{"MEMORY", "USAGE", name})
	}
	asked := time.Now()
	answers, err := p.from(ctx, commands...)
	if err != nil {
		return nil, err
	}
	var keys []*key
	for i, name := range names {
		kind, ttl, usage := answers[3*i], answers[3*i+1], answers[3*i+2]
		k := &key{name: name, stored: p.target.Prefix + name, kind: text(kind.Value), expires: expiry(ttl.Value), bytes: number(usage.Value)}
		k.doubt = time.Since(asked)
		_, hasTTL := ttl.Value.(int64)
		switch _, known := types[k.kind]; {
		case kind.Err != nil || ttl.Err != nil:
			err = p.conclude(k, errors.Join(kind.Err, ttl.Err))
		case !hasTTL:
			err = p.conclude(k, errNoTTL)
		case k.kind == "none" || number(ttl.Value) == keyGone:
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
	if err := p.readDistantTimes(ctx, keys...); err != nil {
		return nil, err
	}
	if err := p.guessSizes(ctx, keys); err != nil {
		return nil, err
	}
	return p.withoutAttributed(ctx, keys)
}

// guessSizes gives a size to the keys for which MEMORY USAGE has given none, by their lengths. It
// does so for all strings of raftcask, which does not store the zeros of a long bitmap.
func (p *pair) guessSizes(ctx context.Context, keys []*key) error {
	isOurs := p.source == nil || p.source.nodes[0].first.isRaftcask()
	var unknown []*key
	var commands []command
	for _, k := range keys {
		if k.bytes <= 0 || isOurs && k.kind == "string" {
			unknown, commands = append(unknown, k), append(commands, command{types[k.kind].length, k.name})
		}
	}
	lengths, err := p.from(ctx, commands...)
	for i, length := range lengths {
		switch k := unknown[i]; {
		case length.Err != nil: // the key is copied in pages, which needs no size
			k.bytes = batchBytes
		case k.kind == "string":
			k.bytes = number(length.Value)
		default:
			k.bytes = (1 + number(length.Value)) * memberBytes
		}
	}
	return err
}

// conclude counts a key, and names it if it has a problem. It returns err if the command cannot go
// on.
func (p *pair) conclude(k *key, err error) error {
	switch {
	case err == nil:
		p.done.Add(1)
	case p.outcome != nil && (errors.Is(err, errGone) || isProblem(err)):
		p.outcome(k, err)
	case errors.Is(err, errGone):
		p.gone.Add(1)
	case !isProblem(err):
		return err
	default:
		p.report(place{p.number, k.name}, "database %d, key %.1000q: %v", p.number, k.name, err)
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
