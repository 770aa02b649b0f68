package world

// Damage that no client meets: the scrub finds it, or the next start.

import (
	"bytes"
	"errors"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/internal/sys/vfs"
)

// scrubSlack is how much longer than its interval a pass of the scrub may take. A pass over the
// largest stores of a run takes a few seconds.
const scrubSlack = 20 * time.Second

// scrubbing is what a machine's node and the fault of unread damage tell each other.
type scrubbing struct {
	sealed  atomic.Pointer[sealedFiles]
	damaged atomic.Pointer[string] // the path of a segment with a flipped bit
}

type sealedFiles struct {
	at    time.Time
	sizes map[string]int64
}

// scrubWatch is the state of the checker for one open store.
type scrubWatch struct {
	store   *engine.Store
	passes  uint64
	idle    time.Duration // since the last pass, while the node ran on a healthy disk
	damaged *string
	due     uint64 // the number of passes after which the damage must be known
}

// watchScrub checks the scrub until the process ends. It freezes with the node.
func (p *process) watchScrub() {
	var watch scrubWatch
	for ; p.w.plan.care.scrub > 0 && p.ctx.Err() == nil; time.Sleep(time.Second) {
		store := p.store()
		if store == nil {
			continue
		}
		if store != watch.store {
			watch = scrubWatch{store: store}
		}
		p.checkScrub(&watch)
	}
}

func (p *process) checkScrub(watch *scrubWatch) {
	damaged, sound := p.scrubbing.damaged.Load(), p.isSound()
	passes := watch.store.Stats().ScrubPasses
	known := watch.store.Stats().Damage // has all that these passes have found
	sealed, err := hooksOf[storeHooks](watch.store).Sealed()
	if err != nil || p.dead.Load() {
		return // the store is closed
	}
	p.scrubbing.sealed.Store(&sealedFiles{time.Now(), sealed})
	if sound && p.isSound() {
		if len(known) > 0 {
			p.w.violate(soundDisk, "", "%s reports damage: %v", p.name, known)
		}
		if passes > watch.passes && len(sealed) > 0 {
			p.w.checked(soundDisk)
		}
	}
	if passes > watch.passes {
		p.w.checked(scrubFinds)
	}
	if watch.idle += time.Second; passes > watch.passes || p.drive.slow.Load() > 0 {
		watch.passes, watch.idle = passes, 0
	}
	if watch.idle > p.w.plan.care.scrub+scrubSlack {
		p.w.violate(scrubFinds, "", "the scrub of %s has ended no pass for %v", p.name, watch.idle)
	}
	if damaged != watch.damaged {
		watch.damaged, watch.due = damaged, passes+2 // the first pass may have begun too early
	}
	if damaged != nil && sealed[*damaged] > 0 && passes >= watch.due && len(known) == 0 {
		p.w.violate(scrubFinds, "", "a whole pass of the scrub of %s has missed the damage in %s", p.name, *damaged)
	}
}

// rot lets one sealed segment rot.
func (w *world) rot() {
	if w.plan.care.scrub > 0 {
		w.spoilOnce("unread damage", (*machine).damageSealed, func(m *machine) bool { return len(m.sealedNow()) > 0 })
	}
}

// spoilOnce damages one disk before the storm ends, if the cluster is ever ready for that. The
// fault is not among those of the plan, which strike at random, and may never find it ready.
func (w *world) spoilOnce(name string, do func(*machine), possible func(*machine) bool) {
	end := time.Now().Add(w.plan.calmTime + w.plan.stormTime/2)
	var struck atomic.Bool
	f := fault{name: name, spreads: true, strike: spoil(func(m *machine) {
		struck.Store(true)
		do(m)
	}, func(m *machine) bool { return m.mayBeDamaged() && possible(m) })}
	for time.Sleep(upTo(w.plan.calmTime)); w.plan.voters >= 3 && time.Now().Before(end) && !struck.Load(); time.Sleep(2 * time.Second) {
		w.inject(f, w.anyMachine(), time.Millisecond)
	}
}

// breakFiles lets one node find a file damaged or missing when it starts.
func (w *world) breakFiles() {
	if w.plan.care.brokenFile {
		w.spoilOnce("broken file", (*machine).breakFile, func(*machine) bool { return true })
	}
}

// breakFile destroys the votes or the manifest while the node is down. The node is cut off at
// first, so it must wait for its healing. It must not go on under its old id: it could vote twice.
func (m *machine) breakFile() {
	m.drive.damages.Add(1)
	m.w.samples.began.Add(1)
	id, up := m.nodeID(), m.down(false)
	path, offsets := filepath.Join(datadir.Group(dataDir), "raft.db"), []int64{10, pageBytes + 10}
	if rand.IntN(3) == 0 {
		path, offsets = filepath.Join(storeIn(dataDir), "MANIFEST"), []int64{rand.Int64N(100)}
	}
	if rand.IntN(2) == 0 {
		m.w.note("", "%s has damage in %s", m.name, path)
		m.locked(func() { must(0, m.disk.SyncDir(filepath.Dir(path))) }) // no power cut brings an earlier file back
		m.flip(path, offsets, nil)
	} else {
		m.w.note("", "%s has lost %s", m.name, path)
		m.locked(func() { must(0, errors.Join(m.disk.Remove(path), m.disk.SyncDir(filepath.Dir(path)))) })
	}
	time.AfterFunc(upTo(3*time.Second), m.isolate(false, true))
	for up(); m.whole() != nil; {
		time.Sleep(time.Second)
	}
	if m.w.checked(oneVote); m.nodeID() == id {
		m.w.violate(oneVote, "", "%s goes on although %s was destroyed", id, path)
	}
}

// sealedNow returns the sizes of the node's sealed segments, if it has just told them.
func (m *machine) sealedNow() map[string]int64 {
	if told := m.scrubbing.sealed.Load(); told != nil && time.Since(told.at) <= time.Second {
		return told.sizes
	}
	return nil
}

// damageSealed flips a bit in a sealed segment, and returns when the node has got rid of the file.
func (m *machine) damageSealed() {
	sizes := m.sealedNow()
	if len(sizes) == 0 {
		return
	}
	path, id := slices.Sorted(maps.Keys(sizes))[rand.IntN(len(sizes))], m.nodeID()
	at := rand.Int64N(min(sizes[path], 64<<rand.IntN(40))) // sometimes in the header
	m.drive.damages.Add(1)
	flipped := m.flip(path, []int64{at}, nil)
	if flipped == nil {
		return
	}
	m.w.note("", "%s has unread damage in %s at %d", m.name, path, at)
	m.w.samples.began.Add(1)
	m.scrubbing.damaged.Store(&path)
	defer m.scrubbing.damaged.Store(nil)
	for m.stillHas(path, flipped) {
		time.Sleep(time.Second)
	}
	m.w.samples.began.Add(1)
	if time.Sleep(2 * time.Second); m.nodeID() != id { // otherwise a merge has dropped the damage
		m.w.reach(rotHealed)
	}
}

// stillHas reports whether a file begins with the given bytes. A new store has files of the same
// names as the old one.
func (m *machine) stillHas(path string, beginning []byte) (has bool) {
	m.locked(func() {
		data, err := vfs.ReadFile(m.disk, path)
		has = err == nil && bytes.HasPrefix(data, beginning)
	})
	return has
}
