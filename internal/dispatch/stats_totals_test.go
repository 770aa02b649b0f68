package dispatch

import (
	"testing"
	"time"
)

func TestWriteTimeCoversOnlyWhatHappenedSince(t *testing.T) {
	d := &Dispatcher{stats: newStatistics()}
	d.stats.writes.add(900_000)
	earlier := d.Totals()
	if got := earlier.WriteTime(&earlier, 0.99); got != 0 {
		t.Errorf("without writes: %v", got)
	}
	for i := range uint64(1000) {
		d.stats.writes.add(10 * i)
	}
	now := d.Totals()
	if got := now.WriteTime(&earlier, 0.5); got < 4900*time.Microsecond || got > 5100*time.Microsecond {
		t.Errorf("the median of 0 to 10 ms is %v", got)
	}
	if got := now.WriteTime(&earlier, 1); got < 10*time.Millisecond || got > 13*time.Millisecond {
		t.Errorf("the longest of 0 to 10 ms is %v", got)
	}
}
