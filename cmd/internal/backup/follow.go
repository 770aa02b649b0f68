package backup

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/cmd/internal/paths"
	"github.com/raftcask/raftcask/internal/data/entrylog"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

const (
	// pollPause is the pause after a reply that was not full. It lets one sync serve many entries.
	pollPause = 100 * time.Millisecond
	// retryPause is the pause after all nodes have failed.
	retryPause = 500 * time.Millisecond
	// lastWords is how long the log is still copied after an interrupt.
	lastWords = 3 * time.Second
	// lastAudit limits the check at the end of a run. Kubernetes kills a pod after 30 s.
	lastAudit = 15 * time.Second
	// baseEvery is the age at which a base gets a successor. It limits what a restore replays.
	baseEvery = 24 * time.Hour
)

// follower is one run of "backup --follow". One goroutine copies the log, and another one makes
// the bases.
type follower struct {
	dest           destination
	name           string // of dest
	fullSpeed      bool   // for the bases; the copy of the log never yields, so that it keeps up
	options        client.Options
	output         cli.Output
	stdout, stderr io.Writer
	flushes        flushFinder // used by the goroutine that copies the log
	unpruned       string      // the last failure to prune; used by the goroutine that makes the bases

	cluster string // set before the first signal in begun
	begun   wait.Signal
	// based is the index of the base from which the log's end can be restored, plus one; or 0.
	based   atomic.Uint64
	start   uint64 // the entry after which this run has last begun the log; 0 if it has only gone on
	reached bool   // a node has answered in this run
	// known has the Addrs of the last greeting to the goroutine that copies the log.
	known []string
}

// localError is a failure that no other node and no later try can mend.
type localError struct{ error }

func (e localError) Unwrap() error { return e.error }

func local(err error) error {
	if err == nil {
		return nil
	}
	return localError{err}
}

func isLocal(err error) bool { return errors.As(err, new(localError)) }

// run follows the cluster until ctx ends.
func (f *follower) run(ctx context.Context) (err error) {
	f.begun = wait.NewSignal()
	working, stop := context.WithCancel(ctx)
	var bases sync.WaitGroup
	var baseErr error
	bases.Go(func() {
		defer stop()
		baseErr = f.makeBases(working)
	})
	err = f.copyLog(working)
	stop()
	bases.Wait()
	if baseErr != nil || err != nil && !errors.Is(err, errCutOff) {
		return errors.Join(baseErr, err)
	}
	cutOff := err
	ending, cancel := context.WithTimeout(context.WithoutCancel(ctx), lastAudit)
	defer cancel()
	if _, err := f.dest.audit(ending, true); isDamage(err) {
		return fmt.Errorf("%w; the next run makes up for that", err)
	} else if err != nil {
		return fmt.Errorf("the end of the backup could not be checked: %w", err)
	}
	_, restorable, err := f.dest.newest()
	if err == nil && !restorable {
		err = fmt.Errorf("%w before the first whole copy was complete; the next run goes on with it", errInterrupted)
	}
	if err == nil {
		cli.Say(f.stderr, "the backup ends with entry %d", f.index())
		return cutOff
	}
	return err
}

// index returns the last entry that is stored.
func (f *follower) index() uint64 {
	index, _, _ := f.dest.end()
	return index
}

// greeting is the reply to RAFTCASK BACKUP-FOLLOW.
type greeting struct {
	Node      string `json:"node"`
	ClusterID string `json:"cluster_id"`
	Index     uint64 `json:"index"` // all acknowledged writes are in the entries up to this one
	Millis    int64  `json:"time_ms"`
	// Addrs are those of all nodes that this one knows.
	Addrs []string `json:"addrs"`
}

// greet asks a node where its log ends, and refuses a node of another cluster.
func (f *follower) greet(c *conn) (g greeting, err error) {
	reply, err := c.call("RAFTCASK", "BACKUP-FOLLOW")
	switch {
	case err != nil:
		return g, err
	case json.Unmarshal(reply, &g) != nil || g.ClusterID == "":
		return g, errProtocol
	case f.cluster != "" && g.ClusterID != f.cluster:
		return g, refusal(fmt.Sprintf("the node belongs to another cluster than %q, which this run has followed (a restored cluster is a new one)", f.cluster))
	}
	return g, nil
}

// mayPass reports whether a node's refusal can end by itself.
func mayPass(err error) bool {
	return isRefusal(err, "TRYAGAIN") || isRefusal(err, "CLUSTERDOWN") || isRefusal(err, "TOOOLD") || isRefusal(err, "ERR max number of clients")
}

