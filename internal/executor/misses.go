package executor

// This file predicts which writes will miss the page cache, so that only those get a dry run. A dry
// run loads a write's records into the cache before the proposer needs them. A command is warm if
// it needs none. Its class is its name, or the script that it runs.
//
// The engine tells whether the keys that a command names are cached. For most commands that decides.
// But nobody knows beforehand which nodes of a large collection, or which keys of a script, will be
// read. Such a command gets dry runs until its class, or its first key, has gone without a miss for
// a while. If the proposer then meets a miss after all, it takes the command back, and the whole
// class gets dry runs again.
//
// Taking commands back at their first miss would need no prediction, but every cold write would
// then wait for the proposer twice.

import (
	"hash/crc32"
	"sync"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/txenv"
)

const (
	// Dry runs end after warmStreak of them in a row without a miss, but not within warmTime after
	// a miss.
	warmStreak = 8
	warmTime   = time.Second
	// After a wait of the proposer, a class gets dry runs for warmTime plus penaltyFactor times the
	// wait. So wrong predictions take only a small share of the proposer's time.
	penaltyFactor = 20
	maxPenalty    = 30 * time.Second
	// missSlots is the size of each table. Commands that share a slot are only predicted less well.
	missSlots = 1024
)

// missHistory is safe for concurrent use. Its times count from began.
type missHistory struct {
	began time.Time

	mu      sync.Mutex
	classes [missSlots]classHistory
	keys    [missSlots]keyHistory
}

type classHistory struct {
	// A script need not read the keys that it names. So its calls with an uncached key can prove warm
	// too. They are counted separately.
	cached, uncached streak
	penaltyEnd       time.Duration
}

type keyHistory struct {
	hash uint64
	idle int // idle counts the dry runs of other keys since this one was used.
	streak
}

// streak counts dry runs since the last miss.
type streak struct {
	hits   int
	warmAt time.Duration
}

func (s *streak) warm(now time.Duration) bool { return s.hits == warmStreak && now >= s.warmAt }

func (s *streak) note(missed bool, now time.Duration) {
	s.hits = min(s.hits+1, warmStreak)
	if missed {
		*s = streak{warmAt: now + warmTime}
	}
}

// footprint is what is known of a command's reads before it runs.
type footprint struct {
	class, key uint64 // These are the results of classOf and keyOf.
	script     bool
	uncached   bool // A key that it names may have to come from the disk.
	indirect   bool // It may read records that it does not name.
}

// hashOf has no seed, so the same commands share a slot in every run.
func hashOf(b []byte) uint64 { return uint64(crc32.ChecksumIEEE(b)) }

// classOf hashes the name of a command, or the script that it runs.
func classOf(call *command.Call) uint64 {
	if call.Spec.Script && len(call.Args) > 1 {
		return hashOf(call.Args[1])
	}
	return hashOf([]byte(call.Spec.Name))
}

// keyOf adds the first key of a call to the hash of its class.
func keyOf(call *command.Call, class uint64) uint64 {
	for i := range call.Spec.KeysOf(call.Args) {
		return class + uint64(call.DB) + hashOf(call.Args[i])
	}
	return class
}

func footprintOf(disk txenv.ReadDisk, call *command.Call) footprint {
	spec := call.Spec
	class := classOf(call)
	f := footprint{class: class, key: keyOf(call, class), script: spec.Script, indirect: !namesItsKeys(spec) || spec.Is(command.Walks)}
	for i := range spec.KeysOf(call.Args) {
		key := keyspace.InDatabase(call.DB, call.Args[i])
		hasNodes, cached := disk.Probe(key)
		f.indirect = f.indirect || hasNodes
		if !cached {
			f.uncached = true
			break
		}
	}
	return f
}

// mayMiss reports whether a dry run is worth its cost.
func (h *missHistory) mayMiss(f footprint) bool {
	if f.uncached && !f.script {
		return true
	}
	now := time.Since(h.began)
	h.mu.Lock()
	defer h.mu.Unlock()
	class := &h.classes[f.class%missSlots]
	key := &h.keys[f.key%missSlots]
	switch {
	case now < class.penaltyEnd:
		return true
	case f.uncached:
		return !class.uncached.warm(now)
	case key.hash == f.key && key.warm(now):
		key.idle = 0
		return false
	default:
		return f.indirect && !class.cached.warm(now)
	}
}

// noteDryRun learns from a command's dry run.
func (h *missHistory) noteDryRun(f footprint, missed bool) {
	if f.uncached && !f.script { // it gets a dry run in any case
		return
	}
	now := time.Since(h.began)
	h.mu.Lock()
	defer h.mu.Unlock()
	switch class := &h.classes[f.class%missSlots]; {
	case f.uncached:
		class.uncached.note(missed, now)
	case f.indirect:
		class.cached.note(missed, now)
		h.keys[f.key%missSlots].noteKey(f.key, missed, now)
	case missed: // only a penalty has caused the dry run
		class.penaltyEnd = max(class.penaltyEnd, now+warmTime)
	}
}

// noteKey gives the slot to another key only if its own key is hardly used.
func (k *keyHistory) noteKey(hash uint64, missed bool, now time.Duration) {
	if k.hash != hash {
		k.idle++
		if k.idle <= k.hits {
			return
		}
		*k = keyHistory{hash: hash}
	}
	k.idle = 0
	k.note(missed, now)
}

// noteWait learns from a call that has met a miss in the proposer.
func (h *missHistory) noteWait(call *command.Call, waited time.Duration) {
	parts := appendParts(nil, []command.Call{*call})
	end := time.Since(h.began) + min(warmTime+penaltyFactor*waited, maxPenalty)
	h.mu.Lock()
	defer h.mu.Unlock()
	for i := range parts {
		hash := classOf(&parts[i])
		class := &h.classes[hash%missSlots]
		*class = classHistory{penaltyEnd: max(class.penaltyEnd, end)}
		h.keys[keyOf(&parts[i], hash)%missSlots] = keyHistory{}
	}
}
