package redismove

// This file is one session of a move. It lasts as long as both sides report all their changes.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/internal/sys/input"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

const (
	// roundPause lets the changes of a busy key share one copy.
	roundPause = 50 * time.Millisecond
	// checkPause is the least time between two looks at what a server does not report.
	checkPause = time.Second
	// readyLag is the longest round after which the cut-over may begin.
	readyLag = 2 * time.Second
)

// session belongs to one goroutine. Its rounds and its large keys have their own.
type session struct {
	*move
	source   *source
	job      *job
	home     *pair // its target has the marker and the libraries
	pairs    map[route]*pair
	closers  closers
	master   *source    // of the Redis installation, which is the target of an export
	theirs   []*changes // of each server of the source
	ours     *changes   // of the target; nil during the first copy, and if untracked
	streams  streams
	large    *largeKeys
	failures failures
	undone   undone
	usage    usage
	expired  int64 // the keys and fields that have expired in the source, at the last check

	checked, nextLook time.Time
	caughtUp          atomic.Int64 // the start of the last round that has ended, in Unix ms
	compared, cutting bool
	untracked         bool // the first copy is over, and the target reports no changes
	problems          atomic.Int64
}

// route is a database in one server of the source.
type route struct {
	node *node
	db   int
}

// place is a key, by its database and name in the source.
type place struct {
	db   int
	name string
}

func newSession(m *move) *session {
	s := &session{move: m, pairs: map[route]*pair{}, streams: streams{seed: maphash.MakeSeed(), prints: map[place]uint64{}}}
	s.failures.failed, s.failures.again = map[place]*failedCopy{}, tasks{}
	s.large = newLargeKeys(m.target.Workers, s.patchLarge)
	s.caughtUp.Store(time.Now().UnixMilli())
	return s
}

// closers closes connections together. Any goroutine may use it.
type closers struct {
	mu  sync.Mutex
	all []func() error
}

func (c *closers) add(closer func() error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.all = append(c.all, closer)
}

func (c *closers) close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, closer := range c.all {
		_ = closer() // no answer is needed any more
	}
	c.all = nil
}

func (s *session) run(ctx context.Context) error {
	ctx, cancel := context.WithCancelCause(ctx)
	var watcher sync.WaitGroup
	defer func() {
		cancel(nil)
		watcher.Wait()
		s.large.running.Wait()
		s.closers.close()
	}()
	empty, err := s.open(ctx)
	if err != nil {
		return err
	}
	if g, master := s.redis.sentinels, s.redis.last; g != nil {
		watcher.Go(func() {
			warn := func(err error) { s.shown.Say("warning: %v; a cut-over would fail now", err) }
			if err := watchSentinels(ctx, g, s.master, master, warn); err != nil {
				cancel(err)
				s.closers.close() // a request to a lost machine would wait for its timeout
			}
		})
	}
	if err := s.work(ctx, empty); err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	return nil
}

// work takes all steps of a session, from the first copy to the cut-over.
func (s *session) work(ctx context.Context, empty bool) error {
	err := s.copyLibraries(ctx)
	if err == nil && empty {
		err = s.sweep(ctx, "copied", copyKey, s.sourcePages)
	}
	if err == nil {
		err = s.listenToTarget(ctx)
	}
	if err == nil {
		err = s.sweep(ctx, "compared", compareKey, s.sourcePages)
	}
	if err == nil {
		err = s.sweep(ctx, "checked in the target", dropIfGone, s.targetPages)
	}
	s.compared = err == nil
	if err == nil {
		err = s.follow(ctx)
	}
	if err != nil {
		return err
	}
	s.cutting = true
	return s.cutOver(ctx)
}

// open connects to both sides. It reports whether the target is empty.
func (s *session) open(ctx context.Context) (empty bool, err error) {
	if s.source, err = s.findSource(ctx); err != nil {
		return false, err
	}
	s.master = s.source
	if s.exports() {
		if s.master, err = s.findTarget(ctx); err != nil {
			return false, err
		}
	}
	s.job = &job{cmd: s.cmd, source: s.source, target: s.target, shown: s.shown, sum: Summary{did: s.did}, moves: true}
	s.job.reader = serverReader{s.job}
	for _, n := range s.source.nodes {
		c, err := s.listen(track(ctx, pinned(n.options), "", s.target.Exclude))
		if err != nil {
			return false, err
		}
		n.control = n.open(0)
		s.theirs = append(s.theirs, c)
		s.closers.add(n.control.Close)
	}
	if s.home, err = s.pairAt(s.source.nodes[0], s.source.options.DB); err != nil {
		return false, err
	}
	if err := s.checkUnmarked(ctx); err != nil {
		return false, err
	}
	if s.usage, err = s.readUsage(ctx); err != nil {
		return false, err
	}
	if err := s.checkSource(ctx); err != nil {
		return false, err
	}
	if s.marker == "" {
		return s.claim(ctx)
	}
	return false, s.renewMarker(ctx)
}