// errCutOff ends a run that was interrupted while no node served the log.
var errCutOff = errors.New("the last writes may be missing")

// copyLog copies the log from one node after the other, until ctx ends.
func (f *follower) copyLog(ctx context.Context) error {
	late, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(lastWords, cancel) })
	defer stop()
	said, deadline := "", time.Now().Add(f.options.Timeout)
	var missed time.Time // since when some node has lacked the next entry
	for lost := false; ; {
		var reasons []string
		before, tooOld, passing, refused := f.index(), 0, false, 0
		for addr := range f.sources(&tooOld) {
			err := f.copyFrom(ctx, late, addr, &lost)
			for errors.Is(err, errUncounted) {
				err = f.copyFrom(ctx, late, addr, &lost)
			}
			if err == nil || isLocal(err) {
				return err
			}
			reasons = append(reasons, fmt.Sprintf("%s: %v%s", addr, err, advice(err)))
			if passing = passing || mayPass(err); isRefusal(err, "TOOOLD") {
				tooOld++
			} else if isRefusal(err, "") && !mayPass(err) {
				refused++
			}
		}
		why := strings.Join(reasons, "; ")
		if tooOld == 0 || f.index() != before {
			missed = time.Time{}
		} else if missed.IsZero() {
			missed = time.Now()
		}
		// A node that has not answered may still have the entry.
		switch lost = !missed.IsZero() && (tooOld+refused == len(reasons) || time.Since(missed) >= f.options.Timeout); {
		case refused == len(reasons), !f.reached && tooOld == 0 && (!passing || time.Now().After(deadline)):
			return errors.New(why)
		case ctx.Err() != nil:
			return fmt.Errorf("%w: %s", errCutOff, why)
		case !lost && why != said:
			cli.Say(f.stderr, "no node serves the log after entry %d; still trying: %s", f.index(), why)
			said = why
		}
		wait.For(ctx, retryPause)
	}
}

// sources yields the addresses that the user has given. If one of these nodes lacks the next entry,
// as after a snapshot, it also yields those of the other nodes.
func (f *follower) sources(tooOld *int) iter.Seq[string] {
	return func(yield func(string) bool) {
		for _, addr := range f.options.Addrs {
			if !yield(addr) {
				return
			}
		}
		for _, addr := range f.known {
			if *tooOld > 0 && !slices.Contains(f.options.Addrs, addr) && !yield(addr) {
				return
			}
		}
	}
}

// errUncounted ends a connection whose requests the node must no longer count for the lag.
var errUncounted = errors.New("the end of the log cannot be restored")

// copyFrom copies the log from one node. It returns nil when ctx has ended, and it has all writes
// that were acknowledged until then. The context late ends the connection. If lost is true, no node
// has had the next entry, and the log begins anew.
func (f *follower) copyFrom(ctx, late context.Context, addr string, lost *bool) error {
	c, err := dial(late, addr, &f.options)
	if err != nil {
		return err
	}
	defer c.close()
	g, err := f.greet(c)
	if err != nil {
		return err
	}
	f.known = g.Addrs
	if f.cluster == "" {
		if err := f.dest.join(late, g); err != nil {
			return err
		}
		f.cluster = g.ClusterID
	}
	if *lost {
		cli.Say(f.stderr, "GAP: the entries after %d have left the nodes' logs, so no moment between that entry and the next whole copy can be restored", f.index())
	}
	if _, _, begun := f.dest.end(); *lost || !begun {
		if err := f.dest.begin(late, g.Index); err != nil {
			return local(err)
		}
		*lost, f.start = false, g.Index
	}
	for first, counted := true, false; ctx.Err() == nil; first = false {
		if counted && f.based.Load() == 0 {
			return errUncounted
		}
		if !counted && f.based.Load() > f.start {
			// From now on, the node takes each request as proof that the entries before it can be
			// restored. A user without the right to say so may follow all the same.
			if _, err := c.call("RAFTCASK", "BACKUP-DONE"); err != nil && !isRefusal(err, "") {
				return err
			}
			counted = true
		}
		began := time.Now()
		size, err := f.pull(c)
		if err != nil {
			return err
		}
		if first {
			f.reached = true
			f.begun.Notify()
			cli.Say(f.stderr, "following node %s at %s, from entry %d on", g.Node, addr, f.index())
		}
		switch {
		case size == 0:
			wait.For(ctx, pollPause)
		case size < readBytes:
			wait.For(ctx, max(pollPause, f.dest.pause()-time.Since(began)))
		}
	}
	for g, err = f.greet(c); err == nil && f.index() < g.Index; {
		_, err = f.pull(c)
	}
	return err
}

