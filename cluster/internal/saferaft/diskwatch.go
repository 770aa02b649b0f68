package saferaft

import (
	"context"
	"errors"
	"fmt"
	"slices"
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
// messages stop after a first limit (transport.go), and another node takes over. That limit grows
// with the syncs of the others, because it helps nobody to replace a slow leader by a slow one.
// After a second limit the process ends, because a hanging write cannot be canceled.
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
	others             atomic.Int64 // see SetOthers

	mu       sync.Mutex
	now      time.Duration // the time that Run has counted, without pauses
	answered time.Duration // when the disk has last answered; see Listen
	running  map[uint64]diskOp
	next     uint64
	recent   [recentSyncs]measuredSync // sync number n is at n % recentSyncs
	syncs    uint64
}

const (
	// recentSyncs is how many syncs a DiskWatch remembers.
	recentSyncs = 5
	// syncMemory is how long a single slow sync counts. In an idle cluster, no others push it out.
	syncMemory = 30 * time.Second
	// syncsPerAppend is how many syncs an append needs if it begins a segment.
	syncsPerAppend = 6
)

// SyncTimes says how fast a disk is. Nodes send it to each other.
type SyncTimes struct {
	// Longest is the longest of the recent syncs, and of the operations that are running. After
	// syncMemory, a sync counts only through Usual.
	Longest time.Duration `json:"longest,omitempty"`
	// Usual is the median of the recent syncs, or the last one if that was shorter. So one sync
	// that hangs does not change it, and one that is fast again does.
	Usual time.Duration `json:"usual,omitempty"`
	// Count is the number of all syncs so far. It is 0 from a node that has measured none.
	Count uint64 `json:"count,omitempty"`
}

// measuredSync says how long a sync took, and when it ended by DiskWatch.now.
type measuredSync struct{ took, ended time.Duration }

type diskOp struct {
	what  string
	since time.Duration
}

// NewDiskWatch returns a watch with the two limits. onFatal ends the process.
func NewDiskWatch(leaderLimit, limit time.Duration, onFatal func(error)) *DiskWatch {
	return &DiskWatch{leaderLimit: leaderLimit, limit: limit, onFatal: onFatal, running: map[uint64]diskOp{}}
}

// Begin records the start of an operation. The caller calls done when the operation has ended.
func (w *DiskWatch) Begin(what string) (done func()) { return w.BeginSyncs(what, 0) }

// BeginSyncs is Begin for an operation that usually needs n syncs, and measures them.
func (w *DiskWatch) BeginSyncs(what string, n int) (done func()) {
	began := time.Now()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.next++
	id := w.next
	w.running[id] = diskOp{what, w.now}
	return func() {
		took := time.Since(began)
		w.mu.Lock()
		defer w.mu.Unlock()
		if n > 0 {
			w.recent[w.syncs%recentSyncs] = measuredSync{min(took, w.now-w.running[id].since+w.look()) / time.Duration(n), w.now}
			w.syncs++
		}
		delete(w.running, id)
	}
}

// Syncs returns the times of this node's syncs.
func (w *DiskWatch) Syncs() SyncTimes {
	_, longest := w.oldest()
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.syncs == 0 {
		return SyncTimes{Longest: longest}
	}
	known := make([]time.Duration, 0, recentSyncs)
	for _, s := range w.recent[:min(w.syncs, recentSyncs)] {
		known = append(known, s.took)
		if w.now-s.ended < syncMemory {
			longest = max(longest, s.took)
		}
	}
	slices.Sort(known)
	usual := min(w.recent[(w.syncs-1)%recentSyncs].took, known[len(known)/2])
	return SyncTimes{Longest: max(longest, usual), Usual: usual, Count: w.syncs}
}

// lastSync returns how long the last sync took, or 0 if there was none within syncMemory.
func (w *DiskWatch) lastSync() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	if s := w.recent[(w.syncs+recentSyncs-1)%recentSyncs]; w.now-s.ended < syncMemory {
		return s.took
	}
	return 0
}

// SetOthers tells how long the syncs of a majority without this node take. That is wait.Forever if
// no such majority answers.
func (w *DiskWatch) SetOthers(sync time.Duration) { w.others.Store(int64(min(sync, w.limit))) }

// Listen returns fs, and takes each of its operations on a directory for an answer of the disk. An
// operation that needs several syncs has such an answer between any two of them.
func (w *DiskWatch) Listen(fs vfs.FS) vfs.FS { return listenedFS{fs, w} }

type listenedFS struct {
	vfs.FS
	watch *DiskWatch
}

func (l listenedFS) Create(name string) (vfs.File, error) {
	defer l.watch.answer()
	return l.FS.Create(name)
}

func (l listenedFS) SyncDir(dir string) error {
	l.watch.answer() // it follows the sync of a file
	defer l.watch.answer()
	return l.FS.SyncDir(dir)
}

func (w *DiskWatch) answer() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.answered = w.now
}

// longestRequest returns how long raft may be busy with one request.
func (w *DiskWatch) longestRequest() time.Duration { return w.limit + syncsPerAppend*w.Syncs().Usual }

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

// Stalled returns ErrStalled while an operation takes longer than leaderLimit and the slowest
// append of the others. It also returns the error of Stuck.
func (w *DiskWatch) Stalled() error {
	if err := w.Stuck(); err != nil {
		return err
	}
	limit := w.leaderLimit + syncsPerAppend*time.Duration(w.others.Load())
	if w.lastSync() > limit {
		// Otherwise each sync would end just before the others elect a leader, and the next one
		// would stop the heartbeats again.
		limit = w.leaderLimit / 8
	}
	if what, age := w.oldest(); age > limit {
		return fmt.Errorf("%w: %s has been running for %s", ErrStalled, what, age.Round(time.Millisecond))
	}
	return nil
}

// Run ends the process when an operation exceeds the limit.
func (w *DiskWatch) Run(ctx context.Context) {
	looked := time.Now()
	for wait.Tick(ctx, w.look()) {
		now := time.Now()
		w.pass(now.Sub(looked))
		looked = now
		if what, age := w.oldest(); min(age, w.silence()) > w.limit {
			w.onFatal(fmt.Errorf("%w: %s has been running for %s, the limit is %s; the disk does not answer", ErrStalled, what, age.Round(time.Millisecond), w.limit))
			return
		}
	}
}

// look is the time between two checks.
func (w *DiskWatch) look() time.Duration { return max(w.leaderLimit/20, time.Millisecond) }

// pass adds the time since the last check. If that is long, this process was paused, so only a part
// of the time counts.
func (w *DiskWatch) pass(elapsed time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.now += min(elapsed, w.limit/20)
}