// listenToTarget tracks the target. An export that does not follow can do without, as it must on
// some hosted services: it then compares each key that it has written.
func (s *session) listenToTarget(ctx context.Context) (err error) {
	s.ours, err = s.listen(s.trackTarget(ctx))
	s.untracked = err != nil && !s.Follow
	if s.untracked {
		return nil
	}
	return err
}

// listen makes the session close c at its end.
func (s *session) listen(c *changes, err error) (*changes, error) {
	if err == nil {
		s.closers.add(func() error { c.close(); return nil })
	}
	return c, err
}

// pairAt returns a pair that the caller may change. Its connections stay open for the session.
func (s *session) pairAt(n *node, db int) (*pair, error) {
	kept := s.pairs[route{n, db}]
	if kept == nil {
		from := n.open(db)
		s.closers.add(from.Close)
		kept = &pair{job: s.job, from: redisServer(from)}
		closeTarget, err := kept.openTarget(db)
		if err != nil {
			return nil, err
		}
		s.pairs[route{n, db}] = kept
		s.closers.add(closeTarget)
	}
	p := *kept
	p.database = *cmp.Or(n.database(db), &database{number: db})
	return &p, nil
}

// sweep does one thing to all keys of some pages, in the same rounds as the changes. So no two
// writes of a key overtake each other, and the names of the changes do not pile up.
func (s *session) sweep(ctx context.Context, did string, what task, pages func(context.Context, func([]place) error) error) error {
	var done atomic.Int64
	total := s.keys
	s.show(func() string { return fmt.Sprintf("%d of about %d keys %s", done.Load(), total, did) })
	work := tasks{}
	err := pages(ctx, func(page []place) error {
		page = slices.DeleteFunc(page, s.isExcluded)
		work.add(what, page...)
		if len(work) < s.target.Workers*scanCount {
			return nil
		}
		listed := len(work)
		for first := true; first || s.large.unvisited(time.Now()) > maxUnvisited; first, work = false, (tasks{}) {
			if !first && !wait.For(ctx, roundPause) {
				return ctx.Err()
			}
			if err := s.step(ctx, work); err != nil {
				return err
			}
		}
		done.Add(int64(listed))
		return nil
	})
	if err != nil {
		return err
	}
	return s.step(ctx, work)
}

func (s *session) isExcluded(at place) bool { return s.target.Exclude.Match(at.name) }

// errEnough ends a scan early.
var errEnough = errors.New("no more keys are needed")

// scanPages passes the keys of one database with a prefix to visit.
func scanPages(ctx context.Context, side server, db int, prefix string, visit func([]place) error) error {
	return side.scan(ctx, literal.Replace(prefix)+"*", func(names []string) error {
		var page []place
		for _, name := range names {
			name = strings.TrimPrefix(name, prefix)
			if name != markerName {
				page = append(page, place{db, name})
			}
		}
		return visit(page)
	})
}

