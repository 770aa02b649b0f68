package workload

import (
	"strings"
	"sync/atomic"
	"testing"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

func TestStoriesNoticeWhatTheyLookFor(t *testing.T) {
	watch := func(refused string, batches ...string) story {
		e, last := newEvents(), new(atomic.Int64)
		e.refused = []string{refused}
		for _, batch := range batches {
			e.hearBatch("a watcher", last, strings.Fields(strings.NewReplacer("N", "event/number", "W", "event/writer").Replace(batch)))
		}
		return e
	}
	balance := func(l ledger) story {
		j := &jobs{}
		j.balanceLocked("jobs", &l)
		return j
	}
	acknowledged := map[string]harness.Outcome{"a": harness.Acknowledged}
	for want, s := range map[string]story{
		"":                        watch("x", "N 1 W a N 2 W b", "N 3 W c"),
		`"3" after write 1`:       watch("x", "N 1 W a", "N 3 W c"),
		`"1" after write 1`:       watch("x", "N 1 W a", "N 1 W a"),
		"part of a transaction":   watch("x", "N 1"),
		"applied twice":           watch("x", "N 1 W a", "N 2 W a"),
		"refused, and applied":    watch("a", "N 1 W a"),
		"two holders":             &leases{holdings: []holding{{"b", 19, 30}, {"a", 10, 20}}},
		"jobs are gone":           balance(ledger{pushed: acknowledged}),
		"job a was taken 2 times": balance(ledger{pushed: acknowledged, taken: map[string]int{"a": 2}}),
		"job b was taken 1 times": balance(ledger{pushed: map[string]harness.Outcome{"b": harness.NotApplied}, taken: map[string]int{"b": 1}}),
	} {
		violations, _ := s.verdict()
		if want == "" && len(violations) > 0 || want != "" && (len(violations) != 1 || !strings.Contains(violations[0].Error(), want)) {
			t.Errorf("found %v, want %q", violations, want)
		}
	}
}
