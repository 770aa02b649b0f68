package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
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
	parked            int      // The library keeps these jobs for a later recovery.
	lost, wrong, hung []string // each names a job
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
	c.wrong = append(c.wrong, other.wrong...)
	c.hung = append(c.hung, other.hung...)
	c.pauses = append(c.pauses, other.pauses...)
}

func (d *drill) count(ctx context.Context, a *app) (count, error) {
	unacked, err := d.do(ctx, d.dataAddr(d.master), a.db, "HVALS", "unacked").StringSlice()
	if err != nil {
		return count{}, err
	}
	if err := a.checkOutcomes(); err != nil {
		return count{}, err
	}
	return a.count(strings.Join(unacked, "\n"), d.failures)
}

// checkOutcomes lets the library compare what it has stored with the jobs that have run. It adds
// what differs to the file that readWrong reads.
func (a *app) checkOutcomes() error {
	ran := slices.DeleteFunc(slices.Clone(a.enqueued), func(job string) bool { return !a.hasRun(job) })
	cmd := a.command(workerHost, a.producer+" check")
	cmd.Stdin = strings.NewReader(strings.Join(ran, "\n"))
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("check the outcomes of %s: %w", a.name, err)
	}
	return nil
}

// readWrong returns the first reason for each acknowledged job that has a wrong outcome.
func (a *app) readWrong() (wrong []string, err error) {
	text, err := os.ReadFile(filepath.Join(a.dir, "wrong"))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	seen := map[string]bool{}
	for line := range strings.Lines(string(text)) {
		job, _, _ := strings.Cut(line, " ")
		if !seen[job] && slices.Contains(a.enqueued, job) {
			wrong = append(wrong, strings.TrimSpace(line))
		}
		seen[job] = true
	}
	return wrong, err
}

// beatsAfter reports whether the periodic job has run after a time, if the library has one.
func (a *app) beatsAfter(t time.Time) bool {
	beats, _ := readRuns(filepath.Join(a.dir, beatJob)) // after an error, none counts
	return a.beat == "" || slices.ContainsFunc(beats, t.Before)
}

// count reads the files of the jobs. unacked has the messages that Celery delivers again after its
// visibility timeout, long after the drill has ended.
func (a *app) count(unacked string, failures []span) (count, error) {
	wrong, err := a.readWrong()
	if err != nil {
		return count{}, err
	}
	c := count{jobs: len(a.enqueued), wrong: wrong, hung: a.hung, refused: a.refused, restarts: int(a.restarts.Load())}
	if !a.beatsAfter(failures[len(failures)-1].to) {
		c.hung = append(c.hung, "beat has stopped")
	}
	parked := regexp.MustCompile(`"id": "([a-z-]+\d+)`).FindAllStringSubmatch(unacked, -1)
	var all []time.Time
	overtaken := time.Now() // the first run of any younger job
	for _, name := range slices.Backward(a.enqueued) {
		runs, err := readRuns(filepath.Join(a.dir, name))
		switch {
		case err != nil:
			return count{}, err
		case len(runs) == 0 && !slices.ContainsFunc(parked, func(match []string) bool { return match[1] == name }):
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
