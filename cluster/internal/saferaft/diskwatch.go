package saferaft

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raftcask/raftcask/internal/sys/vfs"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// ErrStalled means that a disk operation takes too long.
var ErrStalled = errors.New("cluster: disk stalled")

// DiskWatch notices disk operations that hang. In raft, a leader whose disk hangs still sends
// heartbeats, and so keeps a leadership that it cannot use (hashicorp/raft#503, #614). Here its
// messages stop after a first limit (transport.go), and another node takes over. After a second
// limit the process ends, because a hanging write cannot be canceled.
//
// An append that begins several segments needs dozens of syncs. On a slow disk that may take longer
// than the second limit, so this one counts from the disk's last answer.
//
// Time during which this process was paused or the machine was suspended does not count, because
// that is not the disk's fault.
type DiskWatch struct {
	leaderLimit, limit time.Duration
	onFatal            func(error)
	stuck              atomic.Pointer[error]

	mu       sync.Mutex
	now      time.Duration // the time that Run has counted, without pauses
	answered time.Duration // when a sync of a directory has last returned
	running  map[uint64]diskOp
	next     uint64
}

type diskOp struct {
	what  string
	since time.Duration
}

// NewDiskWatch returns a watch with the two limits. onFatal ends the process.
func NewDiskWatch(leaderLimit, limit time.Duration, onFatal func(error)) *DiskWatch {
	return &DiskWatch{leaderLimit: leaderLimit, limit: limit, onFatal: onFatal, running: map[uint64]diskOp{}}
}

// Begin records the start of an operation. The caller calls done when the operation has ended.
func (w *DiskWatch) Begin(what string) (done func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.next++
	id := w.next
	w.running[id] = diskOp{what, w.now}
	return func() {
		w.mu.Lock()
		delete(w.running, id)
		w.mu.Unlock()
	}
}

// Listen returns fs, and takes each of its syncs of a directory for an answer of the disk. Every
// operation that needs more than a few syncs has such ones between them.
func (w *DiskWatch) Listen(fs vfs.FS) vfs.FS { return listenedFS{fs, w} }

type listenedFS struct {
	vfs.FS
	watch *DiskWatch
}

func (l listenedFS) SyncDir(dir string) error {
	err := l.FS.SyncDir(dir)
	l.watch.mu.Lock()
	defer l.watch.mu.Unlock()
	l.watch.answered = l.watch.now
	return err
}

// silence returns the time since the disk's last answer.
func (w *DiskWatch) silence() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.now - w.answered
}

// oldest returns the operation that has been running for the longest time.
func (w *DiskWatch) oldest() (what string, age time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, op := range w.running {
		if d := w.now - op.since; d > age {
			what, age = op.what, d
		}
	}
	return what, age
}

// SetStuck gives a reason other than the disk why this node could not use a leadership; nil takes
// it back. The node behaves as after the first limit, but the process does not end.
func (w *DiskWatch) SetStuck(reason error) { w.stuck.Store(&reason) }

// Stuck returns the argument of the last call of SetStuck.
func (w *DiskWatch) Stuck() error {
	if reason := w.stuck.Load(); reason != nil {
		return *reason
	}
	return nil
}

// Stalled returns ErrStalled while an operation takes longer than leaderLimit. It also returns the
// error of Stuck.
func (w *DiskWatch) Stalled() error {
	if err := w.Stuck(); err != nil {
		return err
	}
	if what, age := w.oldest(); age > w.leaderLimit {
		return fmt.Errorf("%w: %s has been running for %s", ErrStalled, what, age.Round(time.Millisecond))
	}
	return nil
}

// Run ends the process when an operation exceeds the limit.
func (w *DiskWatch) Run(ctx context.Context) {
	looked := time.Now()
	for wait.Tick(ctx, max(w.leaderLimit/20, time.Millisecond)) {
		now := time.Now()
		w.pass(now.Sub(looked))
		looked = now
		if what, age := w.oldest(); min(age, w.silence()) > w.limit {
			w.onFatal(fmt.Errorf("%w: %s has been running for %s, the limit is %s; the disk does not answer", ErrStalled, what, age.Round(time.Millisecond), w.limit))
			return
		}
	}
}

// pass adds the time since the last check. If that is long, this process was paused, so only a part
// of the time counts.
func (w *DiskWatch) pass(elapsed time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.now += min(elapsed, w.limit/20)
}
