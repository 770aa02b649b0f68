package workload

import (
	"fmt"
	"slices"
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
		"taken back, and applied": watch("a", "N 1 W a"),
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

func TestTransferThatIsNotAppliedWholeAndOnceIsSeen(t *testing.T) {
	done, failed, lost := answer{harness.Acknowledged, []any{}}, answer{harness.Acknowledged, failingError}, answer{outcome: harness.Unknown}
	everywhere := func(names ...string) [][]string { return slices.Repeat([][]string{names}, len(journals)) }
	once, never := books{[bankAccounts]int{-5, 5}, everywhere("a")}, books{entries: everywhere()}
	for _, test := range []struct {
		name, multi string
		failsAt     int
		got         answer
		found       books
		want        string
	}{
		{"a commit", atomicMulti, -1, done, once, ""},
		{"a lost answer to a commit", atomicMulti, -1, lost, once, ""},
		{"a lost request", atomicMulti, -1, lost, never, ""},
		{"a rollback", atomicMulti, 2, failed, never, ""},
		{"a preview", previewMulti, -1, done, never, ""},
		{"a lost commit", atomicMulti, -1, done, never, "applied 0 times"},
		{"a repeated commit", atomicMulti, -1, lost, books{[bankAccounts]int{-10, 10}, everywhere("a", "a")}, "applied 2 times"},
		{"a rollback that stays", atomicMulti, 2, lost, once, "applied 1 times"},
		{"a preview that stays", previewMulti, -1, done, once, "applied 1 times"},
		{"an error that is not reported", atomicMulti, 2, done, never, "MULTI ATOMIC of transfer"},
		{"an error without a cause", atomicMulti, -1, answer{harness.Acknowledged, harness.RedisError("ERR no")}, once, "ERR no"},
		{"only the payer", atomicMulti, 0, failed, books{[bankAccounts]int{-5}, everywhere()}, "the accounts have [-5 0"},
		{"only one collection", atomicMulti, 2, failed, books{entries: [][]string{nil, {"a"}}}, "the hash has other transfers"},
	} {
		s := &transfers{sent: map[string]*transfer{}}
		s.note(&transfer{name: "a", to: 1, amount: 5, failsAt: test.failsAt}, test.multi, test.got)
		s.balance(test.found)
		violations, _ := s.verdict()
		if (len(violations) == 0) != (test.want == "") || !strings.Contains(fmt.Sprint(violations), test.want) {
			t.Errorf("%s: found %v, want %q", test.name, violations, test.want)
		}
	}
}
