package cluster

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// A write that no majority has room for must not reach raft. If the leader could not store it, raft
// would step down. If the followers could not store it, the write would stay in flight, and reads
// would wait for its outcome. So the leader refuses writes while its own disk is full, or while no
// majority has room. Each node's engine keeps room for elections, and for entries that arrive
// before the leader knows that the disk is full (bitcask/engine/space_logreserve.go).
//
// The leader asks the voters every second, and after every 2 MiB that it has proposed. If its own
// disk is full and a majority has room, another node takes over.
//
// Reads still wait for room in two cases: one transaction is larger than the log's reserve (34 MiB
// with a node's defaults) and the followers turn out to be too full for it, or a copy-on-write file
// system refuses writes to allocated space.

const (
	// diskCheck is how often a leader asks the other voters whether their disks are full. While any
	// disk is full, it asks ten times as often: one more full disk could leave no majority with
	// room.
	diskCheck = time.Second
	// diskCheckBytes: the leader also asks when it has proposed this much since it asked last. A
	// full follower must be noticed before it has used up its log's reserve.
	diskCheckBytes = 2 * mib
)

// disks is what a leader knows about the disks of the other voters.
type disks struct {
	askedAt    uint64       // the bytes that had been proposed when the leader asked last; only the proposer uses it
	reserveUse atomic.Int32 // an engine.ReserveUse: a majority has used at most this much

	mu     sync.Mutex
	asking map[string]bool
	last   map[string]reply[stateAnswer] // the last answer of each voter, or the error
}

// Fullness implements propose.Engine. It includes the other voters: a majority must have room for
// each write.
func (s awakeStore) Fullness() engine.Fullness {
	d := &s.instance.disks
	if proposed := s.instance.group.counters.EntryBytes.Load(); proposed-d.askedAt >= diskCheckBytes {
		d.askedAt = proposed
		s.instance.askDisks()
		s.instance.group.memory.wake.Notify()
	}
	return max(s.watchedStore.Fullness(), engine.Fullness(s.instance.fullness.Load()))
}

// ReserveUse includes the other voters, as Fullness does.
func (s awakeStore) ReserveUse() engine.ReserveUse {
	return max(s.watchedStore.ReserveUse(), engine.ReserveUse(s.instance.disks.reserveUse.Load()))
}

// watchDisks asks the other voters, while this node leads, whether their disks are full. If the
// leader's own disk is full and a majority has room, another node takes over.
func (s *raftInstance) watchDisks() {
	d, g := &s.disks, s.group
	s.worker.Go(s.advanceFullLog)
	var askedIn uint64 // the term of the answers
	for pause := diskCheck; wait.For(s.ctx, pause); {
		pause = diskCheck
		term, leads := s.leading()
		if !leads || term != askedIn { // a disk may have become full while another node led
			askedIn = term
			d.mu.Lock()
			d.last = map[string]reply[stateAnswer]{}
			d.mu.Unlock()
		}
		if !leads {
			s.fullness.Store(int32(engine.HasRoom))
			d.reserveUse.Store(int32(engine.ReserveAmple))
			continue
		}
		s.askDisks()
		others, _ := s.voters()
		d.mu.Lock()
		fullest, successor := s.compareDisks(others)
		d.mu.Unlock()
		full := g.store.Fullness() != engine.HasRoom
		if full || fullest != engine.HasRoom {
			pause /= 10
		}
		if full && s.fullness.Load() == int32(engine.HasRoom) && successor != "" {
			if err := g.Transfer(s.ctx, successor); err != nil {
				g.log.Debug("the disk is full, and nobody else leads yet", "error", err)
			}
		}
	}
}

// advanceEntries is how many empty entries take the log past its last write. On a full disk each of
// them causes a snapshot, which drops at least half of the log.
const advanceEntries = 20

// advanceFullLog proposes empty entries while the disks are full, and the garbage is in a segment
// that the log still needs. A log keeps its last entry, so without further ones a store of a single
// segment could never merge.
func (s *raftInstance) advanceFullLog() {
	g := s.group
	var own uint64 // the applied index after the last empty entry
	left := 0
	for wait.Tick(s.ctx, snapshotCheck) {
		term, leads := s.leading()
		if !leads || s.fullness.Load() == int32(engine.HasRoom) && g.store.Fullness() == engine.HasRoom {
			left = 0
			continue
		}
		if g.AppliedIndex() != own && g.store.LogHoldsRoom() {
			left = advanceEntries
		}
		if left > 0 {
			left--
			_ = s.first(s.ctx, term) // after an error, the next leader goes on
			own = g.AppliedIndex()
		}
	}
}

// askDisks asks the other voters. It doesn't wait for the answers: a silent voter must not delay
// the news that another one is full.
func (s *raftInstance) askDisks() {
	others, _ := s.voters()
	d := &s.disks
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, id := range others {
		if d.asking[id] {
			continue
		}
		d.asking[id] = true
		s.worker.Go(func() { // ends when the node has answered, or after controlTimeout
			a, err := ask(s.ctx, s.group.send, id, stateRequest{})
			d.mu.Lock()
			defer d.mu.Unlock()
			delete(d.asking, id)
			d.last[id] = reply[stateAnswer]{id, a, err}
			s.compareDisks(others)
		})
	}
}

// compareDisks updates s.fullness: the disks of a majority are at most this full. It does nothing
// until there is an answer or an error from each of the other voters. It returns how full the
// fullest disk is, and the node that should lead if the leader's disk is full: of the other nodes
// with room, the one that has applied most. The caller must hold disks.mu.
func (s *raftInstance) compareDisks(others []string) (fullest engine.Fullness, successor string) {
	all := []engine.Fullness{s.group.store.Fullness()}
	uses := []engine.ReserveUse{s.group.store.ReserveUse()}
	var latest uint64
	for _, id := range others {
		r, known := s.disks.last[id]
		if !known {
			return engine.HasRoom, ""
		}
		a := r.answer
		if r.err != nil || a.Quarantined {
			continue
		}
		all, uses = append(all, a.Fullness), append(uses, a.ReserveUse)
		if a.Fullness == engine.HasRoom && a.LastIndex >= latest {
			successor, latest = id, a.LastIndex
		}
	}
	s.disks.reserveUse.Store(int32(ofMajority(uses, len(others)+1)))
	s.fullness.Store(int32(ofMajority(all, len(others)+1)))
	return slices.Max(all), successor
}

// ofMajority returns the lowest value that a majority of the voters does not exceed. A voter that
// has not answered counts as the highest one.
func ofMajority[T ~int32](answers []T, voters int) T {
	slices.Sort(answers)
	return answers[min(quorumOf(voters), len(answers))-1]
}
