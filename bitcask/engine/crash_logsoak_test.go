package engine

import (
	"context"
	"fmt"
	"maps"
	"strconv"

	"github.com/raftcask/raftcask/internal/sys/vfs"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// replica is a machine whose store is replicated, and the log that raft gave it.
type replica struct {
	*machine
	logModel
	synced uint64 // last entry that no crash may remove
	term   uint64
	saved  map[string]uint64 // checkpoints, and where they end
}

func (m *machine) runReplicated() {
	r := &replica{machine: m, logModel: logModel{entries: map[uint64]Entry{}}, term: 1, saved: map[string]uint64{}}
	tight := m.rng.IntN(3) == 0
	m.options = func(fs vfs.FS) *Options {
		o := replicatedOptions(fs)
		o.SegmentBytes = 600 + 900*int64(m.rng.IntN(3))
		return o
	}
	m.check = r.checkCrash
	must(m.t, m.open())
	for n := range 150 {
		if tight && m.rng.IntN(3) == 0 {
			if m.full = m.rng.IntN(3) > 0; m.full {
				m.disk.SetLimit(m.disk.Used() + 512*int64(m.rng.IntN(8)))
			} else {
				m.disk.SetLimit(0)
			}
		}
		r.step(n)
		checkReplicated(m.t, m.s, &r.logModel, r.synced)
	}
}

// checkCrash checks the log that a crash left, and makes the model agree with it.
func (r *replica) checkCrash() {
	applied, _ := r.s.Applied()
	last := max(r.s.LastIndex(), applied)
	if last < r.synced || last > r.last {
		r.t.Fatalf("after a crash the log ends at %d; %d was stored, %d the last that was written", last, r.synced, r.last)
	}
	r.last, r.synced = last, last
	r.forgotten = max(r.forgotten, r.s.log.forgotten.Load())
	checkReplicated(r.t, r.s, &r.logModel, last)
	for _, c := range r.s.Checkpoints() {
		if at, ok := r.saved[c.Name]; !ok || at != c.Index {
			r.t.Fatalf("checkpoint %q ends at %d, was saved: %v, at %d", c.Name, c.Index, ok, at)
		}
	}
	if r.rng.IntN(2) == 0 { // the next leader says what is committed
		must(r.t, r.s.Commit(r.committed))
	}
}

// step does one thing that raft or the store's background work may do.
func (r *replica) step(n int) {
	rng := r.rng
	applied, _ := r.s.Applied()
	switch lot := rng.IntN(100); {
	case lot < 40:
		r.append(n)
	case lot < 45:
		if r.do("sync", r.s.Sync) == done {
			r.synced = r.last
		}
	case lot < 62 && r.synced > r.committed:
		r.committed += 1 + rng.Uint64N(r.synced-r.committed)
		r.do(fmt.Sprint("commit ", r.committed), func() error { return r.s.Commit(r.committed) })
	case lot < 70 && r.last > r.committed:
		r.truncate(r.committed + rng.Uint64N(r.last-r.committed))
	case lot < 76:
		forget := rng.Uint64N(applied + 1)
		r.forgotten = max(r.forgotten, forget)
		r.do(fmt.Sprint("forget ", forget), func() error { r.s.ForgetBefore(forget + 1); return nil })
	case lot < 79:
		r.do("merge all", func() error { return r.s.Merge(context.Background()) })
	case lot < 83:
		r.do("merge some", func() error { return mergeSome(r.s, rng) })
	case lot < 85:
		r.do("make hints", func() error { return r.s.merges.buildHints(r.s.ctx) })
	case lot < 89:
		r.saved[strconv.Itoa(n)] = applied
		r.do(fmt.Sprint("save a checkpoint at ", applied), func() error { return saveCheckpoint(r.s, n) })
	case lot < 92:
		r.do("bring up another store", r.bringUpAnother)
	case lot < 94:
		r.adopt(n, applied)
	case lot < 96:
		r.do("look at it from outside", func() error { return r.look(r.committed, r.contents) })
	case lot < 98:
		r.do("close and open", r.restart)
	}
}

func (r *replica) append(n int) {
	before, what, write := r.last, "append", r.s.Append
	unsynced := r.rng.IntN(2) == 0
	if unsynced { // as the leader does
		what, write = "append unsynced", r.s.AppendUnsynced
	}
	batch := randomEntries(r.rng, &r.logModel, n, r.term)
	for _, e := range batch {
		r.entries[e.Index], r.last = e, e.Index
	}
	outcome := r.do(fmt.Sprint(what, " up to ", r.last), func() error { return write(batch) })
	if outcome == refused { // some entries may be in the log
		r.last = max(before, r.s.LastIndex())
	}
	if outcome != crashed && !unsynced && r.last > before {
		r.synced = r.last
	}
}

// truncate removes the end of the log, as raft does for a leader of the next term.
func (r *replica) truncate(after uint64) {
	before := r.synced
	r.synced = min(before, after)
	r.term++
	switch r.do(fmt.Sprint("truncate after ", after), func() error { return r.s.TruncateAfter(after) }) {
	case done:
		r.last, r.synced = after, after
	case refused:
		r.synced = before
	}
}

// adopt makes the store adopt a snapshot of itself. This drops the entries after the snapshot.
func (r *replica) adopt(n int, applied uint64) {
	before, forgotten := r.synced, r.forgotten
	r.saved[strconv.Itoa(n)], r.synced, r.forgotten = applied, applied, max(r.forgotten, applied)
	r.committed = applied
	switch r.do(fmt.Sprint("adopt its own state at ", applied), func() error { return adoptCopy(r.s, n) }) {
	case done:
		r.last = applied
	case refused:
		r.synced, r.forgotten = before, forgotten
	}
}

// bringUpAnother sends the saved checkpoint, or the present state, to an empty store.
func (r *replica) bringUpAnother() error {
	c, err := r.s.Checkpoint()
	if saved := r.s.Checkpoints(); err == nil && len(saved) > 0 && !saved[0].Emptied && r.rng.IntN(3) > 0 {
		c.Release()
		c, err = r.s.OpenCheckpoint(saved[0].Name)
	}
	if err != nil {
		return err
	}
	to, err := Open("db", replicatedOptions(simdisk.NewMem()))
	must(r.t, err)
	in, err := copyOf(c, to)
	if err != nil {
		return err
	}
	must(r.t, to.Adopt(in, CheckpointInfo{Name: "copy"}))
	for range 2 {
		if got, want := contents(r.t, to), r.contents(c.Index()); !maps.Equal(got, want) {
			r.t.Fatalf("the copy of checkpoint %d holds\n%v\nshould hold\n%v", c.Index(), got, want)
		}
		must(r.t, to.Merge(context.Background()))
	}
	return to.Close()
}
