package main

import (
	"testing"
	"time"

	"github.com/raftcask/raftcask/tests/sim/report"
)

func TestSearchFailsIfACheckerHasHardlyChecked(t *testing.T) {
	for name, c := range map[string]struct {
		length           time.Duration
		checked, excused int
		fails            bool
	}{
		"never asked in a short search": {time.Hour, 0, 0, false},
		"hardly asked in a long search": {checkersTime, leastChecked - 1, 0, true},
		"asked in a long search":        {checkersTime, leastChecked, leastChecked, false},
		"excuses most cases":            {time.Minute, manyExcused - 1, manyExcused, true},
		"excuses many cases":            {time.Minute, 2 * manyExcused, manyExcused, false},
	} {
		all := newTotals()
		all.add(outcome{Run: report.Run{Time: c.length, Checked: map[string]int{"j": c.checked}, Excused: map[string]int{"j": c.excused}}})
		if err := all.verdict(); (err != nil) != c.fails {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestSearchDoesNotFailByTheLuckOfASeldomChecker(t *testing.T) {
	for length, demanded := range map[time.Duration]int{checkersTime: 0, seldomTime: 1, 5 * seldomTime: 5} {
		for checked := range demanded + 1 {
			all := newTotals()
			all.add(outcome{Run: report.Run{Time: length, Checked: map[string]int{"slow leader hands over": checked}}})
			if err := all.verdict(); (err != nil) != (checked < demanded) {
				t.Errorf("%d cases in %v: %v", checked, length, err)
			}
		}
	}
}
