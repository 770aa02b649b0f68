package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// simulation stands for the test of a change that a search of tests/sim must notice.
const simulation = "tests/sim TestSeedsThatOnceFailed"

// simulatedPrefix begins the name of a change that has a test of its own besides.
const simulatedPrefix = "sim/"

// alsoSimulated lists changes that the simulation must notice too, with no scenario written for
// them. Each has the checkers that may object, as a regular expression.
var alsoSimulated = map[string]string{
	// Replication.
	"ack-before-sync":                   `on the disks|stays up`,
	"only-voter-syncs-late":             `on the disks`,
	"answers-overtake-the-leaders-disk": `on the disks`,
	"fate-of-another-entry":             `answers`,
	"follower-reads-behind":             `answers|own writes`,
	"overlay-survives-its-term":         `answers|watch goes on`,
	"keys-are-not-frozen":               `answers`,
	// Receipts, and commands that wait for a leader.
	"write-without-a-receipt":  `answers|watch goes on`,
	"ledger-hides-a-receipt":   `answers|watch goes on`,
	"held-pipeline-runs-twice": `answers`,
	"refused-without-a-leader": `worker goes on`,
	// Leases.
	"renewal-is-an-ordinary-write": `holder`,
	// Overload.
	"window-ignores-the-link": `overload slows nobody else`,
	"slow-follower-crawls":    `follower keeps up`,
}

// simulatedChanges returns a change for each entry of alsoSimulated.
func simulatedChanges() (list []change) {
	for _, c := range changes {
		if checkers, ok := alsoSimulated[c.name]; ok {
			list = append(list, change{name: simulatedPrefix + c.name, test: simulation, expect: `(` + checkers + `)\]`})
		}
	}
	return list
}

// broadSeeds is the first of the seeds that have broad plans (report.Broad). Most bugs of
// replication need faults of several kinds at once.
const broadSeeds = "1000000000000001"

// simulate runs the simulation with the changes that the overlay in dir has.
func simulate(ctx context.Context, dir, bug string, flags ...string) ([]byte, error) {
	args := slices.Concat([]string{"run", ".", "-overlay", filepath.Join(dir, "overlay.json"), "-workers", "1", "-failfast"}, flags)
	cmd := exec.CommandContext(ctx, "go", args...)
	cmd.Dir, cmd.Env = "tests/sim", append(os.Environ(), "RAFTCASK_BUG="+bug)
	return cmd.CombinedOutput()
}

// search runs one seed after the other until one fails. Without a change, these seeds pass.
func (c change) search(ctx context.Context, dir string) (caught bool, verdict string) {
	first := broadSeeds
	if slices.ContainsFunc(focusedChanges, func(focused change) bool { return focused.name == c.name }) {
		first = "2"
	}
	out, _ := simulate(ctx, dir, strings.TrimPrefix(c.name, simulatedPrefix), "-first", first, "-runs", "60") // the output says how it ended
	found := regexp.MustCompile(`RAFTCASK_SEED=(\d+)(?s:.*?)\n  (\[.*(?:` + c.expect + `).*)`).FindSubmatch(out)
	if found == nil {
		return false, fmt.Sprintf("NOT caught:\n%s", out[:min(len(out), 3000)])
	}
	return true, fmt.Sprintf("caught by seed %s: %.160s", found[1], found[2])
}
