package top

import (
	"maps"
	"testing"
	"time"
)

func TestCountersThatFallGiveNoAbsurdRate(t *testing.T) {
	sampleAt := func(second, started int64, info string) *sample {
		s := &sample{at: time.Unix(second, 0), Started: started}
		s.readInfo(info)
		return s
	}
	before := sampleAt(10, 1, "cmdstat_get:calls=100,usec=1000\r\ncmdstat_set:calls=4,usec=40\r\ncmdstat_info:calls=1,usec=10\r\n")
	for name, tc := range map[string]struct {
		last *sample
		want map[string]load
	}{
		"growth, without top's own call": {
			sampleAt(12, 1, "cmdstat_get:calls=300,usec=2000\r\ncmdstat_set:calls=4,usec=40\r\ncmdstat_info:calls=4,usec=40\r\n"),
			map[string]load{"get": {100, 500}, "info": {1, 10}},
		},
		"CONFIG RESETSTAT": {sampleAt(12, 1, "cmdstat_set:calls=10,usec=100\r\n"), map[string]load{"set": {5, 50}}},
		"restart":          {sampleAt(12, 2, "cmdstat_get:calls=500,usec=5000\r\n"), nil},
	} {
		l := link{before: before, last: tc.last}
		if got := l.commandLoads(); !maps.Equal(got, tc.want) {
			t.Errorf("%s: got %v, want %v", name, got, tc.want)
		}
	}
}
