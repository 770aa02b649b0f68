package main

import (
	"io"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/bench/internal/machine"
)

func TestReportHasAColumnForEachSize(t *testing.T) {
	w := writes{perSecond: 3, took: []time.Duration{time.Millisecond, 2 * time.Millisecond, time.Second}}
	text := report(options{}, machine.Machine{}, []result{
		{keys: 1 << 20, memoryBytes: 80 << 20, replacing: w, creating: w},
		{keys: 4 << 20, memoryBytes: 240 << 20, replacing: w, creating: w, killed: restart{untilGet: time.Second, untilRange: time.Minute}},
	})
	for _, want := range []string{"| 80 (80) | 240 (60) |", "| 2.0 / 2.0 / 1000 |", "| 0.0 / 0.0 | 1.0 / 60.0 |"} {
		if !strings.Contains(text, want) {
			t.Errorf("%q is not in\n%s", want, text)
		}
	}
}

func TestSizesMustAscend(t *testing.T) {
	for sizes, valid := range map[string]bool{"5,70": true, "70,5": false, "0": false, "1e6": false} {
		if _, err := parse([]string{"-keys", sizes}, io.Discard); (err == nil) != valid {
			t.Errorf("-keys %s: %v", sizes, err)
		}
	}
}
