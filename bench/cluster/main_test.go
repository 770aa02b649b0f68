package main

import (
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestMedianKeepsTheLatenciesOfItsRound(t *testing.T) {
	got := median([]sample{{300, 3, 30, 0}, {100, 1, 10, 0}, {200, 2, 20, 0}})
	if want := (sample{200, 2, 20, 0}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestReportHasTheRatiosOfTheRounds(t *testing.T) {
	once := func(rate float64) []sample { return []sample{{rate, 1, 2, 0}} }
	thrice := func(rate float64) []sample { return slices.Repeat(once(rate), 3) }
	r := report{
		options: options{rounds: 3, round: time.Second, out: filepath.Join(t.TempDir(), "x.md")},
		systems: []system{{name: "raftcask"}, {name: "etcd"}, {name: "Redis"}},
		parts: []measured{
			{results: []result{
				{workload{command: "set", clients: 1, pipeline: 1}, [][]sample{{{300, 3, 4, 0}, {500, 1, 1, 0}, {400, 1, 2, 0}}, thrice(200), thrice(1000)}},
				{workload{command: "set", clients: 64, pipeline: 16}, [][]sample{once(400), nil, once(1000)}},
			}},
			{part: part{note: "slow"}, results: []result{
				{workload{command: "get", clients: 16, pipeline: 1}, [][]sample{once(400), once(100), once(400)}},
				{workload{command: "get", clients: 64, pipeline: 1}, [][]sample{once(800), once(100), once(400)}},
			}},
		},
	}
	if err := r.write(io.Discard); err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(r.options.out)
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		"| SET, 1 client | 400 | 200 | 1000 | **2.00** (1.50–2.50) | **0.40** (0.30–0.50) |",
		"| SET, 1 client | 1.00 / 2.00 | 1.00 / 2.00 | 1.00 / 2.00 |",
		"| SET, 1 client | 300 500 400 | 200 200 200 | 1000 1000 1000 |",
		"| SET, 64 clients × pipeline 16 | 400 | – | 1000 | – | **0.40** |",
		"| GET, 16 clients, slow | 400 | 100 | 400 | **4.00** | **1.00** |",
	} {
		if !strings.Contains(string(text), want) {
			t.Errorf("no line %q in\n%s", want, text)
		}
	}
	if plot, err := os.ReadFile(r.options.plotFile()); err != nil || !strings.Contains(string(plot), "GET, slow") {
		t.Errorf("the plot: %v\n%s", err, plot)
	}
}

func TestEarlierBuildIsComparedWithTheSameSetup(t *testing.T) {
	list, err := systems(t.Context(), options{raftcask: "true", before: "false"}, t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	var rounds [][]sample
	for _, s := range list {
		rates := map[string]float64{"true": 1000, "false": 800}
		if s.setup.Secured {
			rates = map[string]float64{"true": 900, "false": 100}
		}
		rounds = append(rounds, []sample{{opsPerSecond: rates[s.setup.Bin]}})
	}
	r := report{systems: list, parts: []measured{{results: []result{{rounds: rounds}}}}}
	for _, want := range []string{"| × before | × bare raftcask | bare × bare before |", "| **9.00** | **0.90** | **1.25** |"} {
		if text := r.markdown(); !strings.Contains(text, want) {
			t.Errorf("no %q in\n%s", want, text)
		}
	}
}

func TestKeysHave16Bytes(t *testing.T) {
	if got := key(42); got != "key:000000000042" || len(got) != 16 {
		t.Errorf("key(42) = %q", got)
	}
}

func TestMistakesOnTheCommandLineExitWith2(t *testing.T) {
	for _, args := range [][]string{{"-rounds", "0"}, {"-seconds", "-1"}, {"more"}, {"-only", "no such row"}, {"-no-such-flag"}} {
		if code := run(args, io.Discard, io.Discard); code != 2 {
			t.Errorf("run(%q) = %d, want 2", args, code)
		}
	}
}

func TestRowsOfTheREADMEGetFiveRoundsOfFiveSeconds(t *testing.T) {
	o, err := parse(nil, io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	long := 0
	for _, p := range parts(o) {
		for _, w := range p.workloads {
			if plan := o.plan(p.inREADME(w)); plan.Rounds >= 5 && plan.Length >= 5*time.Second && plan.WarmUp > 0 {
				long++
			}
		}
	}
	if long != 10 {
		t.Errorf("%d rows are measured at length, want SET and GET in five columns", long)
	}
	if o, err := parse([]string{"-quick"}, io.Discard); err != nil || o.out != "" || o.plan(true) != o.plan(false) {
		t.Errorf("-quick writes %q, with %v: %v", o.out, o.plan(true), err)
	}
}
