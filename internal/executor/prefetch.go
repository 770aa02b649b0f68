package executor

// This file lets commands wait for the disk together while the store is cold. It only fills the page
// cache, so no reply depends on it. Package propose says how a dry run works.

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/mvcc"
	"github.com/raftcask/raftcask/internal/data/txenv"
	"github.com/raftcask/raftcask/internal/sys/headroom"
)

const (
	// So many dry runs evaluate, and wait for the disk, at the same time. Others wait for a place.
	runningDryRuns = 8
	waitingDryRuns = 256
	// dryRunMemory is for the results of all dry runs. In the node's budget, they would count
	// as refusals, and could cause real ones.
	dryRunMemory = 16 << 20
	// After coldRunKeys uncached keys, the rest of a run counts as cold. Each costs a system call.
	coldRunKeys = 4
	// readsAhead is how many reads of a pipeline wait for the disk together.
	readsAhead = 128
	// An MGET of wideKeys keeps the disk busy by itself.
	wideKeys = 32
)

// dryRuns is what the dry runs of a node share.
type dryRuns struct {
	disk func() txenv.ReadDisk // disk returns nil for a Group without a store.
	// Renewals have places of their own, so that they wait for no other dry run.
	ordinary, renewals semaphores
	misses             missHistory
	memory             *headroom.Budget
}

// semaphores are those of a txenv.DryRun.
type semaphores struct{ running, waiting chan struct{} }

func newSemaphores() semaphores {
	return semaphores{make(chan struct{}, runningDryRuns), make(chan struct{}, waitingDryRuns)}
}

func newDryRuns(group Group) *dryRuns {
	return &dryRuns{
		disk:     sync.OnceValue(func() txenv.ReadDisk { return diskOf(group.ReadTx()) }),
		ordinary: newSemaphores(), renewals: newSemaphores(), misses: missHistory{began: time.Now()},
		memory: headroom.NewBudget(func() int64 { return dryRunMemory }, nil),
	}
}

func diskOf(tx command.Tx) txenv.ReadDisk {
	disk, _ := tx.Env().Disk.(txenv.ReadDisk)
	return disk
}

// needed reports whether the store is cold. r may be nil.
func (r *dryRuns) needed() bool {
	if r == nil {
		return false
	}
	disk := r.disk()
	return disk != nil && disk.Cold()
}

// prefetchWrites reads what runs will need in the proposer. It leaves out the commands that will
// probably find everything cached.
func (l local) prefetchWrites(ctx context.Context, deadline time.Time, runs []run) {
	if !l.dryRuns.needed() {
		return
	}
	history := &l.dryRuns.misses
	var parts, doubtful []command.Call
	var footprints []footprint
	for k := range runs {
		r := &runs[k]
		uncached := 0
		for i := range r.calls {
			parts = appendParts(parts[:0], r.calls[i:i+1])
			for j := range parts {
				f := footprint{uncached: true}
				if uncached < coldRunKeys || parts[j].Spec.Script {
					f = footprintOf(l.dryRuns.disk(), &parts[j])
				}
				if f.uncached && !f.script {
					uncached++
				}
				switch {
				case history.mayMiss(f):
					doubtful = append(doubtful, parts[j])
					footprints = append(footprints, f)
				case f.indirect:
					r.presumeWarm(i)
				}
			}
		}
	}
	l.prefetch(ctx, deadline, doubtful, func(i int, missed bool) { history.noteDryRun(footprints[i], missed) })
}

func (r *run) presumeWarm(i int) {
	if r.presumedWarm == nil {
		r.presumedWarm = make([]bool, len(r.calls))
	}
	r.presumedWarm[i] = true
}

// learnMisses follows the attempt of command i, and reports whether a miss has had it taken back.
func (r *run) learnMisses(tx Tx, i int) (foundCold bool) {
	env := tx.Env()
	if env.Waited == 0 && !env.FoundCold {
		return false
	}
	r.dryRuns.misses.noteWait(&r.calls[i], env.Waited)
	return env.FoundCold
}

