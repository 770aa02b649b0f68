package watermark

import "testing"

func TestOnlyAnEntryOfAnotherHistoryIsAbandoned(t *testing.T) {
	own := Entry{Term: 3, Index: 50, Time: 1000}
	for other, want := range map[Entry]bool{
		{3, 51, 999}:  true,
		{4, 10, 999}:  true,
		{3, 51, 1000}: false, // the node was set back, or lags
		{4, 60, 1001}: false,
		{3, 49, 999}:  false,
		{4, 60, 0}:    false, // from an earlier release
	} {
		if got := own.Abandons(other); got != want {
			t.Errorf("%+v abandons %+v: %t", own, other, got)
		}
	}
}
