package main

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestParseSampleReadsRedisBenchmarkTable(t *testing.T) {
	const out = `WARNING: Could not fetch server CONFIG
"test","rps","avg_latency_ms","min_latency_ms","p50_latency_ms","p95_latency_ms","p99_latency_ms","max_latency_ms"
"SET","1309.52","0.751","0.512","0.743","0.911","1.207","3.111"
`
	got, err := parseSample([]byte(out))
	if err != nil {
		t.Fatal(err)
	}
	if want := (sample{1309.52, 0.743, 1.207}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestParseSampleRefusesWhatIsNotATable(t *testing.T) {
	for _, out := range []string{
		"",
		"Error from server: CLUSTERDOWN\n",
		`"test","rps"` + "\n",
		`"test","rps","p50_latency_ms"` + "\n" + `"SET","1","2"` + "\n",
		`"test","rps","p50_latency_ms","p99_latency_ms"` + "\n" + `"SET","fast","2","3"` + "\n",
	} {
		if s, err := parseSample([]byte(out)); err == nil {
			t.Errorf("%q was read as %+v", out, s)
		}
	}
}

func TestMedianKeepsTheLatenciesOfItsRound(t *testing.T) {
	got := median([]sample{{300, 3, 30}, {100, 1, 10}, {200, 2, 20}})
	if want := (sample{200, 2, 20}); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestReportHasTheRatiosOfTheMedians(t *testing.T) {
	once := func(rate float64) []sample { return []sample{{rate, 1, 2}} }
	r := report{
		options: options{rounds: 3, round: time.Second, out: filepath.Join(t.TempDir(), "x.md")},
		systems: []system{{name: "raftcask"}, {name: "etcd"}, {name: "Redis"}},
		parts: []measured{
			{results: []result{
				{workload{"set", 1, 1}, [][]sample{{{300, 3, 4}, {500, 1, 1}, {400, 1, 2}}, once(200), once(1000)}},
				{workload{"set", 64, 16}, [][]sample{once(400), nil, once(1000)}},
			}},
			{part: part{note: "slow"}, results: []result{
				{workload{"get", 16, 1}, [][]sample{once(400), once(100), once(400)}},
				{workload{"get", 64, 1}, [][]sample{once(800), once(100), once(400)}},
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
		"| SET, 1 client | 400 | 200 | 1000 | **2.00** | **0.40** |",
		"| SET, 1 client | 1.00 / 2.00 | 1.00 / 2.00 | 1.00 / 2.00 |",
		"| SET, 1 client | 300 500 400 | 200 | 1000 |",
		"| SET, 64 clients × pipeline 16 | 400 | – | 1000 | – | **0.40** |",
		"| GET, 16 clients, slow | 400 | 100 | 400 | **4.00** | **1.00** |",
	} {
		if !strings.Contains(string(text), want) {
			t.Errorf("no line %q in\n%s", want, text)
		}
	}
	if plot, err := os.ReadFile(r.plotFile()); err != nil || !strings.Contains(string(plot), "GET, slow") {
		t.Errorf("the plot: %v\n%s", err, plot)
	}
}

func TestKeysAreThoseOfRedisBenchmark(t *testing.T) {
	if got := key(42); got != "key:000000000042" || len(got) != 16 {
		t.Errorf("key(42) = %q", got)
	}
}

func TestMistakesOnTheCommandLineExitWith2(t *testing.T) {
	for _, args := range [][]string{{"-rounds", "0"}, {"-seconds", "-1"}, {"more"}, {"-no-such-flag"}} {
		if code := run(args, io.Discard, io.Discard); code != 2 {
			t.Errorf("run(%q) = %d, want 2", args, code)
		}
	}
}
