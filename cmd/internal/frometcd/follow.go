package frometcd

// A move copies the keys of a recent revision of etcd, replays the events from there on, compares
// all keys, and follows until the cut-over. The import stays open meanwhile, so the cluster refuses
// etcd's clients and ends no lease.
//
// There is one way to recover, whatever has failed: connect again, ask the cluster how far the
// import is, and go on from there. That includes a new comparison, because etcd may have been
// restored meanwhile. Only if its history does not continue the import does the copy begin again.

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/internal/data/mvcc"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

const (
	// pollTime is the time between two requests for etcd's revision, which also test the link.
	pollTime = 250 * time.Millisecond
	// storePause lets many changes share one write to the cluster, which may use etcd's disks.
	storePause = 25 * time.Millisecond
	// readyLag is the lag below which a move is ready.
	readyLag = time.Second
	// maxCopies ends a move that has begun so often without getting ready.
	maxCopies = 4
	// recentRevisions is how much history a move copies unless it is asked for all. For each 1,000
	// revisions that etcd sends to a watch that is behind, it reads all later ones, and holds its
	// writers meanwhile. With 400,000 revisions, they kept a fifth of their rate.
	recentRevisions = 2000
	// maxBehind is the number of revisions from which a new copy harms etcd less than catching up.
	maxBehind = 50_000
	// loginPause is the time between two logins that are refused. Each takes etcd much work.
	loginPause = 2 * time.Second
)

// errDiffers is the result of a comparison that has found differences.
var errDiffers = errors.New("the copy differs from etcd")

// move is an import with --follow.
type move struct {
	*job
	etcd   *running
	dialog *cli.Move
	grace  time.Duration
	whole  bool // all of etcd's history is copied

	id       int64 // of the import
	open     bool  // the cluster has an import that this move has begun or taken over
	useless  bool  // what the cluster has cannot be continued
	copies   int   // that were begun since the move was last ready
	wasReady bool

	watch     *watch
	fragments bool       // a response of the watch was too large
	first     mvcc.Place // of the watch; the cluster has so many events of that revision already
	last      int64      // the revision of the last event that was stored or left out, or the base
	changed   int64      // the same without the events of excluded keys
	cut       int64      // the cluster's history begins here or later
	through   int64      // the cluster has all events up to this revision
	stopped   int64      // etcd's revision when the cut-over began, or 0
}

// Follow is Import for an etcd that is in use. It ends when the user has asked for the cut-over.
func Follow(cmd *cobra.Command, flags *Flags, url string, to *cli.Connection) error {
	if !isURL(url) {
		return cli.Usagef("import: a snapshot has no changes to follow")
	}
	return run(cmd, flags, url, to, Summary{did: "imported"}, func(j *job, ctx context.Context) error {
		dialog, ctx, cancel := cli.BeginMove(ctx, cmd.InOrStdin())
		defer cancel()
		j.warnOfUsers()
		m := &move{job: j, dialog: dialog, grace: flags.grace, whole: flags.wholeHistory}
		m.etcd, _ = j.source.(*running)
		err := m.persist(ctx)
		if err != nil && ctx.Err() != nil {
			err = context.Cause(ctx)
		}
		if err != nil && m.open {
			return fmt.Errorf("the move is not finished, and the cluster refuses etcd's clients; run the command again to go on: %w", err)
		}
		return err
	})
}

// persist repeats attempt until the move is over, or a repetition cannot help.
func (m *move) persist(ctx context.Context) error {
	said := ""
	for err := m.attempt(ctx); err != nil; {
		source, inSource := errors.AsType[*sourceError](err)
		compacted := errors.Is(err, rpctypes.ErrGRPCCompacted)
		tooLarge, isTooLarge := errors.AsType[*tooLargeError](err)
		waiting := func() {
			m.report("waiting: %v", err)
			if said != err.Error() {
				said = err.Error()
				m.shown.Say("%v; trying again", err)
			}
		}
		switch {
		case ctx.Err() != nil:
			return err
		case compacted && m.copies == maxCopies:
			return fmt.Errorf("%w, %d times: let it compact less often during the move", err, maxCopies)
		case errors.Is(err, errDiffers) && m.copies > 1, refused(err, mvcc.ErrDiverged) && m.copies > 1:
			return err
		case compacted, errors.Is(err, errDiffers), refused(err, mvcc.ErrDiverged), errors.Is(err, rpctypes.ErrGRPCFutureRev):
			m.useless = true
			m.shown.Say("%v; the copy begins again", err)
		case inSource && status.Code(source.cause) == codes.ResourceExhausted && !m.fragments:
			m.fragments = true
		case isTooLarge && m.wasReady && m.stopped == 0:
			waiting()
			m.awaitReplaced(ctx, tooLarge)
		case inSource && source.refusesUser() && m.open && m.stopped == 0: // its users are being changed
			waiting()
			wait.For(ctx, loginPause)
		case inSource && !source.lasting(), m.open && isOutage(err):
			waiting()
		default:
			return err
		}
		m.dialog.Behind()
		wait.For(ctx, pollTime)
		m.etcd.renewLogin()
		if err = m.etcd.dial(ctx); err == nil {
			err = m.attempt(ctx)
		}
	}
	return nil
}

