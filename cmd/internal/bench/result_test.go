package bench

import (
	"encoding/json"
	"strings"
	"testing"
)

func TestTableFits80Columns(t *testing.T) {
	var r result
	const slow = `{"requests": [{"succeeded": 99999999, "per_second": 999999, "errors": 999999,
		"latency_ms": {"p50": 99.999, "p90": 99.99, "p99": 1234.56, "max": 10000.5}}]}`
	if err := json.Unmarshal([]byte(slow), &r); err != nil {
		t.Fatal(err)
	}
	r.NotSent, r.Requests[0].Latency.P999 = 99999999, 9999.99
	var text strings.Builder
	if err := r.WriteText(&text); err != nil || !strings.Contains(text.String(), " 1235 ") {
		t.Fatalf("%s, %v", text.String(), err)
	}
	for line := range strings.SplitSeq(text.String(), "\n") {
		if len(line) > 80 {
			t.Errorf("%d columns: %s", len(line), line)
		}
	}
}
