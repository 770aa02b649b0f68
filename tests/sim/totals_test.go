package main

import (
	"testing"
	"time"

	"github.com/raftcask/raftcask/tests/sim/report"
)

func TestSearchFailsIfAJudgeHasHardlyJudged(t *testing.T) {
	for name, c := range map[string]struct {
		length          time.Duration
		judged, excused int
		fails           bool
	}{
		"never asked in a short search": {time.Hour, 0, 0, false},
		"hardly asked in a long search": {judgesTime, leastJudged - 1, 0, true},
		"asked in a long search":        {judgesTime, leastJudged, leastJudged, false},
		"excuses most cases":            {time.Minute, manyExcused - 1, manyExcused, true},
		"excuses many cases":            {time.Minute, 2 * manyExcused, manyExcused, false},
	} {
		all := newTotals()
		all.add(outcome{Run: report.Run{Time: c.length, Judged: map[string]int{"j": c.judged}, Excused: map[string]int{"j": c.excused}}})
		if err := all.verdict(); (err != nil) != c.fails {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestSearchDoesNotFailByTheLuckOfASeldomJudge(t *testing.T) {
	for length, demanded := range map[time.Duration]int{judgesTime: 0, seldomTime: 1, 5 * seldomTime: 5} {
		for judged := range demanded + 1 {
			all := newTotals()
			all.add(outcome{Run: report.Run{Time: length, Judged: map[string]int{"slow leader hands over": judged}}})
			if err := all.verdict(); (err != nil) != (judged < demanded) {
				t.Errorf("%d cases in %v: %v", judged, length, err)
			}
		}
	}
}