// isOutage reports whether the cluster has given no answer to a request.
func isOutage(err error) bool {
	return errors.Is(err, client.ErrNotApplied) || errors.Is(err, client.ErrOutcomeUnknown) || errors.Is(err, client.ErrUnavailable)
}

func (m *move) report(format string, args ...any) { m.doing.Store(new(fmt.Sprintf(format, args...))) }

// attempt takes all steps of the move that are left.
func (m *move) attempt(ctx context.Context) error {
	m.stopped = 0
	m.etcd.learnMembers(ctx)
	p, err := m.resume(ctx)
	if err == nil {
		err = m.readLimit(ctx)
	}
	if err == nil {
		m.watch, err = m.etcd.watch(ctx, p.Next.Revision, m.fragments)
	}
	if err != nil {
		return err
	}
	defer m.watch.close()
	if err := m.copyBase(ctx, p); err != nil {
		return err
	}
	m.first, m.last, m.through, m.changed = p.Next, p.Next.Revision, p.Next.Revision-1, 0
	for _, step := range []func(context.Context) error{m.closeIn, m.compare, m.closeIn, m.follow} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	return m.cutOver(ctx)
}

// resume takes over the import that the cluster has, or begins one.
func (m *move) resume(ctx context.Context) (p mvcc.Progress, _ error) {
	m.id = newImportID()
	found, err := m.ask(ctx, &mvcc.Request{Verb: mvcc.ResumeImport, Import: m.id})
	if err != nil {
		return p, err
	}
	if found.Succeeded && !m.useless {
		if p, err = mvcc.DecodeProgress(found.Next); err != nil {
			return p, err
		}
		behind := m.etcd.revision - p.Next.Revision
		if m.whole || behind <= maxBehind {
			if !m.open {
				m.shown.Say("going on with the import that has reached revision %d", p.Next.Revision)
			}
			m.open = true
			return p, nil
		}
		m.shown.Say("the import is %d revisions behind, and catching up would slow etcd down; the copy begins again", behind)
	}
	return m.beginCopy(ctx)
}

func (m *move) beginCopy(ctx context.Context) (p mvcc.Progress, _ error) {
	m.report("removing an earlier copy")
	own, err := m.begin(ctx, m.id)
	if m.open = m.open || err == nil || errors.Is(err, client.ErrOutcomeUnknown); err != nil {
		return p, err
	}
	m.useless, m.cut = false, 0
	m.copies++
	base, err := m.chooseBase(ctx)
	if first := mvcc.HistoryBegins(base, own); err == nil && first > base {
		m.shown.Say("this cluster has had revisions of its own, so watchers before revision %d will have to list again; a new cluster avoids that", first)
	}
	return mvcc.Progress{Base: base, Key: mvcc.All().Key, Next: mvcc.Place{Revision: base}}, err
}

// chooseBase returns the revision at which the history is to begin.
func (m *move) chooseBase(ctx context.Context) (int64, error) {
	oldest, err := m.etcd.oldest(ctx)
	recent := m.etcd.revision - recentRevisions
	switch {
	case err != nil || oldest >= recent:
		return oldest, err
	case m.whole:
		m.shown.Say("warning: etcd's writers will be slow while its %d revisions are copied, and the more so the longer that history is", m.etcd.revision-oldest)
		return oldest, nil
	}
	m.shown.Say("watchers before revision %d will have to list again; --etcd-whole-history copies the older revisions too, but slows etcd down", recent)
	return recent, nil
}

// copyBase copies the keys that the base revision has and did not change.
func (m *move) copyBase(ctx context.Context, p mvcc.Progress) error {
	var page []mvcc.KeyValue
	var bytes, copied int
	for keys, more := m.included(m.etcd.keysAt(p.Base, p.Key)), len(p.Key) > 0; more; {
		kv, err := keys.next(ctx)
		if err != nil {
			return err
		}
		if more = kv != nil; !more || bytes+kv.Size() > batchBytes {
			r := &mvcc.Request{Verb: mvcc.ImportBase, Import: m.id, Revision: p.Base}
			if more {
				r.Key = kv.Key
			}
			if r.KVs, err = m.fit(ctx, page); err != nil {
				return err
			}
			if _, err := m.ask(ctx, r); err != nil {
				return err
			}
			page, bytes, copied = nil, 0, copied+len(page)
			m.report("copied %s of revision %d", cli.Counted(copied, "key"), p.Base)
		}
		if more && kv.Mod < p.Base {
			page, bytes = append(page, *kv), bytes+kv.Size()
		}
	}
	return nil
}

