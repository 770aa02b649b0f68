package dispatch

import (
	"fmt"
	"math/bits"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/command/describe"
	"github.com/raftcask/raftcask/internal/data/refusal"
)

// statistics are for INFO commandstats, INFO errorstats, LATENCY HISTOGRAM, and the metrics of the
// node. CONFIG RESETSTAT clears all but the metrics.
type statistics struct {
	commands      []*commandStats // sorted by name
	bySpec        map[*command.Spec]*commandStats
	reads, writes batchTimes // of commands on data that ran together; a write is among them, or not

	hits, misses  atomic.Uint64 // keys that commands with ReturnsValues have found, and not found
	finalRefusals atomic.Uint64 // see Totals

	mu     sync.Mutex
	errors map[string]uint64 // by their first word; guarded by mu
}

// commandStats count the calls of one command. The commands of a pipeline run together, so each is
// counted with an equal share of the time.
type commandStats struct {
	name     string
	values   bool // it returns values of keys, nil for those that do not exist
	rejected atomic.Uint64
	ended    [len(outcomes)]atomic.Uint64
	cleared  [len(outcomes)]atomic.Uint64 // the part of ended that CONFIG RESETSTAT has cleared
	// inScripts counts the calls by scripts, and those that have failed. The metrics leave them
	// out.
	inScripts, failedInScripts atomic.Uint64
	times
}

// calls counts the calls since CONFIG RESETSTAT. It reads each counter once, because commands may
// end meanwhile.
func (c *commandStats) calls() (all, failed uint64) {
	failed = c.failedInScripts.Load() // before inScripts, so that it is not larger
	all = c.inScripts.Load()
	for i := range c.ended {
		cleared := c.cleared[i].Load() // before ended, so that it is not larger
		n := c.ended[i].Load() - cleared
		all += n
		if i > 0 {
			failed += n
		}
	}
	return all, failed
}

// times says how long something took.
type times struct {
	micros atomic.Uint64 // all together
	// slower[n] counts the times of at most 1<<n µs, but more than 1<<(n-1) µs. The last element
	// also counts all longer times.
	slower [32]atomic.Uint64
}

func (t *times) add(n, micros uint64) {
	t.micros.Add(n * micros)
	t.slower[min(bits.Len64(max(micros, 1)-1), len(t.slower)-1)].Add(n)
}

// outcomes are the ways in which a command can end.
var outcomes = [...]string{
	"ok",
	"error",     // the command was wrong, or its key or value
	"refused",   // certainly not applied; may be sent again
	"no_leader", // refused, because no leader is known
	"unknown",   // a write that may or may not have been applied
}

func outcomeOf(r *command.Reply) int {
	if !r.IsErr() || isGone(r) {
		return 0
	}
	switch r.Outcome() {
	case command.OutcomeNotApplied:
		return 2
	case command.OutcomeNoLeader:
		return 3
	case command.OutcomeUnknown:
		return 4
	}
	return 1
}

// isFinalRefusal reports whether an error may make a client drop its work. A settled number does
// not: the client has called that command off itself.
func isFinalRefusal(r command.Reply) bool {
	return r.Outcome() == command.OutcomeRefused && r.Cause() != refusal.Settled
}

// INFO errorstats counts errors by their first word. A script can return any error, so these words
// are limited in length and number, and plainCode replaces characters that have a meaning in INFO.
const (
	maxErrorCodes     = 128
	maxErrorCodeBytes = 64
)

var plainCode = strings.NewReplacer(":", "_", "#", "_", "\r", "_", "\n", "_")

func newStatistics() *statistics {
	s := &statistics{bySpec: map[*command.Spec]*commandStats{}, errors: map[string]uint64{}}
	add := func(spec *command.Spec) {
		c := &commandStats{name: spec.Name, values: spec.Is(command.ReturnsValues)}
		s.commands = append(s.commands, c)
		s.bySpec[spec] = c
		if spec.Carrier != nil {
			s.bySpec[spec.Carrier] = c
		}
	}
	for _, spec := range command.All() {
		add(spec)
		for _, sub := range spec.Subs {
			add(sub)
		}
	}
	return s
}

// ran counts calls that ran together. The parameter took is the time for all of them.
func (s *statistics) ran(calls []command.Call, replies []command.Reply, took time.Duration) {
	micros := uint64(took / time.Microsecond)
	together := &s.reads
	for i := 0; i < len(replies); {
		spec, from := calls[i].Spec, i
		var ended [len(outcomes)]uint64
		for ; i < len(replies) && calls[i].Spec == spec; i++ {
			outcome := outcomeOf(&replies[i])
			ended[outcome]++
			if outcome != 0 && isFinalRefusal(replies[i]) {
				s.finalRefusals.Add(1)
			}
		}
		c := s.bySpec[spec]
		if calls[from].IsTransaction() { // a preview may have another row
			c = s.bySpec[transaction]
		}
		for outcome, n := range ended {
			if n > 0 {
				c.ended[outcome].Add(n)
			}
		}
		c.add(uint64(i-from), micros/uint64(len(replies)))
		if c.values {
			s.look(replies[from:i])
		}
		if spec.Class == command.Write {
			together = &s.writes
		}
	}
	if _, reads := calls[0].Spec.Inner(calls[0].Args); reads || calls[0].Spec.Class.Data() {
		together.add(micros)
	}
}

// look counts the keys that were found or missing, according to replies.
func (s *statistics) look(replies []command.Reply) {
	hits, misses := uint64(0), uint64(0)
	for i := range replies {
		switch replies[i].Kind() {
		case command.KindBulk:
			hits++
		case command.KindNil:
			misses++
		case command.KindArray:
			s.look(replies[i].Elems())
		}
	}
	s.hits.Add(hits)
	s.misses.Add(misses)
}

