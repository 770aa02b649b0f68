// Package frometcd is "raftcask import" and "raftcask verify" with a running etcd as the source, or
// with one of its snapshots.
//
// Both only read the source, in pages at one revision. import gives the keys to etcd's key space of
// the cluster, with their revisions, versions and leases. The cluster refuses etcd's clients until
// all keys are there, so an import can be interrupted and repeated (package mvcc). verify reads both
// sides in order, and compares.
//
// With --follow, import also copies the recent history and all further changes, until the user
// begins the cut-over: follow.go has the steps, watch.go the changes, leftout.go what is not copied,
// and cutover.go the end.
package frometcd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/mvcc"
)

// Summary is the result of import, or of verify through one node.
type Summary struct {
	did      string
	Addr     string  `json:"addr,omitempty"` // the node that verify has read from
	Keys     int64   `json:"keys"`           // imported, or identical
	Leases   int64   `json:"leases"`
	Revision int64   `json:"revision"` // at which the source was read
	Seconds  float64 `json:"seconds"`
	Problems int64   `json:"problems"` // stderr has a line for each
	Gone     int64   `json:"gone"`     // keys whose leases ended in the source meanwhile
	// PauseSeconds is how long the cut-over of --follow took.
	PauseSeconds float64 `json:"pause_seconds,omitempty"`
}

// WriteText is part of cli.Result.
func (s Summary) WriteText(w io.Writer) error {
	_, err := fmt.Fprintf(w, "%s %s and %s at revision %d, in %.1f seconds; %s, %s went away meanwhile\n",
		s.did, cli.Counted(s.Keys, "key"), cli.Counted(s.Leases, "lease"), s.Revision, s.Seconds,
		cli.Counted(s.Problems, "problem"), cli.Counted(s.Gone, "key"))
	return err
}

// job is an import, or a verify through one node.
type job struct {
	source     source
	sdk        *client.Client
	sum        Summary
	shown      *cli.Progress
	done       atomic.Int64
	leases     map[int64]bool // those that the job has met, and whether they are alive
	excluded   *cli.Exclusions
	limitBytes int // of a value in the cluster
	// doing replaces the count of keys in the reports of progress, unless it is nil.
	doing atomic.Pointer[string]
}

// run connects both sides, does the work, and prints the summary.
func run(cmd *cobra.Command, flags *Flags, url string, to *cli.Connection, sum Summary, work func(*job, context.Context) error) error {
	for _, name := range []string{"prefix", "follow-links"} {
		if cmd.Flags().Changed(name) {
			return cli.Usagef("--%s does not apply to etcd, whose keys are taken whole", name)
		}
	}
	began := time.Now()
	source, err := flags.open(cmd.Context(), url, to.Timeout)
	if err != nil {
		return err
	}
	defer source.close()
	j := &job{source: source, sum: sum, leases: map[int64]bool{0: true}}
	j.excluded, _ = cmd.Flags().Lookup("exclude").Value.(*cli.Exclusions)
	if j.sdk, err = to.Dial(sum.Addr); err != nil {
		return err
	}
	defer func() { _ = j.sdk.Close() }() // everything was answered
	revision, keys := source.state()
	j.sum.Revision = revision
	j.shown = cli.ShowProgress(cmd.ErrOrStderr(), func() string {
		if doing := j.doing.Load(); doing != nil {
			return *doing
		}
		if keys == 0 {
			return sum.did + " " + cli.Counted(j.done.Load(), "key")
		}
		return fmt.Sprintf("%s %d of %d keys", sum.did, j.done.Load(), keys)
	})
	err = work(j, cmd.Context())
	if j.shown.Stop(); err != nil {
		return err
	}
	j.sum.Keys, j.sum.Seconds = j.done.Load(), time.Since(began).Seconds()
	if sum.Addr != "" && j.sum.Problems > 0 {
		j.sum.did = cli.NotVerified(sum.Addr)
	}
	if err := to.Print(cmd.OutOrStdout(), j.sum); err != nil || j.sum.Problems == 0 {
		return err
	}
	return cli.ErrReported
}

// ask runs a request on the cluster.
func (j *job) ask(ctx context.Context, r *mvcc.Request) (*mvcc.Result, error) {
	var args []any
	for _, arg := range command.EtcdArgs(r) {
		args = append(args, string(arg))
	}
	reply, err := j.sdk.Do(ctx, args...)
	if err != nil {
		return nil, err
	}
	text, _ := reply.(string)
	return mvcc.DecodeResult([]byte(text))
}

// refused reports whether the cluster has answered with a certain refusal.
func refused(err error, why mvcc.Error) bool {
	refusal, ok := errors.AsType[*client.ServerError](err)
	return ok && strings.HasSuffix(refusal.Error(), string(why))
}

func (j *job) problem(format string, args ...any) {
	j.sum.Problems++
	j.shown.Say(format, args...)
}

// Import copies all keys and leases of the etcd at a URL, or of a snapshot.
func Import(cmd *cobra.Command, flags *Flags, url string, to *cli.Connection) error {
	return run(cmd, flags, url, to, Summary{did: "imported"}, func(j *job, ctx context.Context) error { return j.importAll(ctx, flags.grace) })
}

func (j *job) warnOfUsers() {
	if hasUsers(j.source) {
		j.shown.Say("etcd's users and roles are not copied: add them with etcdctl, and run \"auth enable\" again")
	}
}

func newImportID() int64 { return 1 + rand.Int64N(math.MaxInt64) }

// begin removes what an earlier import has left, and returns the cluster's own revision.
func (j *job) begin(ctx context.Context, id int64) (revision int64, _ error) {
	for {
		result, err := j.ask(ctx, &mvcc.Request{Verb: mvcc.BeginImport, Import: id})
		if err != nil {
			return 0, fmt.Errorf("begin the import: %w", err)
		}
		if !result.More {
			return result.Revision, nil
		}
	}
}

