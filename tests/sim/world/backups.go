package world

// The operator takes backups with the product's command line, while faults strike the cluster and
// the operator's own computer. Each backup is restored after a power cut, and compared with the
// history.

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

const backupDir = "/desk/backup"

// backups has the state of the operator's backups.
type backups struct {
	// busy is full while a backup runs on full, and for good once the last phase has begun.
	busy    chan struct{}
	full    *terminal
	whole   uint64   // the entry of the last complete backup on full; 0 if there is none
	earlier []uint64 // the entries of all complete backups on full

	continuous *terminal
	stop       context.CancelFunc // ends the continuous backup
	following  sync.WaitGroup
	spans      []span // that the continuous backup had when it last ended in good order
}

// backup is a moment that can be restored.
type backup struct {
	on      *terminal
	index   uint64
	archive []byte // nil for backupDir
	until   bool   // the restore must name the entry
}

// span is a row of moments in the output of inspect.
type span struct{ First, Last struct{ Revision uint64 } }

func (s span) has(index uint64) bool { return s.First.Revision <= index && index <= s.Last.Revision }

func (s span) any() uint64 {
	return s.First.Revision + rand.Uint64N(s.Last.Revision-s.First.Revision+1)
}

func (w *world) startBackups() {
	b := &w.backups
	b.busy, b.full, b.continuous = make(chan struct{}, 1), newTerminal(w, 2), newTerminal(w, 3)
	ctx, stop := context.WithCancel(context.Background())
	if b.stop = stop; w.plan.care.follow {
		b.following.Go(func() {
			for ctx.Err() == nil {
				time.Sleep(upTo(time.Second << rand.IntN(5))) // the longer pauses leave gaps
				w.follow(ctx)
			}
		})
	}
}

// endBackups waits for the backups that run. The operator begins no others.
func (w *world) endBackups() {
	w.backups.stop()
	w.backups.following.Wait()
	w.backups.busy <- struct{}{}
}

// shuffledAddrs returns a value for --addr.
func (w *world) shuffledAddrs(most int) string {
	addrs := w.addrs(respPort)
	rand.Shuffle(len(addrs), func(i, j int) { addrs[i], addrs[j] = addrs[j], addrs[i] })
	return strings.Join(addrs[:min(most, len(addrs))], ",")
}

// backUp takes a full backup, if possible through a node that lags. The backup is slow, so that the
// node must keep its files meanwhile.
func (w *world) backUp() bool {
	if !try(w.backups.busy) {
		return false
	}
	defer func() { <-w.backups.busy }()
	j := job{pause: time.Second}
	if rand.IntN(4) == 0 {
		j.cutAt = 1 + rand.IntN(30)
	} else if rand.IntN(4) == 0 {
		j.failAt = 1 + rand.IntN(30)
	}
	addrs := w.shuffledAddrs(1 + rand.IntN(4))
	if m := w.awaitLagging(upTo(10 * time.Second)); m != nil {
		addrs = m.at(respPort) + "," + addrs
	}
	_, err := w.takeBackup(j, addrs, rand.IntN(4) == 0)
	return err == nil
}

// awaitLagging returns a running node that lacks some writes, or nil if none does within the limit.
func (w *world) awaitLagging(limit time.Duration) *machine {
	for end := time.Now().Add(limit); time.Now().Before(end); time.Sleep(tickTime) {
		m := w.anyMachine()
		if p := m.process.Load(); p != nil {
			if store := p.store(); store != nil && appliedBy(store)+10 < w.history.seen() {
				return m
			}
		}
	}
	return nil
}

var upToEntry = regexp.MustCompile(`\nup to entry (\d+):`)

// takeBackup makes an archive, or adds to backupDir, and checks the result.
func (w *world) takeBackup(j job, addrs string, archive bool) (backup, error) {
	b, seen := backup{on: w.backups.full}, w.history.seen()
	if j.args = []string{"backup", backupDir, "--addr", addrs}; archive {
		j.args[1] = "-"
	}
	e := b.on.run(context.Background(), j)
	if err := e.err(); err != nil {
		if !archive && w.backups.whole > 0 {
			w.verdict(wholeBackup, "the directory of a backup that has failed", w.checkEarlierBackup())
		}
		return b, err
	}
	said := e.stdout
	if archive {
		said, b.archive = e.stderr, []byte(e.stdout)
	}
	b.index = must(strconv.ParseUint(upToEntry.FindStringSubmatch(said)[1], 10, 64))
	if !archive {
		w.backups.whole, w.backups.earlier = b.index, append(w.backups.earlier, b.index)
	}
	err := b.drill()
	if b.index < seen {
		err = fmt.Errorf("entry %d was applied before it began", seen)
	}
	w.verdict(wholeBackup, fmt.Sprintf("the backup up to entry %d", b.index), err)
	return b, nil
}

