package executor

// This file lets commands wait for the disk together while the store is cold. It only fills the page
// cache, so no reply depends on it. Package propose says how a rehearsal works.

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/raftcask/raftcask/command"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/txenv"
	"github.com/raftcask/raftcask/internal/sys/headroom"
)

const (
	// So many rehearsals evaluate, and wait for the disk, at the same time. Others wait for a place.
	runningRehearsals = 8
	waitingRehearsals = 256
	// rehearsalMemory is for the results of all rehearsals. In the node's budget, they would count
	// as refusals, and could cause real ones.
	rehearsalMemory = 16 << 20
	// readsAhead is how many reads of a pipeline wait for the disk together.
	readsAhead = 128
	// An MGET of wideKeys keeps the disk busy by itself.
	wideKeys = 32
)

// rehearsals is what the rehearsals of a node share.
type rehearsals struct {
	disk             func() txenv.ReadDisk // returns nil for the Group of another program
	running, waiting chan struct{}
	memory           *headroom.Budget
}

func newRehearsals(group Group) *rehearsals {
	return &rehearsals{
		disk:    sync.OnceValue(func() txenv.ReadDisk { return diskOf(group.ReadTx()) }),
		running: make(chan struct{}, runningRehearsals), waiting: make(chan struct{}, waitingRehearsals),
		memory: headroom.NewBudget(func() int64 { return rehearsalMemory }, nil),
	}
}

func diskOf(tx command.Tx) txenv.ReadDisk {
	disk, _ := txenv.Of(tx).Disk.(txenv.ReadDisk)
	return disk
}

// needed reports whether the store is cold. r may be nil.
func (r *rehearsals) needed() bool {
	if r == nil {
		return false
	}
	disk := r.disk()
	return disk != nil && disk.Cold()
}

// rehearseWrites reads what batches will need in the proposer. Renewals never wait for that.
func (l local) rehearseWrites(ctx context.Context, deadline time.Time, batches ...[]command.Call) {
	if !l.rehearsals.needed() {
		return
	}
	var parts []command.Call
	for _, calls := range batches {
		if command.OnlyRenew(calls) {
			return
		}
		parts = appendParts(parts, calls)
	}
	l.rehearse(ctx, deadline, parts)
}

// readAhead comes before read i of a pipeline. It lets the disk read for the following ones too.
func (l local) readAhead(ctx context.Context, r *reader, calls []command.Call, i int) {
	if i < r.ahead || !l.rehearsals.needed() {
		return
	}
	r.ahead = min(i+readsAhead, len(calls))
	parts := appendParts(nil, calls[i:r.ahead])
	if len(parts) == 1 && (usesOneKey(parts[0].Spec) || parts[0].Spec.Name == "mget") {
		return // such a command reads ahead by itself
	}
	others, view := parts[:0], l.group.ReadTx()
	for i := range parts {
		done := l.fetchNamed(view, &parts[i])
		if !done {
			others = append(others, parts[i])
		}
	}
	deadline, _ := ctx.Deadline()
	l.rehearse(ctx, deadline, others)
}

// fetchNamed lets the disk read the records that a read names, if it needs no others. A rehearsal
// would double the cost of such a read, also if nearly all values are cached.
func (l local) fetchNamed(view ReadTx, call *command.Call) (done bool) {
	disk := l.rehearsals.disk()
	switch spec := call.Spec; {
	case spec.Name == "mget" && len(call.Args) > wideKeys:
		return true
	case spec.Name == "mget", spec.Name == "get":
		for _, key := range call.Args[1:] {
			disk.Fetch(keyspace.InDatabase(call.DB, key))
		}
		return true
	case !usesOneKey(spec) || spec.Group == "generic" || spec.FirstKey >= len(call.Args): // TTL and the like read no value
		return false
	}
	key := keyspace.InDatabase(call.DB, call.Args[call.Spec.FirstKey])
	disk.Fetch(key)
	meta, _ := view.Lookup(key)
	return meta.Kind&keyspace.HasNodes == 0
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
	return s.FirstKey > 0 && s.FirstKey == s.LastKey && !s.Script && !slices.Contains(s.Flags, "movablekeys")
}

func (l local) rehearse(ctx context.Context, deadline time.Time, calls []command.Call) {
	if len(calls) == 0 {
		return
	}
	r := l.rehearsals
	r.disk().Rehearse(ctx, txenv.Rehearsal{
		N: len(calls), Deadline: deadline, Running: r.running, Waiting: r.waiting,
		OneKey: func(i int) bool { return usesOneKey(calls[i].Spec) },
		Run: func(rehearsed any, i int) {
			tx, _ := rehearsed.(command.Tx)
			txenv.Of(tx).Claim.Begin(r.memory)
			l.observer.note(&calls[i])
			calls[i].Run(tx, l.scripts)
		},
	})
}
