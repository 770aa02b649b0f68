package main

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// An application prints each event as a line: the Unix time in nanoseconds, the lock, and one of
// these words. Other lines are only for people.
const (
	began    = "began"
	got      = "got"
	finished = "finished"
	lost     = "lost"
)

type event struct {
	at   time.Time
	what string
}

// parseEvents returns the events of each lock, in the order of their times.
func parseEvents(output string) map[string][]event {
	events := map[string][]event{}
	for line := range strings.Lines(output) {
		var nanos int64
		var name, what string
		_, err := fmt.Sscan(line, &nanos, &name, &what)
		if err == nil && slices.Contains([]string{began, got, finished, lost}, what) {
			events[name] = append(events[name], event{time.Unix(0, nanos), what})
		}
	}
	for _, list := range events {
		slices.SortStableFunc(list, func(a, b event) int { return a.at.Compare(b.at) })
	}
	return events
}

// count is what has happened to one lock in one drill.
type count struct {
	// twoHolders is the total time in which two applications were at work.
	twoHolders time.Duration
	// gap is the longest time in which none was.
	gap  time.Duration
	lost bool
}

func countBetween(events []event, from, to time.Time) (c count) {
	holders := 0
	last := from
	advance := func(now time.Time) {
		if now.Before(last) {
			return
		}
		if holders == 0 {
			c.gap = max(c.gap, now.Sub(last))
		} else if holders > 1 {
			c.twoHolders += now.Sub(last)
		}
		last = now
	}
	for _, e := range events {
		if e.at.After(to) {
			break
		}
		advance(e.at)
		switch e.what {
		case got:
			holders++
		case finished:
			holders--
		case lost:
			holders--
			c.lost = c.lost || e.at.After(from)
		}
	}
	advance(to)
	return c
}
