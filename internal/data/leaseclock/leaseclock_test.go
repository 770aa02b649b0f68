package leaseclock

import "testing"

// Each record has ticked at 1000, when it was 100 behind. The slow ones have commits of 300 ms.
func TestRecordsOfAllReleasesAreRead(t *testing.T) {
	const ticked = "\xd0\x0f\xc8\x01\x00"
	for release, test := range map[string]struct {
		record string
		want   int64 // one second after the tick
	}{
		"0.4":            {ticked, 1300},
		"0.6, slow":      {ticked + "\xd8\x04", 1400},
		"0.7, slow":      {ticked + "\xd8\x04\x00", 1900},
		"0.8, in a rest": {ticked + "\x00\xa0\x1f", 1900},
	} {
		c, err := Parse([]byte(test.record))
		if got := c.At(2000); err != nil || got != test.want {
			t.Errorf("%s: the clock shows %d (%v), want %d", release, got, err, test.want)
		}
		next, err := Parse(c.Next(Tick{Now: 2000, Commit: 300}))
		if got := next.At(2000); err != nil || got != test.want || next.Halved {
			t.Errorf("%s: after a tick, the clock shows %d: %+v (%v)", release, got, next, err)
		}
	}
}
