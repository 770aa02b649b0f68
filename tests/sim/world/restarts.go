package world

// What a start or a snapshot gets wrong is soon overwritten, and few crashes come between the two
// file operations that matter. So the simulation starts copies of the disks at file operations, and
// compares each store that has just begun with the history.

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
	"github.com/raftcask/raftcask/tests/sim/goruntime"
)

// copies limits the copies of a run, because each takes milliseconds to start.
type copies struct{ last, lastAhead lastSeen }

// These are the least times between two copies: of any disk, and of one whose log is ahead of what
// is committed.
const copyPause, aheadPause = 3 * time.Second, 300 * time.Millisecond

// changesFiles reports whether an operation changes which files a start finds.
func changesFiles(op simdisk.Op) bool {
	switch op.Kind {
	case simdisk.OpCreate, simdisk.OpRename, simdisk.OpRemove, simdisk.OpSyncDir, simdisk.OpTruncate:
		return true
	default:
		return false
	}
}

// restartCopy is called around an operation that changes files. It prefers the moments at which the
// log has entries that are not applied.
func (p *process) restartCopy() {
	store, w := p.store(), p.w
	if store == nil || !p.isSound() || w.over.Load() {
		return
	}
	last, pause := &w.copies.last, copyPause
	if store.LastIndex() > appliedBy(store) {
		last, pause = &w.copies.lastAhead, aheadPause
	}
	if last.since(time.Now().Add(-w.plan.eased(pause))) || !oneIn(3) || p.dead.Load() {
		return
	}
	last.note()
	c := crashed{of: p.machine}
	if oneIn(2) {
		c = p.crash()
	} else {
		p.locked(func() { c.disk = p.disk.KillClone() })
	}
	committed := max(appliedBy(store), w.progress.applied.Load())
	goruntime.Simulation.Go(func() { c.open(func(after *engine.Store) { p.checkRestart(after, committed) }) })
}

func (p *process) checkRestart(after *engine.Store, committed uint64) {
	if p.w.checked(onlyCommitted); appliedBy(after) > committed {
		p.w.violate(onlyCommitted, "", "after a crash, %s would begin with entry %d applied, and no node has applied more than %d", p.name, appliedBy(after), committed)
	} else if rand.IntN(4) == 0 {
		p.compareStore(sameAfterCrash, "after a crash", after)
	}
}

// compareStore compares a store with the history, unless it is closed or replaced meanwhile.
func (p *process) compareStore(j checker, when string, store *engine.Store) {
	if !p.isSound() || p.w.over.Load() {
		return
	}
	got, err := contentsOf(store)
	if err != nil || got.index == 0 {
		return
	}
	if err = p.w.history.check(got.index, got); p.isSound() && !p.w.over.Load() && !errors.Is(err, errNoHistory) {
		p.w.verdict(j, fmt.Sprintf("the store of %s %s", p.name, when), err)
	}
}
