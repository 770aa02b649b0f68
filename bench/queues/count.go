package main

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

// lateAfter is how far a job may fall behind a younger one. A pause of all jobs makes none late.
const lateAfter = 3 * time.Second

// count is what has become of the acknowledged jobs of one library.
type count struct {
	jobs, late, twice int
	parked            int // The library keeps these jobs for a later recovery.
	lost              []string
	refused, restarts int
	pauses            []time.Duration // one for each failure
}

func (c *count) add(other count) {
	c.jobs += other.jobs
	c.late += other.late
	c.parked += other.parked
	c.twice += other.twice
	c.refused += other.refused
	c.restarts += other.restarts
	c.lost = append(c.lost, other.lost...)
	c.pauses = append(c.pauses, other.pauses...)
}

func (d *drill) count(ctx context.Context, a *app) (count, error) {
	unacked, err := d.do(ctx, d.dataAddr(d.master), a.db, "HVALS", "unacked").StringSlice()
	if err != nil {
		return count{}, err
	}
	started, err := d.do(ctx, d.dataAddr(d.master), a.db, "ZRANGE", "rq:wip:default", 0, -1).StringSlice()
	if err != nil {
		return count{}, err
	}
	return a.count(parkedJobs{strings.Join(unacked, "\n"), started, d.route == viaHAProxy}, d.failures)
}

// parkedJobs are in the store, and a library runs them long after the drill has ended.
type parkedJobs struct {
	unacked  string   // Celery delivers these messages again after its visibility timeout.
	started  []string // RQ's next cleanup enqueues those of these jobs that may be retried.
	allRetry bool     // Every job of RQ may be retried, not only those that are meant to fail.
}

func (p parkedJobs) has(job string) bool {
	if slices.Contains(p.started, job) {
		return p.allRetry || kindOf(job) == retriedKind
	}
	return strings.Contains(p.unacked, "'"+job+"'")
}

// count reads the files of the jobs.
func (a *app) count(parked parkedJobs, failures []span) (count, error) {
	c := count{jobs: len(a.enqueued), refused: a.refused, restarts: int(a.restarts.Load())}
	var all []time.Time
	overtaken := time.Now() // the first run of any younger job
	for _, name := range slices.Backward(a.enqueued) {
		runs, err := readRuns(filepath.Join(a.dir, name))
		switch {
		case err != nil:
			return count{}, err
		case len(runs) == 0 && !parked.has(name):
			c.lost = append(c.lost, name)
		case len(runs) == 0:
			c.parked++
		case kindOf(name) != plainKind: // it is meant to run later
		case runs[0].Sub(overtaken) > lateAfter:
			c.late++
		case runs[0].Before(overtaken):
			overtaken = runs[0]
		}
		c.twice += max(len(runs)-1, 0)
		all = append(all, runs...)
	}
	slices.SortFunc(all, time.Time.Compare)
	for _, failure := range failures {
		c.pauses = append(c.pauses, failure.longestPause(all))
	}
	return c, nil
}

func readRuns(path string) (runs []time.Time, err error) {
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for line := range strings.FieldsSeq(string(text)) {
		seconds, err := strconv.ParseFloat(line, 64)
		if err != nil {
			return nil, err
		}
		runs = append(runs, time.UnixMilli(int64(seconds*1000)))
	}
	return runs, err
}

// longestPause returns the longest wait for one of the sorted runs.
func (s span) longestPause(runs []time.Time) (longest time.Duration) {
	last := s.from
	for _, run := range runs {
		if run.After(s.from) && run.Before(s.to) {
			longest, last = max(longest, run.Sub(last)), run
		}
	}
	return longest
}
