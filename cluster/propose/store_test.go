package propose

import (
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/rig/vtime"
)

// TestLeaseEndsWithAnEngineWrittenForRelease03: that engine passes on the methods of its time.
func TestLeaseEndsWithAnEngineWrittenForRelease03(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		first, r := testProposerAt(t, time.Now, nil)
		p := New(r, struct {
			Engine
			ordered
		}{r.store, r.store}, first.opts)
		r.noteCommitted = p.NoteCommitted
		p.Start()
		defer p.Shutdown(time.Second)
		p.SetTerm(1)
		must(t, <-do(p, put(string(keyspace.Level), "2")))
		go p.SweepExpired(t.Context(), sweepPause)
		l := leaseLeader{t, p, r}
		if l.holdLock(1000); !l.locked() {
			t.Fatal("the lock was not taken")
		}
		if time.Sleep(2 * leaseGrace); l.locked() {
			t.Error("the lock of a dead holder is still taken")
		}
	})
}