func (s *statistics) errorReplies() (n uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, count := range s.errors {
		n += count
	}
	return n
}

func (s *statistics) failed(r *command.Reply) {
	if isGone(r) {
		return
	}
	code, _, _ := strings.Cut(r.Text(), " ")
	code = plainCode.Replace(code[:min(len(code), maxErrorCodeBytes)])
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, known := s.errors[code]; known || len(s.errors) < maxErrorCodes {
		s.errors[strings.Clone(code)]++
	}
}

// ResetStats answers CONFIG RESETSTAT.
func (d *Dispatcher) ResetStats() { d.stats.reset() }

func (s *statistics) reset() {
	s.hits.Store(0)
	s.misses.Store(0)
	for _, c := range s.commands {
		c.rejected.Store(0)
		c.failedInScripts.Store(0)
		c.inScripts.Store(0)
		for i := range c.ended {
			c.cleared[i].Store(c.ended[i].Load())
		}
		c.micros.Store(0)
		for i := range c.slower {
			c.slower[i].Store(0)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	clear(s.errors)
}

// EachCommand calls fn with each command, each way in which it can end, and how often that
// happened. It leaves out the commands about connections, whose outcome is not known.
func (d *Dispatcher) EachCommand(fn func(name, outcome string, n uint64)) {
	for spec, c := range d.stats.bySpec {
		if spec.Class == command.Connection {
			continue
		}
		for i, outcome := range outcomes {
			fn(c.name, outcome, c.ended[i].Load())
		}
	}
}

// Times is a histogram. Buckets has the number of times up to each limit in seconds.
type Times struct {
	Count   uint64
	Seconds float64 // all together
	Buckets map[float64]uint64
}

// BatchTimes returns how long the commands took that a client had sent together.
func (d *Dispatcher) BatchTimes() (reads, writes Times) {
	return d.stats.reads.histogram(), d.stats.writes.histogram()
}

// batchBounds are the limits of the buckets, in µs. A read on loopback takes 50 µs, and the time
// for a batch is limited to about 2 s. One release had the bounds 50<<n, and another 64<<n. Rules
// of alerts name them, so both stay.
var batchBounds = func() (bounds [34]uint64) {
	for n := range len(bounds) / 2 {
		bounds[2*n], bounds[2*n+1] = 50<<n, 64<<n
	}
	return bounds
}()

// batchTimes says how long batches took.
type batchTimes struct {
	micros atomic.Uint64 // all together
	// counts[i] counts the times above batchBounds[i-1], up to batchBounds[i].
	counts [len(batchBounds) + 1]atomic.Uint64
}

func (t *batchTimes) add(micros uint64) {
	i, _ := slices.BinarySearch(batchBounds[:], micros)
	t.micros.Add(micros)
	t.counts[i].Add(1)
}

func (t *batchTimes) histogram() Times {
	h := Times{Seconds: float64(t.micros.Load()) / 1e6, Buckets: map[float64]uint64{}}
	for i := range t.counts {
		h.Count += t.counts[i].Load()
		if i < len(batchBounds) {
			h.Buckets[float64(batchBounds[i])/1e6] = h.Count
		}
	}
	return h
}

// Sections returns the parts of INFO about commands and errors.
func (d *Dispatcher) Sections() []describe.Section {
	return []describe.Section{{Title: "Commandstats", Lines: d.commandLines, OnDemand: true}, {Title: "Errorstats", Lines: d.errorLines}}
}

func (d *Dispatcher) commandLines() (lines []describe.Param) {
	for _, c := range d.stats.commands {
		calls, failed := c.calls()
		rejected := c.rejected.Load()
		if calls+rejected == 0 {
			continue
		}
		micros := c.micros.Load()
		lines = append(lines, describe.Param{Name: "cmdstat_" + c.name, Value: fmt.Sprintf(
			"calls=%d,usec=%d,usec_per_call=%.2f,rejected_calls=%d,failed_calls=%d",
			calls, micros, float64(micros)/float64(max(calls, 1)), rejected, failed)})
	}
	return lines
}

func (d *Dispatcher) errorLines() (lines []describe.Param) {
	d.stats.mu.Lock()
	defer d.stats.mu.Unlock()
	for code, n := range d.stats.errors {
		lines = append(lines, describe.Param{Name: "errorstat_" + code, Value: fmt.Sprintf("count=%d", n)})
	}
	slices.SortFunc(lines, func(a, b describe.Param) int { return strings.Compare(a.Name, b.Name) })
	return lines
}

// histogram answers LATENCY HISTOGRAM [command ...]: how many calls took up to 1, 2, 4 … µs.
func (s *statistics) histogram(names [][]byte) command.Reply {
	var out []command.Reply
	for _, c := range s.commands {
		named := func(name []byte) bool {
			container, _, _ := strings.Cut(c.name, "|")
			return command.IsWord(name, c.name) || command.IsWord(name, container)
		}
		calls, _ := c.calls()
		if calls == 0 || len(names) > 0 && !slices.ContainsFunc(names, named) {
			continue
		}
		var buckets []command.Reply
		sum := uint64(0)
		for i := range c.slower {
			if n := c.slower[i].Load(); n > 0 {
				sum += n
				buckets = append(buckets, command.Int(1<<i), command.Int(int64(sum)))
			}
		}
		out = append(out, command.BulkString(c.name), command.Map(
			command.BulkString("calls"), command.Int(int64(calls)),
			command.BulkString("histogram_usec"), command.Map(buckets...)))
	}
	return command.Map(out...)
}
