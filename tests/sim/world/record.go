package world

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/raftcask/raftcask/tests/internal/workload"
	"github.com/raftcask/raftcask/tests/sim/report"
)

// The rare states. A long search must reach each one.
const (
	snapshotInstalled = "a snapshot was installed"
	snapshotBeatLog   = "a node got a merged snapshot, although the log was complete"
	receiptUsed       = "a receipt told the outcome of a write"
	longAcrossTerms   = "a long command ran when its leader was lost"
	longHoldsOthers   = "writes waited for a long command"
	merged            = "segments were merged"
	diskWasFull       = "a node had no room"
	memoryWasFull     = "the keys reached the limit of the memory"
	stoppedByItself   = "a node stopped because of its disk"
	unknownOutcome    = "a client was told UNKNOWN"
	votersChanged     = "the voters changed"
	longOutage        = "an outage was longer than twice --leader-wait"
	levelRaised       = "the feature level rose"
	diedVoting        = "the power failed while a node voted"
	healed            = "a node healed its disk"
	wasRolledBack     = "a directory was set back"
	twoHealed         = "a damaged node healed beside a second bad disk"
	adviceFollowed    = "the operator recovered a cluster as its status advised"
	holderExcused     = "a holder gave up in an outage"
	historyGone       = "a watcher's history was gone"
	rotHealed         = "damage that nobody read was healed"
	readFailed        = "a read failed for a moment"
	unreadableHealed  = "an unreadable file was healed"
	diedFounding      = "the power failed while a node founded the cluster"
	foundingCut       = "a restore or recovery was cut short"
	oldNodeBack       = "a node of a lost cluster came back"
	flushedPastNode   = "all keys were flushed while a node lagged"
	doubtExplained    = "the model explained writes of unknown outcome"
	rolledBack        = "the model explained the rollback of a transaction"
	refusedAtLimit    = "a full memory or full disks refused a command"
	replayedCompacted = "etcd's history was replayed from a compaction"
	stoppedDegraded   = "a node was shut down in a degraded cluster"
	grewFromOne       = "a single node with data grew into a cluster"
	rolledOut         = "--redeliver was switched on beside busy workers"
)

var rareStates = []string{
	snapshotInstalled, snapshotBeatLog, receiptUsed, longAcrossTerms, longHoldsOthers, merged, diskWasFull, stoppedByItself, unknownOutcome,
	votersChanged, longOutage, levelRaised, diedVoting, healed, wasRolledBack, holderExcused, historyGone,
	rotHealed, diedFounding, foundingCut, oldNodeBack, memoryWasFull,
	flushedPastNode, doubtExplained, rolledBack, refusedAtLimit, replayedCompacted,
	stoppedDegraded, grewFromOne, rolledOut,
}

// record is what has happened in a run. It is also the writer of the nodes' log.
type record struct {
	begin   time.Time
	skipped []string // checkers that are off

	mu        sync.Mutex
	run       report.Run
	digest    *xxhash.Digest
	events    []event
	elections map[string]string // the lines about won elections, by node
	decided   map[string]decision
}

// event is a line of the time line.
type event struct {
	at   time.Duration
	who  string // a program; empty for what concerns all
	text string
}

func newRecord() *record {
	r := &record{
		begin: time.Now(), skipped: strings.Split(os.Getenv(report.SkipVariable), ","), digest: xxhash.New(),
		run: report.Run{
			Faults: map[string]int{}, Commands: map[string]int{}, Rare: map[string]int{}, Checked: map[string]int{}, Excused: map[string]int{},
		},
		elections: map[string]string{}, decided: map[string]decision{},
	}
	for _, name := range rareStates {
		r.run.Rare[name] = 0
	}
	for _, j := range allCheckers {
		r.run.Checked[j.name] = 0
	}
	return r
}

func hashOf(text string) uint64 { return xxhash.Sum64String(text) }

// trace adds a message, or an operation on a disk, to the digest of the run.
func (r *record) trace(kind int, data []byte) {
	var head [16]byte
	binary.BigEndian.PutUint64(head[:], uint64(time.Since(r.begin)))
	binary.BigEndian.PutUint64(head[8:], uint64(kind))
	r.mu.Lock()
	defer r.mu.Unlock()
	_, _ = r.digest.Write(head[:]) // never fails
	_, _ = r.digest.Write(data)    // never fails
}

// note adds a line to the time line, and to the log.
func (r *record) note(who, format string, args ...any) {
	e := event{time.Since(r.begin), who, fmt.Sprintf(format, args...)}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.events = append(r.events, e)
	fmt.Fprintf(os.Stderr, "time=%s SIM %s\n", time.Now().Format("2006-01-02T15:04:05.000Z07:00"), e)
}

