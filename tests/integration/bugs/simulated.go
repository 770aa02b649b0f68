package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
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
	"fate-of-another-entry":             `answers|job arrives`,
	"follower-reads-behind":             `answers|commands|own writes`,
	"overlay-survives-its-term":         `answers|commands|watch goes on`,
	"keys-are-not-frozen":               `answers|commands`,
	// Receipts, and commands that wait for a leader.
	"write-without-a-receipt":  `answers|commands|watch goes on`,
	"ledger-hides-a-receipt":   `answers|commands|watch goes on`,
	"held-pipeline-runs-twice": `answers|commands`,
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

// simulate runs the simulation with the changes that the overlay in dir has.
func simulate(ctx context.Context, dir, bug string, flags ...string) ([]byte, error) {
	const unlimited = "24h" // -runs ends a search, so that a slow machine tries the same seeds
	args := slices.Concat([]string{"run", ".", "-overlay", filepath.Join(dir, "overlay.json"), "-workers", "1", "-failfast", "-time", unlimited}, flags)
	cmd := exec.CommandContext(ctx, "go", args...)
	cmd.Dir, cmd.Env = "tests/sim", append(os.Environ(), "RAFTCASK_BUG="+bug)
	return cmd.CombinedOutput()
}

// searchRuns is how many seeds a search tries.
const searchRuns = 60

var failedSeed = regexp.MustCompile(`RAFTCASK_SEED=(\d+)`)

// search runs one seed after the other until the expected checker objects. It goes on after the
// objection of another checker, which may have nothing to do with the change.
func (c change) search(ctx context.Context, dir string) (caught bool, verdict string) {
	expected := regexp.MustCompile(`\n  (\[.*(?:` + c.expect + `).*)`)
	first := firstSeeds[c.name]
	end := first + searchRuns
	var others string
	for next := first; next < end; next++ {
		// The output says how the runs have ended.
		out, _ := simulate(ctx, dir, strings.TrimPrefix(c.name, simulatedPrefix), "-first", fmt.Sprint(next), "-runs", fmt.Sprint(end-next))
		failed := failedSeed.FindSubmatch(out)
		if failed == nil {
			return false, fmt.Sprintf("NOT caught%s:\n%s", others, out[max(0, len(out)-300):])
		}
		next, _ = strconv.ParseUint(string(failed[1]), 10, 64) // it has only digits
		if found := expected.FindSubmatch(out); found != nil {
			moved := ""
			if next != first {
				moved = " (update seeds.go)"
			}
			return true, fmt.Sprintf("caught by seed %d%s: %.160s", next, moved, found[1])
		}
		others += fmt.Sprintf("; seed %d fails for another reason", next)
	}
	return false, "NOT caught" + others
}
