package server

// "make costs" sends the requests of real programs to three whole nodes, and compares what they
// cost with testdata/costs.txt, which explains the counts and the conditions. No command rewrites
// that file. The nodes run in virtual time, so a busy machine does not change the verdict. A round
// trip and a disk read take the same time, syncs and computing take none, and the disk never reads
// ahead by itself. Processor time, failures and replies of more than 64 MiB are not covered.
//
// On Linux, the allocations and system calls of SET and GET are counted too (costs_linux_test.go).
// Lasting loads run on disks whose syncs take time (costs_loads_test.go). To plant regressions that
// these tests must catch, run "make bugs BUGS=costs-".

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// A count may exceed its expected value by costTolerance, and by its costSlack. Goroutines run in any
// order, entries leave after a gap, and nodes do some work of their own.
const costTolerance = 1.08

var costSlack = costCounts{"trips": 0.15, "entries": 0.2, "logged": 40, "reads": 0.15, "KiB": 1, "evals": 0.3, "set": 0.12, "renewal": 0.12}

// staleShare is the share of an allowed excess below which the file must be corrected.
const staleShare = 0.5

func TestCostsOfRequests(t *testing.T) {
	if testing.Short() {
		t.Skip("make costs runs it")
	}
	expected := readExpectedCosts(t)
	if !slices.EqualFunc(expected, costRows, func(e expectedCosts, row costRow) bool { return e.name == row.name }) {
		t.Fatal("testdata/costs.txt must have the rows of costRows, in their order")
	}
	tables := make([]string, len(costRows))
	t.Cleanup(func() {
		if path := os.Getenv("RAFTCASK_COSTS"); path != "" {
			if err := os.WriteFile(path, []byte(strings.Join(tables, "")), 0o600); err != nil {
				t.Error(err)
			}
		}
	})
	for i, row := range costRows {
		t.Run(row.name, func(t *testing.T) {
			t.Parallel()
			measured := measureCosts(t, row)
			tables[i] = formatCosts(row.name, measured)
			checkLimits(t, &expected[i], measured)
			checkExcessesAreNeeded(t, &expected[i], measured)
		})
	}
}

func checkLimits(t *testing.T, expected *expectedCosts, measured map[costCondition]costCounts) {
	for _, c := range costConditions() {
		for _, column := range costColumns {
			if got, want := measured[c][column], expected.of(column, c); got > want*costTolerance+costSlack[column] {
				t.Errorf("%s: %v: %s is %.2f, expected %.4g", expected.name, c, column, got, want)
			}
		}
	}
}

// checkExcessesAreNeeded makes a gain show in the file too, so that it cannot be lost unnoticed.
func checkExcessesAreNeeded(t *testing.T, expected *expectedCosts, measured map[costCondition]costCounts) {
	for _, rule := range expected.rules {
		column := strings.Replace(rule.column, "waits", "trips", 1)
		needed := slices.ContainsFunc(costConditions(), func(c costCondition) bool {
			applies := rule.holds(c) && (rule.column != "waits" || c.cache == "cold")
			return applies && measured[c][column] >= staleShare*expected.of(column, c)
		})
		if rule.reason != "" && !needed {
			t.Errorf("%s: %s is far below %g %v: lower or remove that line", expected.name, rule.column, rule.value, rule.conditions)
		}
	}
}

func formatCosts(name string, measured map[costCondition]costCounts) string {
	text := fmt.Appendf(nil, "%s\n%23s", name, "")
	for _, column := range costColumns {
		text = fmt.Appendf(text, "%9s", column)
	}
	for _, c := range costConditions() {
		text = fmt.Appendf(text, "\n  %v", c)
		for _, column := range costColumns {
			text = fmt.Appendf(text, "%9.2f", measured[c][column])
		}
	}
	return string(text) + "\n\n"
}

func TestCostsInTheManual(t *testing.T) {
	const path = "../../bench/round-trips.md"
	table := []byte("| request | round trips at the leader | at a follower | disk reads if cold, at the leader | waits for them |\n|---|---:|---:|---:|---:|\n")
	leader, follower, cold := costCondition{"leader", "alone", "warm"}, costCondition{"follower", "alone", "warm"}, costCondition{"leader", "alone", "cold"}
	for _, e := range readExpectedCosts(t) {
		if e.inManual {
			table = fmt.Appendf(table, "| %s | %g | %g | %g | %g |\n", e.name, e.of("trips", leader), e.of("trips", follower), e.of("reads", cold), e.of("waits", cold))
		}
	}
	page, err := os.ReadFile(path)
	at := regexp.MustCompile(`(?s)<!-- costs: .*?-->\n(.*)<!-- end of costs`).FindSubmatchIndex(page)
	if at == nil {
		t.Fatalf("%s has no place for the table: %v", path, err)
	}
	want := slices.Concat(page[:at[2]], table, page[at[3]:])
	if *update {
		err = os.WriteFile(path, want, 0o600)
	} else if !slices.Equal(page, want) {
		err = fmt.Errorf("%s is out of date: run make docs", path)
	}
	if err != nil {
		t.Error(err)
	}
}