func (j *job) importAll(ctx context.Context, grace time.Duration) error {
	j.warnOfUsers()
	id, began := newImportID(), time.Now()
	if err := j.readLimit(ctx); err != nil {
		return err
	}
	if _, err := j.begin(ctx, id); err != nil {
		return err
	}
	b := &batch{job: j, request: mvcc.Request{Verb: mvcc.Import, Import: id}}
	revision, _ := j.source.state()
	err := b.copyAll(ctx)
	if err == nil {
		err = j.checkUnchanged(ctx)
	}
	if err == nil {
		err = b.restartLeases(ctx, grace+time.Since(began)) // a verify may follow, and takes about as long
	}
	if err == nil {
		_, err = j.ask(ctx, &mvcc.Request{Verb: mvcc.EndImport, Import: id, Revision: revision})
	}
	if err != nil {
		return fmt.Errorf("the import stopped before the end, and the cluster refuses etcd's clients until you run it again: %w", err)
	}
	return nil
}

// checkUnchanged returns an error if somebody has written to the source since the copied revision.
// The ends of leases and the keys of --exclude advance the revision too, but are no writes.
func (j *job) checkUnchanged(ctx context.Context) error {
	now, err := j.source.present(ctx)
	s, runs := j.source.(*running)
	if err != nil || !runs || now == s.revision {
		return err
	}
	return pair(ctx, j.included(s.keysAt(now, mvcc.All().Key)), j.included(s.all()), func(want, got *mvcc.KeyValue) error {
		if difference(want, got) == "" {
			return nil
		}
		if want == nil {
			if ended, err := j.hasEnded(ctx, got.Lease); ended || err != nil {
				return err
			}
		}
		return fmt.Errorf("somebody has changed the key %.200q in etcd meanwhile; stop the writers, or use --follow", cmp.Or(want, got).Key)
	})
}

// batch collects the keys and leases of one command.
type batch struct {
	*job
	request mvcc.Request
	bytes   int
	granted [][2]int64 // each lease, with the seconds that it has left
}

const (
	batchBytes = 512 << 10
	leaseBytes = 128
)

// secondsLeft returns the time that a lease gets in the cluster: what it has left in the source,
// which rounds down, but at least the grace in which its holder can find the cluster.
func secondsLeft(inSource int64, grace time.Duration) int64 {
	return max(inSource+1, int64(math.Ceil(grace.Seconds())))
}

func (b *batch) copyAll(ctx context.Context) error {
	ids, err := b.source.leases(ctx)
	for i := 0; i < len(ids) && err == nil; i++ {
		err = b.addLease(ctx, ids[i])
	}
	for keys := b.included(b.source.all()); err == nil; {
		var kv *mvcc.KeyValue
		if kv, err = keys.next(ctx); kv == nil {
			break
		}
		if err = b.addLease(ctx, kv.Lease); err != nil {
			break
		}
		switch why := b.whyTooLarge(kv); {
		case !b.leases[kv.Lease]:
			b.sum.Gone++
		case why != "":
			b.problem("not imported: %s", why)
		default:
			err = b.makeRoom(ctx, kv.Size())
			b.request.KVs = append(b.request.KVs, *kv)
		}
	}
	if err != nil {
		return err
	}
	return b.makeRoom(ctx, batchBytes)
}

// addLease adds a lease that the job has not met yet, unless it has ended.
func (b *batch) addLease(ctx context.Context, id int64) error {
	if _, met := b.leases[id]; met {
		return nil
	}
	lease, err := b.source.lease(ctx, id)
	if b.leases[id] = lease != nil; lease == nil {
		return err
	}
	err, b.granted = b.makeRoom(ctx, leaseBytes), append(b.granted, [2]int64{id, lease.TTL})
	b.request.Then = append(b.request.Then, mvcc.Request{Verb: mvcc.Grant, Lease: id, TTL: lease.GrantedTTL, Left: secondsLeft(lease.TTL, time.Minute)})
	b.sum.Leases++
	return err
}

// restartLeases gives the leases their time again, because nobody could renew them during the
// import.
func (b *batch) restartLeases(ctx context.Context, grace time.Duration) error {
	for some := range slices.Chunk(b.granted, batchBytes/leaseBytes) {
		r := &mvcc.Request{Verb: mvcc.Import, Import: b.request.Import}
		for _, lease := range some {
			r.Then = append(r.Then, mvcc.Request{Verb: mvcc.Renew, Lease: lease[0], Left: secondsLeft(lease[1], grace)})
		}
		if _, err := b.ask(ctx, r); err != nil {
			return err
		}
	}
	return nil
}

// makeRoom sends the batch if n more bytes do not fit.
func (b *batch) makeRoom(ctx context.Context, n int) error {
	if b.bytes += n; b.bytes <= batchBytes {
		return nil
	}
	_, err := b.ask(ctx, &b.request)
	b.done.Add(int64(len(b.request.KVs)))
	b.request.KVs, b.request.Then, b.bytes = nil, nil, n
	return err
}

// cursor passes the keys of one side in order.
type cursor struct {
	read func(ctx context.Context, from []byte) (page []mvcc.KeyValue, next []byte, err error)
	from []byte // of the next page; nil after the last
	page []mvcc.KeyValue
}

// next returns nil at the end, and after an error.
func (c *cursor) next(ctx context.Context) (kv *mvcc.KeyValue, err error) {
	for len(c.page) == 0 && c.from != nil && err == nil {
		c.page, c.from, err = c.read(ctx, c.from)
	}
	if len(c.page) > 0 {
		kv, c.page = &c.page[0], c.page[1:]
	}
	return kv, err
}
