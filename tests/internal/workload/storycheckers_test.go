package workload

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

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
	during := func(from, to int64) span { return span{time.Unix(from, 0), time.Unix(to, 0)} }
	withNils := func(nils ...span) story {
		return balance(ledger{pushed: acknowledged, taken: map[string]int{"a": 1}, stocked: map[string]span{"a": during(10, 20)}, nils: nils})
	}
	if violations, _ := withNils(during(9, 12), during(18, 21)).verdict(); len(violations) > 0 {
		t.Errorf("pops that overlap the push or the job's pop: %v", violations)
	}
	for want, s := range map[string]story{
		"":                        watch("x", "N 1 W a N 2 W b", "N 3 W c"),
		`"3" after write 1`:       watch("x", "N 1 W a", "N 3 W c"),
		`"1" after write 1`:       watch("x", "N 1 W a", "N 1 W a"),
		"part of a transaction":   watch("x", "N 1"),
		"applied twice":           watch("x", "N 1 W a", "N 2 W a"),
		"refused, and applied":    watch("a", "N 1 W a"),
		"two holders":             &leases{holdings: []holding{{"b", 19, 30}, {"a", 10, 20}}},
		"job a was there":         withNils(during(11, 30), during(12, 13)),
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
