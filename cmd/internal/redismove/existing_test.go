package redismove

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/cmd/internal/cli"
)

// oneBatch is a source with the key "k".
type oneBatch struct {
	reader // nil: the tests need only eachBatch
	t      *testing.T
	*pair
}

func (b oneBatch) eachBatch(work batchWork) error {
	keys, err := b.describe(b.t.Context(), []string{"k"})
	if err != nil {
		return err
	}
	return work(b.t.Context(), b.pair, keys)
}

// importChecked imports the key "k" as Import does without replace.
func importChecked(t *testing.T, from, to *side) (said string, j *job) {
	var stderr strings.Builder
	j = &job{target: Target{Keep: true}, shown: cli.ShowProgress(&stderr, func() string { return "" })}
	j.reader = oneBatch{t: t, pair: &pair{job: j, from: from.serve, to: to.serve}}
	err := j.reader.eachBatch(importBatch)
	if err == nil {
		err = j.checkCopy()
	}
	if j.shown.Stop(); err != nil {
		t.Fatal(err)
	}
	return stderr.String(), j
}

func TestImportFailsIfAWorkerPopsBetweenTwoPages(t *testing.T) {
	from, to := newSide(), newSide()
	for i := range 3 * firstPageMembers {
		from.do("RPUSH", "k", i)
	}
	popped := false
	from.play = func(line string) (client.Result, bool) {
		if !popped && strings.HasPrefix(line, fmt.Sprint("LRANGE k ", firstPageMembers)) {
			popped = true
			from.do("LPOP", "k")
		}
		return client.Result{}, strings.HasPrefix(line, "DUMP")
	}
	if said, j := importChecked(t, from, to); j.problems.Load() != 1 || !strings.Contains(said, "changed it during the import") {
		t.Errorf("%d problems; said %q", j.problems.Load(), said)
	}
}

func TestImportKeepsALiveKeyEvenIfItAppearsLate(t *testing.T) {
	for _, theirs := range []string{"SET k old", "RPUSH k old", "HSET k f old", "XADD k 1 f old"} {
		for _, hidden := range [][]string{nil, {"EXISTS"}, {"EXISTS", "DUMP"}} { // without DUMP, it is copied in pages
			for ours, problems := range map[string]int64{"RPUSH k new": 1, theirs: 0} {
				from, to := sideAfter(t, theirs), sideAfter(t, ours)
				to.play = func(line string) (client.Result, bool) {
					return client.Result{}, slices.Contains(hidden, strings.Fields(line)[0])
				}
				from.play = to.play
				before := fmt.Sprint(outline(to))
				said, j := importChecked(t, from, to)
				if fmt.Sprint(outline(to)) != before || j.problems.Load() != problems || j.done.Load() != 1-problems || strings.Count(said, "--replace") != int(problems) {
					t.Errorf("%s over %s, without %s: the cluster has %s; said %q", theirs, ours, hidden, outline(to), said)
				}
			}
		}
	}
}

func TestExportDoesNotWarnOfWhatRaftcaskItselfHasSent(t *testing.T) {
	stats := state{}
	for _, name := range []string{"consul|get", "consul|write", "getrev", "range", "lease|grant"} {
		stats["cmdstat_"+name] = "calls=1"
	}
	if got := calledCommands(stats); !slices.Equal(got, []string{"lease|grant"}) {
		t.Errorf("it would warn of %q", got)
	}
}
