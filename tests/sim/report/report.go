// Package report has what the process of one simulated run and its parent tell each other.
package report

import "time"

const (
	// SeedVariable names the environment variable with the seed of a run.
	SeedVariable = "RAFTCASK_SEED"
	// SkipVariable names the environment variable that lists the checkers that are off, with commas.
	SkipVariable = "RAFTCASK_SKIP_CHECKERS"
	// Broad plus a number is a seed with a broad plan: the one that the number would have without
	// a focus.
	Broad uint64 = 1e15
	// Bare plus a seed is that seed on a bare cluster, even if it would choose the checklist's.
	Bare uint64 = 1e16
	// Marker stands in the standard output of a run, before a Run in JSON.
	Marker = "\nreport: "
)

// Run is the result of one seed.
type Run struct {
	Plan       string         // what the seed has switched on
	Time       time.Duration  // of the cluster
	Faults     map[string]int // how often each one has struck
	Commands   map[string]int // how often the operator did each thing of the plan
	Rare       map[string]int // how often each rare state was reached; has all names
	Checked    map[string]int // how often each checker could have objected; has all names
	Excused    map[string]int // how often each checker has let a case pass because of the conditions
	Operations int            // how many were checked for linearizability
	Violations []Violation
	Trace      string // a digest of every message and every operation on a disk, with their times
}

// Violation is a promise that was broken.
type Violation struct {
	Checker  string
	Promise  string // a sentence of docs/guarantees.md
	Text     string
	Timeline []string // faults, leaders and the victim's requests, shortly before
}
