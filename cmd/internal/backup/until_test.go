package backup

import (
	"testing"
	"time"
)

func TestUntilTakesTimesAsPeopleWriteThem(t *testing.T) {
	now := time.Date(2026, 12, 26, 15, 30, 0, 0, time.FixedZone("CET", 3600))
	h := &continuous{bases: []base{{index: 5}}}
	for text, want := range map[string]string{
		"1798294189600": "2026-12-26T14:09:49.600Z", "1798294189": "2026-12-26T14:09:49.000Z", "@1798294189.6": "2026-12-26T14:09:49.600Z",
		"1798294189600123": "2026-12-26T14:09:49.600Z", "2026-12-26T14:09:49.6Z": "2026-12-26T14:09:49.600Z",
		"2026-12-26 14:10": "2026-12-26T13:10:00.000Z", "2026-12-26 14:09:49 UTC": "2026-12-26T14:09:49.000Z",
		"2026-12-26 14:09:49 +0200": "2026-12-26T12:09:49.000Z", "2026-12-26 14:09:49+00:00": "2026-12-26T14:09:49.000Z",
		"Sat Dec 26 14:09:49 CET 2026": "2026-12-26T13:09:49.000Z", "26 Dec 2026 14:09:49.123": "2026-12-26T13:09:49.123Z",
		"2026-12-26": "2026-12-25T23:00:00.000Z", "14:10": "2026-12-26T13:10:00.000Z", "16:00": "2026-12-25T15:00:00.000Z",
		"2026/12/26 14:09:49": "2026-12-26T13:09:49.000Z", "Sat, 26 Dec 2026 14:09:49 GMT": "2026-12-26T14:09:49.000Z",
		"2026-12-26 14:09:49.6+00": "2026-12-26T14:09:49.600Z", "2026-12-26 14:09:49 +0100 CET": "2026-12-26T13:09:49.000Z",
		"10m": "2026-12-26T14:20:00.000Z", "-10m": "2026-12-26T14:20:00.000Z", "10 minutes ago": "2026-12-26T14:20:00.000Z",
		"1d 2h ago":               "2026-12-25T12:30:00.000Z",
		"2026-12-26 14:09:49 PST": "", "noon": "", "03/04/2026": "", "": "", "0s": "",
	} {
		until, err := parseTarget(text, now)
		if until = until.within(h); want == "" && err == nil || want != "" && (until.index != latest.index || formatTime(until.millis) != want) {
			t.Errorf("%q is entry %d, time %s, %v; want %q", text, until.index, formatTime(until.millis), err, want)
		}
	}
	restored := &continuous{bases: []base{{index: 1798294189000}}}
	if until, err := parseTarget("1798294189600", now); err != nil || until.within(restored) != (target{index: 1798294189600, millis: latest.millis}) {
		t.Errorf("a revision of a restored cluster is %+v, %v", until.within(restored), err)
	}
}