func (e event) String() string {
	if e.who != "" {
		return fmt.Sprintf("%8.3f s    %s: %s", e.at.Seconds(), e.who, e.text)
	}
	return fmt.Sprintf("%8.3f s  %s", e.at.Seconds(), e.text)
}

var electionWon = regexp.MustCompile(`msg="election won" node=(\S+) .*\bterm=(\d+)`)

// Write takes a line of the nodes' log. Of the debug level, only won elections are kept.
func (r *record) Write(line []byte) (int, error) {
	if !bytes.Contains(line, []byte(`msg="election won"`)) {
		if bytes.Contains(line, []byte(" level=DEBUG ")) {
			return len(line), nil
		}
		return os.Stderr.Write(line)
	}
	if match := electionWon.FindStringSubmatch(string(line)); match != nil {
		r.note("", "%s leads in term %s", match[1], match[2])
		r.mu.Lock()
		defer r.mu.Unlock()
		r.elections[match[1]] += string(line)
	}
	return len(line), nil
}

// decision is a choice, and who has made it.
type decision struct{ choice, by string }

// decide records a choice, and checks that it never changes. It reports whether there was an earlier
// one.
func (r *record) decide(j checker, what, choice, by string) (known bool) {
	r.mu.Lock()
	before, known := r.decided[what]
	r.decided[what] = decision{choice, by}
	r.mu.Unlock()
	if known && before.choice != choice {
		r.violate(j, "", "%s: first %s at %s, and then %s at %s", what, before.choice, before.by, choice, by)
	}
	return known
}

func (r *record) count(in map[string]int, name string, n int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	in[name] += n
}

func (r *record) reach(rareState string) { r.count(r.run.Rare, rareState, 1) }

// checked counts a case in which the checker could have objected.
func (r *record) checked(j checker) { r.count(r.run.Checked, j.name, 1) }

// excused counts a case that the checker lets pass because of the conditions.
func (r *record) excused(j checker) { r.count(r.run.Excused, j.name, 1) }

// checks counts a case as checked or as excused, and reports whether the checker must look at it.
func (r *record) checks(j checker, excuse bool) bool {
	if excuse {
		r.excused(j)
	} else {
		r.checked(j)
	}
	return !excuse
}

// objects is like record.checks, for a case whose outcome is known, and reports whether the checker
// must object. A good outcome needs no excuse, so it does not count as excused.
func (r *record) objects(j checker, failed, excuse bool) bool {
	return (failed || !excuse) && r.checks(j, excuse) && failed
}

func (r *record) countOperations(operations int) {
	r.count(r.run.Checked, rightAnswers.name, operations)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.run.Operations += operations
}

// violate reports a broken promise, once for each checker. victim names a program, or is empty.
func (r *record) violate(j checker, victim, format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	r.note(victim, "VIOLATION %s", text)
	r.mu.Lock()
	defer r.mu.Unlock()
	if slices.Contains(r.skipped, j.name) || slices.ContainsFunc(r.run.Violations, func(v report.Violation) bool { return v.Checker == j.name }) {
		return
	}
	if victim != "" {
		text = victim + ": " + text
	}
	r.run.Violations = append(r.run.Violations, report.Violation{Checker: j.name, Promise: j.promise, Text: text, Timeline: r.timelineLocked(victim)})
}

// timelineLocked returns the last events that concern all, and the last ones of the victim.
func (r *record) timelineLocked(victim string) (lines []string) {
	room := map[string]int{victim: 8}
	room[""] = 18
	for _, e := range slices.Backward(r.events) {
		if room[e.who] > 0 {
			room[e.who]--
			lines = append(lines, fmt.Sprintf("%.200s", e))
		}
	}
	slices.Reverse(lines)
	return lines
}

func (r *record) result() report.Run {
	r.mu.Lock()
	elections := maps.Clone(r.elections)
	r.mu.Unlock()
	terms, err := workload.LeaderPerTerm(elections)
	if r.count(r.run.Checked, oneLeader.name, terms); err != nil {
		r.violate(oneLeader, "", "%v", err)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	run := r.run
	run.Faults, run.Commands, run.Rare = maps.Clone(run.Faults), maps.Clone(run.Commands), maps.Clone(run.Rare)
	run.Checked, run.Excused = maps.Clone(run.Checked), maps.Clone(run.Excused)
	run.Time, run.Trace = time.Since(r.begin), fmt.Sprintf("%016x", r.digest.Sum64())
	return run
}
