package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestLongRunShowsACollapseAndSteadyGrowth(t *testing.T) {
	runs := []soaked{{name: "raftcask"}, {name: "etcd"}}
	for i := range 10 {
		runs[0].windows = append(runs[0].windows, window{sample{opsPerSecond: 1000, p99Ms: 5}, float64(100 + 10*i), 500, time.Minute})
		runs[1].windows = append(runs[1].windows, window{sample{opsPerSecond: 400, p99Ms: 5}, 100, 500, time.Minute})
	}
	runs[0].windows[6].opsPerSecond, runs[0].windows[6].length = 200, 3*time.Minute
	var text strings.Builder
	soakTable(&text, 10*time.Minute, runs)
	for _, want := range []string{
		"| until 2m0s |", "| writes a second | raftcask | 1000 | 1000 | 1000 | 1000 | 1000 | 200 | 1000 |",
		"| memory, MiB | raftcask | 110 | 130 | 150 | 170 | 190 | 100 | 190 |", "800 writes a second, **2.00** times",
	} {
		if !strings.Contains(text.String(), want) {
			t.Errorf("no %q in\n%s", want, &text)
		}
	}
	o := options{out: filepath.Join(t.TempDir(), "soak.md")}
	plots, err := soakPlots(runs)
	if err == nil {
		err = o.save(text.String(), plots)
	}
	if image, _ := os.ReadFile(o.plotFile()); err != nil || !strings.Contains(string(image), "disk space, MiB") {
		t.Errorf("the plots: %v", err)
	}
}
