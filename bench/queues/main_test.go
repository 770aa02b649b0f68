package main

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"
)

func TestJobsAreCountedAsLostLateOrRepeated(t *testing.T) {
	start := time.Unix(100, 0)
	a := &app{dir: t.TempDir(), enqueued: []string{"busy1", "busy12", "late", "once", "twice", "paused"}}
	for name, runs := range map[string]string{"once": "101.0\n", "twice": "102.0\n107.5\n", "late": "140.0\n", "paused": "150.0\n"} {
		if err := os.WriteFile(filepath.Join(a.dir, name), []byte(runs), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	got, err := a.count(`"argsrepr": "['busy12']"`, []span{{start, start.Add(10 * time.Second)}})
	want := count{jobs: 6, lost: []string{"busy1"}, late: 1, parked: 1, twice: 1, pauses: []time.Duration{5500 * time.Millisecond}}
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v: %v", got, want, err)
	}
}

func TestBrokenPartLeavesTheOtherResults(t *testing.T) {
	o, err := parse([]string{"-dir", t.TempDir(), "-only", "kill/0ms"}, io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	r := &report{options: o, cells: o.cells()}
	r.cells[0].counts[0] = count{twice: 600, pauses: make([]time.Duration, 50)}
	r.runPart(t.Context(), r.cells[1].name(), io.Discard, func(string) error { return errors.New("no master") })
	r.cells[2].counts[0] = count{twice: 1, pauses: make([]time.Duration, 2)}
	for _, want := range []string{
		"**Failed:** plain/kill/0ms: no master",
		"| **0** in 50 failures | 0 in 50: met |",
		"| **1.20** | 1: missed |",
		"| Sidekiq | kill -9 | ran twice | 0.50 | 12.00 |",
	} {
		if text := r.markdown(); !strings.Contains(text, want) {
			t.Errorf("%q is not in\n%s", want, text)
		}
	}
}

func TestManualNamesTheServersOfTheNetwork(t *testing.T) {
	t.Chdir("..")
	for _, l := range libraries {
		code, err := l.settings()
		for _, want := range []string{host(0).ip(), sentinelPort, "mymaster", "secure = {}\nnodes = "} {
			if !strings.Contains(string(code), want) {
				t.Errorf("the settings for %s lack %s: %v", l.name, want, err)
			}
		}
	}
}