func (s *session) sourcePages(ctx context.Context, visit func([]place) error) error {
	if err := s.readDatabases(ctx); err != nil {
		return err
	}
	s.excluded = 0
	counting := func(page []place) error {
		included := slices.DeleteFunc(page, s.isExcluded)
		s.excluded += int64(len(page) - len(included))
		return visit(included)
	}
	for _, n := range s.source.nodes {
		for _, db := range n.databases {
			p, err := s.pairAt(n, db.number)
			if err == nil {
				err = scanPages(ctx, p.from, db.number, "", counting)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// targetPages ends without an error if visit returns errEnough.
func (s *session) targetPages(ctx context.Context, visit func([]place) error) error {
	databases, err := s.targetDatabases(ctx)
	for i := 0; i < len(databases) && err == nil; i++ {
		var p *pair
		p, err = s.pairAt(s.source.nodes[0], databases[i].number)
		if err == nil {
			err = scanPages(ctx, p.to, p.number, s.target.Prefix, visit)
		}
	}
	if errors.Is(err, errEnough) {
		return nil
	}
	return err
}

// readDatabases finds out in which databases the servers of the source have keys now.
func (s *session) readDatabases(ctx context.Context) error {
	for _, n := range s.source.nodes {
		info, err := redisServer(n.control).one(ctx, "INFO", "keyspace")
		if err == nil {
			n.databases, err = parseState(text(info)).databases()
		}
		if err != nil {
			return err
		}
		if s.source.named {
			n.databases = slices.DeleteFunc(n.databases, func(db *database) bool { return db.number != s.source.options.DB })
		}
		for _, db := range n.databases {
			if s.target.redis == nil && s.target.databaseFor(db.number) >= input.Databases {
				return fatalf("the source has keys in database %d, and a cluster has the databases 0 to %d: move each database by its URL, with --db", db.number, input.Databases-1)
			}
		}
	}
	return nil
}

// targetDatabases returns the databases of the move that have keys in the target. They have the
// numbers of the source.
func (s *session) targetDatabases(ctx context.Context) ([]*database, error) {
	info, err := s.home.to.one(ctx, "INFO", "keyspace")
	if err != nil {
		return nil, err
	}
	all, err := parseState(text(info)).databases()
	if !s.source.named {
		return all, err
	}
	db := cmp.Or(findDatabase(all, s.target.databaseFor(s.source.options.DB)), &database{})
	db.number = s.source.options.DB
	return []*database{db}, err
}

// follow copies the changes until the cut-over may begin, and is asked for.
func (s *session) follow(ctx context.Context) error {
	s.show(s.lag)
	for swept := time.Now(); ; {
		began := time.Now()
		if err := s.step(ctx, tasks{}); err != nil {
			return err
		}
		if !s.Follow {
			return nil
		}
		undecided, _ := s.failures.counts()
		if s.large.unvisited(swept)+s.large.unvisited(time.Now().Add(-readyLag)) == 0 && undecided == 0 && time.Since(began) <= readyLag {
			s.sayReady()
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-s.dialog.CutOver():
			return nil
		case <-time.After(roundPause):
		}
	}
}

func (s *session) sayReady() {
	if _, failing := s.failures.counts(); failing > 0 && !s.wasReady {
		s.shown.Say("warning: %s cannot be copied, so the cut-over will exit with 1; --exclude leaves keys out", cli.Counted(failing, "key"))
	}
	s.wasReady = true
	s.dialog.Ready(s.shown)
}

// lag says for how long the oldest change may have waited. Any goroutine may call it.
func (s *session) lag() string {
	line := fmt.Sprintf("following: lag %.2f s", time.Since(time.UnixMilli(s.caughtUp.Load())).Seconds())
	if keys, lag := s.large.behind(); keys > 0 {
		line += fmt.Sprintf(", and %.2f s for %s", lag.Seconds(), cli.Counted(keys, "large key"))
	}
	if _, failing := s.failures.counts(); failing > 0 {
		line += fmt.Sprintf("; %s cannot be copied", cli.Counted(failing, "key"))
	}
	return line
}

// step adds all changes to some work, and does it in one round.
func (s *session) step(ctx context.Context, work tasks) error {
	began := time.Now()
	if began.Sub(s.checked) > checkPause {
		if err := s.check(ctx); err != nil {
			return err
		}
	}
	if s.compared && began.After(s.nextLook) {
		changed, err := s.changedStreams(ctx)
		if err != nil {
			return err
		}
		work.add(copyKey, changed...)
		s.nextLook = time.Now().Add(max(checkPause, 4*time.Since(began)))
	}
	err := s.collect(ctx, work, false)
	if err == nil {
		err = s.round(ctx, work)
	}
	if err == nil {
		s.caughtUp.Store(began.UnixMilli())
	}
	return err
}

// changedNames returns the keys that have changed in the source; see changes.take.
func (s *session) changedNames(ctx context.Context, all bool) (map[string]bool, error) {
	names := map[string]bool{}
	for _, c := range s.theirs {
		some, err := c.take(ctx, all)
		if err != nil {
			return nil, err
		}
		maps.Copy(names, some)
	}
	return names, nil
}

// collect adds the keys that have changed on either side to the work. A key that has changed only
// in the target is compared: that checks the move's own writes, and undoes those of others.
func (s *session) collect(ctx context.Context, work tasks, all bool) error {
	theirs, err := s.changedNames(ctx, all)
	var ours map[string]bool
	if err == nil && s.ours != nil {
		ours, err = s.ours.take(ctx, all)
	}
	if name, found := s.undone.unexplained(theirs); found && err == nil {
		err = s.foundWriter(ctx, name)
	}
	s.failures.takeInto(work)
	if err != nil || len(work)+len(theirs)+len(ours) == 0 {
		return err
	}
	numbers, err := s.usedDatabases(ctx) // after the names, so that it finds the database of each
	for _, db := range numbers {
		for name := range theirs {
			work.add(copyKey, place{db, name})
		}
		for name := range ours {
			work.add(compareKey, place{db, name})
		}
	}
	return err
}

// foundWriter ends the move, unless the user has allowed it to replace the target's data. It
// releases the target, so that the next run deletes nothing unasked either.
func (s *session) foundWriter(ctx context.Context, name string) error {
	found := fmt.Sprintf("somebody writes to the target, for instance the key %.100q", name)
	if s.Replace {
		s.shown.Say("%s; --replace undoes such writes until the cut-over", found)
		return nil
	}
	if err := s.renewMarker(ctx); err != nil { // the writer may be another move
		return err
	}
	ended := fmt.Errorf("%s, and the move has undone the writes of the last seconds; stop that program, and run the command again with --replace", found)
	return fatalError{errors.Join(ended, s.release(ctx))}
}

// usedDatabases returns the databases that have keys on either side now.
func (s *session) usedDatabases(ctx context.Context) (numbers []int, err error) {
	if err := s.readDatabases(ctx); err != nil {
		return nil, err
	}
	all, err := s.targetDatabases(ctx)
	for _, n := range s.source.nodes {
		all = append(all, n.databases...)
	}
	for _, db := range all {
		numbers = append(numbers, db.number)
	}
	slices.Sort(numbers)
	return slices.Compact(numbers), err
}
