package world

// A real power cut seldom comes in the millisecond in which an acknowledged entry is not safe. So
// the simulation cuts the power of copies of the disks: now and then, and whenever a node applies
// an entry while a segment of its own is not synced.

import (
	"cmp"
	"log/slog"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/fsm"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// progress is the highest entry that any node has applied.
type progress struct {
	applied, term atomic.Uint64
	time          atomic.Int64 // in that entry, ms since 1970
	suspected     atomic.Int64 // when the disks were last checked for a suspicion, ns since 1970
}

// suspicionPause limits the checks for suspicions, because a merge also leaves a segment unsynced.
const suspicionPause = 50 * time.Millisecond

// noteProgress is called before the machine sends anything, so it must not wait.
func (m *machine) noteProgress() {
	p, highest := m.process.Load(), &m.w.progress
	if p == nil {
		return
	}
	store := cmp.Or(p.store(), p.stopping.Load())
	if store == nil {
		return
	}
	index, term := store.Applied()
	if index <= highest.applied.Load() {
		return
	}
	highest.applied.Store(index)
	highest.term.Store(term)
	highest.time.Store(store.LoggedTime())
	if now := time.Now().UnixNano(); p.unsynced.any() && now-highest.suspected.Load() > int64(suspicionPause) {
		highest.suspected.Store(now)
		try(p.acked)
	}
}

// unsynced has the segments that a process has written since their last sync.
type unsynced struct {
	mu    sync.Mutex
	names []string
}

func (u *unsynced) note(name string, written bool) {
	if !strings.HasSuffix(name, ".seg") {
		return
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.names = slices.DeleteFunc(u.names, func(other string) bool { return other == name }); written {
		u.names = append(u.names, name)
	}
}

func (u *unsynced) any() bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return len(u.names) > 0
}

// checkDisks checks that a majority of the voters would still have what the node has applied if
// all machines lost power at this moment. A spoiled disk may have had the entry, so it counts.
func (p *process) checkDisks() {
	node := p.node()
	if node == nil {
		return
	}
	index, term, voters := hooksOf[groupHooks](node.Group()).Durable()
	var sound []crashed
	for _, m := range p.w.machines {
		if m.isSound() && slices.Contains(voters, m.nodeID()) {
			sound = append(sound, m.crash())
		}
	}
	have := len(voters) - len(sound)
	if !p.w.checks(onDisks, len(voters) == 0 || have > len(voters)/2) {
		return
	}
	for _, c := range sound {
		c.open(func(store *engine.Store) {
			if fsm.NewLogStore(store).Holds(index, term) {
				have++
			}
		})
		if have > len(voters)/2 {
			return
		}
	}
	p.w.violate(onDisks, "", "%s has acknowledged entry %d, which %d of %d voters would have after a power cut", p.name, index, have, len(voters))
}

// crashed is what a machine would find on its disk after a power cut.
type crashed struct {
	of   *machine
	disk *simdisk.Mem
}

// crash copies the disk. Most often, the copy lacks all that is not synced.
func (m *machine) crash() crashed {
	var rng *rand.Rand
	if rand.IntN(4) == 0 {
		rng = rand.New(rand.NewPCG(rand.Uint64(), 0))
	}
	c := crashed{of: m}
	m.locked(func() { c.disk = m.disk.CrashClone(rng) })
	return c
}

// open calls use with the store of a sound disk. A store that cannot be opened holds no entry, and
// is a violation by itself.
func (c crashed) open(use func(*engine.Store)) {
	store, err := engine.Open(filepath.Join(datadir.Group(dataDir), "cask"), &engine.Options{
		FS: c.disk, Replicated: true, Logger: slog.New(slog.DiscardHandler), SegmentBytes: 128 << 10, MaxValueBytes: 1 << 20,
		Merge: engine.MergePolicy{Disabled: true}, Scrub: engine.ScrubPolicy{Disabled: true},
	})
	if err == nil {
		use(store)
		err = store.Close()
	}
	if err != nil {
		c.of.w.violate(onDisks, "", "after a power cut, %s could not use its store: %v", c.of.name, err)
	}
}
