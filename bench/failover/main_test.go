package main

import (
	"errors"
	"io"
	"strings"
	"testing"
	"time"
)

func TestGapIsTheLongestTimeBetweenTwoSuccesses(t *testing.T) {
	l := &load{last: time.Now().Add(-time.Hour)}
	l.note(errors.New("refused"))
	if g := l.sinceMark(); g.longest < time.Hour || g.errors != 1 {
		t.Errorf("nobody has written for an hour: %+v", g)
	}
	l.note(nil)
	if g := l.sinceMark(); g.longest < time.Hour {
		t.Errorf("a write has ended the gap: %+v", g)
	}
	l.mark()
	if g := l.sinceMark(); g.longest >= time.Hour || g.errors != 0 {
		t.Errorf("a new measurement: %+v", g)
	}
}

func TestReportTellsWhetherTheTargetsAreMet(t *testing.T) {
	gaps := func(step time.Duration) (all []gap) {
		for i := range 20 {
			all = append(all, gap{longest: time.Duration(20-i) * step, errors: i % 2})
		}
		return all
	}
	r := &report{
		rows: []row{
			{parts[0], gaps(2 * time.Millisecond)}, {parts[1], gaps(time.Second)}, {parts[2], gaps(50 * time.Millisecond)},
			{part{system: sdk, fault: freeze}, []gap{{longest: 1050 * time.Millisecond, lost: 1}}},
		},
	}
	text := r.markdown()
	for _, want := range []string{
		"| kill -9 | raftcask | 20 | **21 ms** | 2 ms | 38 ms | 40 ms | 10 | 60 ms / 200 ms: met |",
		"| kill -9 | etcd | 20 | **10500 ms** | 1000 ms | 19000 ms | 20000 ms | 10 |  |",
		"| frozen | raftcask | 20 | **525 ms** | 50 ms | 950 ms | 1000 ms | 10 | 700 ms / 900 ms: missed |",
		"| 1 of 8 locks lost: missed; 2.00 × plain, at most 1.2: missed |",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("%q is not in\n%s", want, text)
		}
	}
}

func TestPartsAreChosenByName(t *testing.T) {
	o, err := parse([]string{"-parts", "raftcask,etcd/kill"}, io.Discard)
	if err != nil || len(o.parts) != 5 {
		t.Errorf("%v: %v", o.parts, err)
	}
	if _, err := parse([]string{"-parts", "redis/cut"}, io.Discard); err == nil {
		t.Error("a part that does not exist is accepted")
	}
}
