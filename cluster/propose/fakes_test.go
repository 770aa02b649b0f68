package propose

import (
	"errors"
	"math"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/cluster/internal/clustertest"
	"github.com/raftcask/raftcask/fsm"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// fakeRaft stores and applies proposed entries one after another, as the leader of a one-node
// cluster would. A test can make it hold back, refuse or lose them.
type fakeRaft struct {
	t     testing.TB
	store *engine.Store
	term  uint64 // the current term; an entry of another term has no effect
	// noteCommitted is Proposer.NoteCommitted.
	noteCommitted func([]*raft.Log)

	mu      sync.Mutex
	entries [][]byte
	index   uint64
	hold    bool
	held    []*fakeFuture
	refuse  error // answer to new entries, which are not stored
	arrived chan struct{}
}

type fakeFuture struct {
	sent     time.Time
	data     []byte
	done     chan struct{}
	err      error
	response any
	index    uint64
}

func (f *fakeFuture) Error() error  { <-f.done; return f.err }
func (f *fakeFuture) Response() any { return f.response }
func (f *fakeFuture) Index() uint64 { return f.index }

func newFakeRaft(t testing.TB, now func() time.Time) *fakeRaft {
	t.Helper()
	store, err := engine.Open("cask", &engine.Options{Replicated: true, Ordered: true, FS: simdisk.NewMem(), Logger: clustertest.Quiet(), Now: now, SegmentBytes: 64 << 20})
	must(t, err)
	t.Cleanup(func() { _ = store.Close() })
	return &fakeRaft{t: t, store: store, term: 1, noteCommitted: func([]*raft.Log) {}, arrived: make(chan struct{}, 1000)}
}

func (r *fakeRaft) Apply(data []byte, _ time.Duration) raft.ApplyFuture {
	r.mu.Lock()
	defer r.mu.Unlock()
	f := &fakeFuture{data: data, sent: time.Now(), done: make(chan struct{})}
	r.entries = append(r.entries, data)
	switch {
	case r.refuse != nil:
		f.err = r.refuse
		close(f.done)
	case r.hold:
		r.held = append(r.held, f)
	default:
		r.applyLocked(f)
	}
	select {
	case r.arrived <- struct{}{}:
	default: // the test does not count them
	}
	return f
}

func (r *fakeRaft) applyLocked(f *fakeFuture) {
	r.showLocked(f)
	close(f.done)
}

// showLocked applies an entry, and does not answer it yet.
func (r *fakeRaft) showLocked(f *fakeFuture) {
	r.index++
	f.index = r.index
	if err := r.store.Append([]engine.Entry{{Index: r.index, Term: r.term, Data: f.data}}); err != nil {
		r.t.Errorf("append: %v", err)
	}
	r.noteCommitted([]*raft.Log{{Index: r.index, Data: f.data}})
	if err := r.store.Commit(r.index); err != nil {
		r.t.Errorf("commit: %v", err)
	}
	if term, _ := engine.BatchTerm(f.data); term != r.term {
		f.response = fsm.ErrStaleTerm
	}
}

// applyNow applies an entry that no proposer has built.
func (r *fakeRaft) applyNow(e *entry) {
	r.t.Helper()
	data, err := encode(new(engine.Batch), e, r.term, 0)
	must(r.t, err)
	r.Apply(data, 0)
}

// setHold makes raft keep entries instead of applying them.
func (r *fakeRaft) setHold(hold bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.hold = hold
}

// fly proposes an operation, and keeps its entry in flight until release.
func (r *fakeRaft) fly(p *Proposer, eval func(*Tx, int)) chan error {
	r.t.Helper()
	r.setHold(true)
	result := do(p, eval)
	r.awaitEntry()
	return result
}

// release applies the entries that were held. If err is not nil, it answers them with err instead.
func (r *fakeRaft) release(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, f := range r.held {
		if err != nil {
			f.err = err
			close(f.done)
		} else {
			r.applyLocked(f)
		}
	}
	r.held, r.hold = nil, false
}

// releaseOlder applies the entries that have been held for some time.
func (r *fakeRaft) releaseOlder(age time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for ; len(r.held) > 0 && time.Since(r.held[0].sent) >= age; r.held = r.held[1:] {
		r.applyLocked(r.held[0])
	}
}

func (r *fakeRaft) setRefuse(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.refuse = err
}

func (r *fakeRaft) setTerm(term uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.term = term
}

func (r *fakeRaft) count() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.entries)
}

// awaitEntry waits for the next entry to arrive.
func (r *fakeRaft) awaitEntry() {
	r.t.Helper()
	select {
	case <-r.arrived:
	case <-time.After(10 * time.Second):
		r.t.Fatal("no entry was proposed")
	}
}

func (r *fakeRaft) get(key string) (string, bool) {
	r.t.Helper()
	value, _, err := r.store.Read([]byte(key), math.MaxInt)
	if errors.Is(err, engine.ErrNotFound) {
		return "", false
	}
	must(r.t, err)
	return string(value), true
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