// poll returns etcd's revision.
func (m *move) poll(ctx context.Context) (int64, error) {
	now, err := m.etcd.present(ctx)
	switch {
	case err != nil:
		return 0, err
	case now < m.last:
		return 0, fmt.Errorf("%w, which is at revision %d, not %d", errDiffers, now, m.last)
	case now == m.last && m.through < now:
		m.watch.askProgress()
	}
	m.report("copied up to revision %d, %s behind", m.last, cli.Counted(now-m.last, "revision"))
	return now, nil
}

// receive passes the changes to take until done holds, or stop is closed.
func (m *move) receive(ctx context.Context, take func(context.Context, []mvcc.KeyValue) error, done func() bool, stop <-chan struct{}) (err error) {
	polls := time.NewTicker(pollTime)
	defer polls.Stop()
	for err == nil && !done() {
		select {
		case c := <-m.watch.changes:
			if err = take(ctx, c.events); err == nil {
				m.through, err = max(m.through, c.through), c.err
			}
		case <-polls.C:
			_, err = m.poll(ctx)
		case <-stop:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return err
}

// reach stores the events up to a revision, and the rest of any later one that it has begun.
func (m *move) reach(ctx context.Context, revision int64) error {
	return m.receive(ctx, m.store, func() bool { return m.through >= max(revision, m.last, m.cut) }, nil)
}

func (m *move) store(ctx context.Context, events []mvcc.KeyValue) error {
	last := m.last
	for i := range events {
		if events[i].Mod > last+1 { // the cluster cannot tell this from a gap that was meant
			return fmt.Errorf("%w, whose history lacks revision %d", errDiffers, last+1)
		}
		last = events[i].Mod
	}
	all := len(events)
	events = slices.DeleteFunc(events, m.isExcluded)
	if err := m.checkStopped(ctx, events); err != nil {
		return err
	}
	events, err := m.fit(ctx, events)
	if err != nil {
		return err
	}
	gaps := len(events) < all
	for len(events) > 0 && events[0].Mod == m.first.Revision && m.first.Number > 0 {
		events, m.first.Number = events[1:], m.first.Number-1
	}
	for len(events) > 0 {
		some := events[:fitting(events)]
		if err := m.storeSome(ctx, some, some[len(some)-1].Mod, gaps); err != nil {
			return err
		}
		m.changed, events = m.last, events[len(some):]
	}
	if m.last < last {
		return m.storeSome(ctx, nil, last, gaps)
	}
	return nil
}

// fitting returns how many of the events, at least one, make a request.
func fitting(events []mvcc.KeyValue) int {
	bytes := events[0].Size()
	for n := 1; n < len(events); n++ {
		bytes += events[n].Size()
		if bytes > batchBytes {
			return n
		}
	}
	return len(events)
}

// storeSome brings the cluster to a revision. gaps means that events were left out.
func (m *move) storeSome(ctx context.Context, events []mvcc.KeyValue, revision int64, gaps bool) error {
	r := &mvcc.Request{Verb: mvcc.ImportEvents, Import: m.id, KVs: events}
	if gaps {
		r.Verb, r.Revision = mvcc.ImportSome, revision
	}
	if _, err := m.ask(ctx, r); err != nil {
		return err
	}
	m.last = revision
	return nil
}

// closeIn catches up with etcd until that takes less than readyLag.
func (m *move) closeIn(ctx context.Context) error {
	for {
		now, err := m.etcd.present(ctx)
		if err != nil {
			return err
		}
		began := time.Now()
		if err := m.reach(ctx, now); err != nil || time.Since(began) < readyLag {
			return err
		}
	}
}

// compare reads all keys of both sides at the last revision that the cluster has.
func (m *move) compare(ctx context.Context) error {
	ours, compared := m.pages(&mvcc.Request{Verb: mvcc.Inspect, Import: m.id, Span: mvcc.All(), WithKeys: true}), int64(0)
	return pair(ctx, m.included(m.etcd.keysAt(m.last, mvcc.All().Key)), ours, func(want, got *mvcc.KeyValue) error {
		if what := difference(want, got); what != "" {
			return fmt.Errorf("%w at revision %d (%s)", errDiffers, m.last, what)
		}
		if compared++; compared%1000 == 0 {
			m.report("compared %s at revision %d", cli.Counted(compared, "key"), m.last)
		}
		return nil
	})
}

// follow stores the changes until the user asks for the cut-over.
func (m *move) follow(ctx context.Context) error {
	m.copies, m.wasReady = 0, true
	m.dialog.Ready(m.shown)
	storeAndRest := func(ctx context.Context, events []mvcc.KeyValue) error {
		err := m.store(ctx, events)
		wait.For(ctx, storePause)
		return err
	}
	return m.receive(ctx, storeAndRest, func() bool { return false }, m.dialog.CutOver())
}