// pull copies the next entries, and returns their size.
func (f *follower) pull(c *conn) (size int, err error) {
	index, term, _ := f.dest.end()
	records, err := c.call("RAFTCASK", "BACKUP-LOG", fmt.Sprint(index), fmt.Sprint(term))
	if err != nil || len(records) == 0 {
		return 0, err
	}
	reply, last := bytes.NewBuffer(records), entrylog.Record{Index: index}
	f.flushes.found = nil
	for reply.Len() > 0 {
		r, err := entrylog.Read(reply)
		if err != nil || r.Index != last.Index+1 {
			return 0, fmt.Errorf("entry %d has arrived damaged", last.Index+1)
		}
		f.flushes.look(r)
		last = entrylog.Record{Index: r.Index, Term: r.Term, Time: max(r.Time, last.Time)}
	}
	if err := f.dest.write(c.ctx, records, last); err != nil {
		if c.ctx.Err() != nil {
			return 0, errors.New("the store has not taken them in time")
		}
		return 0, local(err)
	}
	for _, flush := range f.flushes.found {
		cli.Say(f.stderr, "%s; to undo that: raftcask restore %s DIR --until %d", flush, paths.ShellWord(f.name), flush.Revision-1)
	}
	return len(records), nil
}

// makeBases makes a base whenever the continuous backup needs one, and removes what is too old, until ctx
// ends.
func (f *follower) makeBases(ctx context.Context) error {
	var next <-chan time.Time // nil until the log has begun
	for said := ""; ; {
		select {
		case <-ctx.Done():
			return nil
		case <-f.begun:
		case <-next:
		}
		next = time.After(time.Minute)
		switch err := f.reconcile(ctx); {
		case ctx.Err() != nil:
			return nil //nolint:nilerr // an interrupted base is finished by the next run
		case isLocal(err):
			return err
		case err != nil:
			if next = time.After(10 * retryPause); err.Error() != said {
				said = err.Error()
				cli.Say(f.stderr, "no whole copy was made; still trying: %v", err)
			}
		}
	}
}

func (f *follower) reconcile(ctx context.Context) error {
	wantsBase, err := f.dest.audit(ctx, false)
	if err != nil {
		return err
	}
	if err := f.prune(ctx); err != nil {
		return err
	}
	newest, restorable, err := f.newest()
	if err != nil || restorable && !wantsBase && time.Since(time.UnixMilli(newest.millis)) < baseEvery {
		return err
	}
	var errs []error
	refused := 0
	for _, addr := range f.options.Addrs {
		err := f.makeBase(ctx, addr)
		if err == nil {
			if _, _, err := f.newest(); err != nil {
				return err
			}
			return f.prune(ctx)
		}
		if isLocal(err) {
			return err
		}
		if errs = append(errs, fmt.Errorf("%s: %w", addr, err)); isRefusal(err, "NOPERM") {
			refused++
		}
	}
	err = errors.New(strings.ReplaceAll(errors.Join(errs...).Error(), "\n", "; "))
	if refused == len(errs) {
		return local(err)
	}
	return err
}

// newest is destination.newest. It also tells the other goroutine when the log is of use.
func (f *follower) newest() (_ base, restorable bool, _ error) {
	b, restorable, err := f.dest.newest()
	if restorable {
		f.based.Store(b.index + 1)
	} else {
		f.based.Store(0)
	}
	return b, restorable, local(err)
}

// prune only reports a failure that leaves the backup able to go on.
func (f *follower) prune(ctx context.Context) error {
	err := f.dest.prune(ctx)
	if err == nil || isLocal(err) || ctx.Err() != nil {
		return err
	}
	if err.Error() != f.unpruned {
		f.unpruned = err.Error()
		cli.Say(f.stderr, "what is too old was not removed: %v", err)
	}
	return nil
}

func (f *follower) makeBase(ctx context.Context, addr string) error {
	s, err := begin(ctx, addr, &f.options)
	if err != nil {
		return err
	}
	defer s.close()
	g, err := f.greet(s.conn)
	if err != nil {
		return err
	}
	s.fullSpeed, s.stderr = f.fullSpeed, f.stderr
	made, err := f.dest.addBase(ctx, s, g.Millis)
	if s.isToBlame(err) {
		return err
	}
	if err != nil {
		return local(err)
	}
	if _, err := s.call("RAFTCASK", "BACKUP-DONE"); err != nil {
		cli.Say(f.stderr, "the whole copy is complete, but the node's metrics won't show its age: %v", err)
	}
	return local(f.output.Print(f.stdout, made))
}
