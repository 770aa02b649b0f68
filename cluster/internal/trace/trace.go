// Package trace measures the steps of one write, for RAFTCASK TRACE.
//
//	r.Start(key)                                   // on every node
//	if t := r.Running(); t != nil { t.Add(span) }  // at the disks and at raft's transport
//	t.Found(write)                                 // on the leader, when the key was written
//	report := t.Report()
//
// The index of an entry is known only afterwards. So a running trace keeps the spans of all
// entries, and Report picks those of one. While no trace runs, each place that measures costs one
// atomic load. All times of a Report come from the monotonic clock of one node.
package trace

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// Lifetime is how long a trace runs at most.
	Lifetime = 10 * time.Second
	// maxSpans limits a trace to 3 MB. A busy leader makes this many spans in about two seconds.
	maxSpans = 1 << 15
)

// Kind says what was done to some entries.
type Kind string

// The kinds.
const (
	Queue     Kind = "queue"     // the write waits for the entry before its own
	Append    Kind = "append"    // the leader writes the entry to its log
	Sync      Kind = "sync"      // the leader syncs its log
	Store     Kind = "store"     // a node writes and syncs in one step, as followers do
	Replicate Kind = "replicate" // from sending the entry until the follower says that it is on disk
)

// Span is one step that the entries First to Last have taken together.
type Span struct {
	Kind        Kind
	Peer        string // Replicate: the follower's id
	First, Last uint64
	Begin, End  time.Time
}

// Write is what the leader has seen of the write that a trace waits for.
type Write struct {
	Index                       uint64
	Arrived, Evaluated, Applied time.Time
}

// Recorder has the trace that runs on a node. The zero value is ready.
type Recorder struct{ running atomic.Pointer[Trace] }

// Start begins a trace for the next write of a key. It ends any earlier trace.
func (r *Recorder) Start(key []byte) {
	t := &Trace{Key: key}
	r.running.Store(t)
	time.AfterFunc(Lifetime, func() { r.Stop(t) })
}

// Stop ends a trace, if it still runs.
func (r *Recorder) Stop(t *Trace) { r.running.CompareAndSwap(t, nil) }

// Running returns the trace that runs, or nil.
func (r *Recorder) Running() *Trace { return r.running.Load() }

// Trace collects spans. Its methods are safe for concurrent use.
type Trace struct {
	Key []byte

	mu    sync.Mutex // guards the fields below
	spans []Span
	write Write // the zero value until the key was written
}

// Add records a span that ends now.
func (t *Trace) Add(s Span) {
	s.End = time.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.spans) < maxSpans {
		t.spans = append(t.spans, s)
	}
}

// Found records the first write of the key.
func (t *Trace) Found(w Write) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.write.Index == 0 {
		t.write = w
	}
}

// Report is the way of one write. Tools read the JSON names.
type Report struct {
	Index  uint64 `json:"index"` // of the log entry, and so the key's revision; 0: no write was seen
	Leader string `json:"leader"`
	Quorum int    `json:"quorum"`
	// AppliedUS is when the leader had applied the entry, and could answer.
	AppliedUS int64  `json:"applied_us"`
	Steps     []Step `json:"steps"`
	// Silent are the members that had not confirmed the entry when the trace ended.
	Silent []string `json:"silent,omitempty"`
}

// Step is a span, in microseconds since the write arrived at the leader.
type Step struct {
	Kind    Kind   `json:"kind"`
	Node    string `json:"node"`
	Voter   bool   `json:"voter"`
	BeginUS int64  `json:"begin_us"`
	EndUS   int64  `json:"end_us"`
	// DiskUS is the part of a Replicate step that the follower needed to write and sync, by its own
	// clock. It is 0 if the follower has not told.
	DiskUS int64 `json:"disk_us,omitempty"`
}

// Report returns the steps of the write that was found, in the order of their ends. Node is the
// follower's id in a Replicate step, and empty in the others.
func (t *Trace) Report() Report {
	t.mu.Lock()
	defer t.mu.Unlock()
	w := t.write
	if w.Index == 0 {
		return Report{}
	}
	since := func(at time.Time) int64 { return at.Sub(w.Arrived).Microseconds() }
	r := Report{Index: w.Index, AppliedUS: since(w.Applied), Steps: []Step{{Kind: Queue, EndUS: since(w.Evaluated)}}}
	for _, s := range t.spans {
		again := func(step Step) bool { return step.Kind == s.Kind && step.Node == s.Peer }
		if s.First <= w.Index && w.Index <= s.Last && !slices.ContainsFunc(r.Steps, again) {
			r.Steps = append(r.Steps, Step{Kind: s.Kind, Node: s.Peer, BeginUS: since(s.Begin), EndUS: since(s.End)})
		}
	}
	return r
}

// Stored returns how long this node needed to write and sync an entry, or 0 if that is not known.
func (t *Trace) Stored(index uint64) time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, s := range t.spans {
		if s.Kind == Store && s.First <= index && index <= s.Last {
			return s.End.Sub(s.Begin)
		}
	}
	return 0
}