// checkEarlierBackup checks that backupDir has all complete backups, and restores one of its
// moments.
func (w *world) checkEarlierBackup() error {
	t := w.backups.full.afterPowerCut()
	spans, err := t.inspect()
	if err != nil {
		return err
	}
	for _, index := range w.backups.earlier {
		if !slices.ContainsFunc(spans, func(s span) bool { return s.has(index) }) {
			return fmt.Errorf("it had entry %d, and now has %v", index, spans)
		}
	}
	return backup{on: t, index: spans[rand.IntN(len(spans))].Last.Revision, until: true}.drill()
}

// inspect verifies backupDir, and returns its moments.
func (t *terminal) inspect() ([]span, error) {
	var found struct{ Spans []span }
	e := t.do("inspect", backupDir, "--output", "json")
	if err := e.err(); err != nil {
		return nil, fmt.Errorf("inspect: %w %s", err, e.stdout)
	}
	err := json.Unmarshal([]byte(e.stdout), &found)
	return found.Spans, err
}

// restore returns the job that makes a data directory of the backup.
func (b backup) restore(dir, id string) job {
	j := job{args: []string{"restore", backupDir, dir, "--id", id, "--output", "json"}, stdin: b.archive}
	if b.archive != nil {
		j.args[1] = "-"
	}
	if b.until {
		j.args = append(j.args, "--until", strconv.FormatUint(b.index, 10))
	}
	return j
}

// drill restores what a power cut would leave of the backup, and compares it with the history.
func (b backup) drill() error {
	const dir = "/desk/drill"
	t := b.on.afterPowerCut()
	if err := t.run(context.Background(), b.restore(dir, "drill")).err(); err != nil {
		return fmt.Errorf("restore: %w", err)
	}
	got, err := contentsIn(t.disks, storeIn(dir))
	if err != nil {
		return fmt.Errorf("the restored store: %w", err)
	}
	return t.w.history.check(b.index, got)
}

// follow runs the continuous backup until a signal, a cut or its disk ends it.
func (w *world) follow(ctx context.Context) {
	j := job{args: []string{"backup", backupDir, "--follow", "--addr", w.shuffledAddrs(len(w.machines))}}
	if rand.IntN(3) == 0 {
		j.cutAt = 1 + rand.IntN(10<<rand.IntN(7))
	} else if rand.IntN(3) == 0 {
		j.failAt = 1 + rand.IntN(10<<rand.IntN(7))
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second+upTo(2*time.Minute))
	defer cancel()
	running, terminate := context.WithCancel(context.Background())
	defer terminate()
	signaled := make(chan uint64, 1)
	stop := context.AfterFunc(ctx, func() {
		signaled <- w.history.seen()
		terminate()
	})
	defer stop()
	e := w.backups.continuous.run(running, j)
	switch {
	case e.cut || !strings.Contains(e.stderr, "following node"): // a backup that reaches no node does not begin
	case e.code != 0 && e.failed:
	case e.code != 0 && len(signaled) > 0 && strings.Contains(e.stderr, "interrupted before the first whole copy"):
	case e.code != 0 && len(signaled) > 0 && strings.Contains(e.stderr, "the last writes may be missing"):
		w.verdict(continuousBackup, "the continuous backup", w.checkContinuous(0))
	case e.code != 0 || len(signaled) == 0:
		w.verdict(continuousBackup, "the continuous backup has ended", fmt.Errorf("exit code %d: %s", e.code, e.stderr))
	default:
		w.verdict(continuousBackup, "the continuous backup", w.checkContinuous(<-signaled))
	}
}

// checkContinuous checks a continuous backup that has ended in good order, and must have an entry.
func (w *world) checkContinuous(seen uint64) error {
	t := w.backups.continuous
	spans, err := t.afterPowerCut().inspect()
	if err != nil || len(spans) == 0 {
		return errors.Join(err, errors.New("it has no moment"))
	}
	for _, old := range w.backups.spans {
		if !slices.ContainsFunc(spans, func(s span) bool { return s.has(old.First.Revision) && s.has(old.Last.Revision) }) {
			return fmt.Errorf("it had the moments %v, and now has %v", old, spans)
		}
	}
	w.backups.spans = spans
	end := spans[len(spans)-1].Last.Revision
	if end < seen {
		return fmt.Errorf("it ends with entry %d, but entry %d was applied before the signal", end, seen)
	}
	if rand.IntN(2) == 0 {
		return backup{on: t, index: end}.drill()
	}
	return w.anyRecoveryPoint().drill()
}

// anyRecoveryPoint returns a moment of the continuous backup.
func (w *world) anyRecoveryPoint() backup {
	b := &w.backups
	return backup{on: b.continuous, index: b.spans[rand.IntN(len(b.spans))].any(), until: true}
}