// readAhead comes before read i of a pipeline. It lets the disk read for the following ones too.
func (l local) readAhead(ctx context.Context, r *reader, calls []command.Call, i int) {
	if i < r.ahead || !l.dryRuns.needed() {
		return
	}
	r.ahead = min(i+readsAhead, len(calls))
	parts := appendParts(nil, calls[i:r.ahead])
	if len(parts) == 1 && overlapsItsReads(&parts[0]) {
		return
	}
	others := parts[:0]
	view := l.group.ReadTx()
	for i := range parts {
		done := l.fetchNamed(view, &parts[i])
		if !done {
			others = append(others, parts[i])
		}
	}
	deadline, _ := ctx.Deadline()
	l.prefetch(ctx, deadline, others, nil)
}

// overlapsItsReads reports whether a dry run would save a single read no wait.
func overlapsItsReads(call *command.Call) bool {
	switch call.Spec.Name {
	case "mget", "consul|get":
		return true
	case "xread":
		return command.IsWord(call.Args[len(call.Args)-3], "STREAMS")
	case "etcd|read":
		return mvcc.VerbOf(call.Args[2]) == mvcc.Range
	}
	return usesOneKey(call.Spec)
}

// fetchNamed lets the disk read the records that a read names, if it needs no others. A dry run
// would double the cost of such a read, also if nearly all values are cached.
func (l local) fetchNamed(view ReadTx, call *command.Call) (done bool) {
	disk := l.dryRuns.disk()
	switch spec := call.Spec; {
	case readsNoValue(spec), spec.Name == "mget" && len(call.Args) > wideKeys:
		return true
	case spec.Name == "mget", spec.Name == "get":
		for _, key := range call.Args[1:] {
			disk.Fetch(keyspace.InDatabase(call.DB, key))
		}
		return true
	case !usesOneKey(spec), spec.Group == "generic", spec.FirstKey >= len(call.Args):
		return false
	}
	key := keyspace.InDatabase(call.DB, call.Args[call.Spec.FirstKey])
	meta, found := view.Lookup(key)
	asksForLength := call.Spec.Name == "strlen" || call.Spec.Name == "memory|usage"
	indexAnswers := asksForLength && meta.Kind == keyspace.String
	if found && !indexAnswers {
		disk.Fetch(key)
	}
	return meta.Kind&keyspace.HasNodes == 0
}

func readsNoValue(s *command.Spec) bool {
	switch s.Name {
	case "exists", "watch", "ttl", "pttl", "type":
		return true
	}
	return false
}

// appendParts appends calls without their tickets, and takes transactions apart. It leaves out the
// commands on all keys.
func appendParts(parts, calls []command.Call) []command.Call {
	for i := range calls {
		c := &calls[i]
		switch queued := c.Queued(); {
		case queued != nil:
			parts = appendParts(parts, queued)
		case c.Spec.Script, c.Spec.HasKeys(), c.Spec.Class != command.ReadAll && !c.Spec.Administers():
			parts = append(parts, command.Call{Spec: c.Spec, Args: c.Args, DB: c.DB})
		}
	}
	return parts
}

func usesOneKey(s *command.Spec) bool {
	return s.FirstKey == s.LastKey && namesItsKeys(s)
}

func namesItsKeys(s *command.Spec) bool {
	return s.FirstKey > 0 && !s.Script && !slices.Contains(s.Flags, "movablekeys")
}

func (l local) prefetch(ctx context.Context, deadline time.Time, calls []command.Call, report func(i int, missed bool)) {
	if len(calls) == 0 {
		return
	}
	r := l.dryRuns
	places := r.ordinary
	if command.OnlyRenew(calls) {
		places = r.renewals
	}
	r.disk().Prefetch(ctx, txenv.DryRun{
		N: len(calls), Deadline: deadline, Running: places.running, Waiting: places.waiting, Report: report,
		OneKey: func(i int) bool { return usesOneKey(calls[i].Spec) },
		Run: func(dryRunTx any, i int) {
			tx, _ := dryRunTx.(command.Tx)
			tx.Env().Claim.Begin(r.memory)
			l.observer.note(&calls[i])
			calls[i].Run(tx, l.scripts)
		},
	})
}
