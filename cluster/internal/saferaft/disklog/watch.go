package disklog

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/raftcask/raftcask/internal/sys/vfs"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// ErrStalled means that a disk operation takes too long.
var ErrStalled = errors.New("cluster: disk stalled")

// Watch times the operations of the disk. If one exceeds a limit, the process ends, because a
// hanging write cannot be canceled.
//
// An append that begins several segments needs dozens of syncs. On a slow disk that may take longer
// than the limit, so the limit counts from the disk's last answer.
//
// Time during which this process was paused or the machine was suspended does not count, because
// that is not the disk's fault.
type Watch struct {
	// OnSync gets the time of each sync. It may be replaced before the first operation.
	OnSync func(took time.Duration)

	limit   time.Duration
	onFatal func(error)

	mu       sync.Mutex
	now      time.Duration // the time that Run has counted, without pauses
	noSync   time.Duration // the part of now in which no sync was running
	answered time.Duration // when the disk has last answered; see Listen
	running  map[uint64]diskOp
	next     uint64
	recent   [recentSyncs]measuredSync // sync number n is at n % recentSyncs
	syncs    uint64
}

const (
	// recentSyncs is how many syncs a Watch remembers.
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

// measuredSync says how long a sync took, and when it ended by Watch.now.
type measuredSync struct{ took, ended time.Duration }

type diskOp struct {
	what  string
	since time.Duration
	syncs bool
}

// NewWatch returns a watch that calls onFatal after the limit. onFatal ends the process.
func NewWatch(limit time.Duration, onFatal func(error)) *Watch {
	return &Watch{OnSync: func(time.Duration) {}, limit: limit, onFatal: onFatal, running: map[uint64]diskOp{}}
}

// Begin records the start of an operation. The caller calls done when the operation has ended.
func (w *Watch) Begin(what string) (done func()) { return w.BeginSyncs(what, 0) }

// BeginSyncs is Begin for an operation that usually needs n syncs, and measures them.
func (w *Watch) BeginSyncs(what string, n int) (done func()) {
	began := time.Now()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.next++
	id := w.next
	w.running[id] = diskOp{what, w.now, n > 0}
	return func() {
		if took := w.end(id, time.Since(began), n); n > 0 {
			w.OnSync(took)
		}
	}
}

// BeginWrite is Begin for an operation that usually needs no sync. It may still wait for one, as
// when it begins a segment. OnSync is told of such a wait, less the time in which a sync was running.
// That sync waits for the same cause and is reported itself, and a single delay that was reported
// twice would look like a disk that is often slow.
func (w *Watch) BeginWrite(what string) (done func()) {
	since, end := w.timeWithoutSync(), w.Begin(what)
	return func() {
		end()
		if took := w.timeWithoutSync() - since; took > 2*w.look() {
			w.OnSync(took)
		}
	}
}

func (w *Watch) timeWithoutSync() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.noSync
}

// end records the end of an operation with n syncs, and returns the time of each.
func (w *Watch) end(id uint64, took time.Duration, n int) time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	if n > 0 {
		took = min(took, w.now-w.running[id].since+w.look()) / time.Duration(n)
		w.recent[w.syncs%recentSyncs] = measuredSync{took, w.now}
		w.syncs++
	}
	delete(w.running, id)
	return took
}

// Syncs returns the times of this node's syncs.
func (w *Watch) Syncs() SyncTimes {
	_, longest := w.Oldest()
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

// Listen returns fs, and takes each of its operations on a directory for an answer of the disk. An
// operation that needs several syncs has such an answer between any two of them.
func (w *Watch) Listen(fs vfs.FS) vfs.FS { return listenedFS{fs, w} }

type listenedFS struct {
	vfs.FS
	watch *Watch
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

func (l listenedFS) OpenDir(dir string) (vfs.Dir, error) {
	d, err := vfs.OpenDir(l.FS, dir)
	if err != nil {
		return nil, err
	}
	return listenedDir{d, l.watch}, nil
}

type listenedDir struct {
	vfs.Dir
	watch *Watch
}

func (l listenedDir) Sync() error {
	l.watch.answer() // it follows the sync of a file
	defer l.watch.answer()
	return l.Dir.Sync()
}

func (w *Watch) answer() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.answered = w.now
}

// LongestRequest returns how long raft may be busy with one request.
func (w *Watch) LongestRequest() time.Duration { return w.limit + syncsPerAppend*w.Syncs().Usual }

// silence returns the time since the disk's last answer.
func (w *Watch) silence() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.now - w.answered
}

// Oldest returns the operation that has been running for the longest time.
func (w *Watch) Oldest() (what string, age time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, op := range w.running {
		if d := w.now - op.since; d > age {
			what, age = op.what, d
		}
	}
	return what, age
}

// Run ends the process when an operation exceeds the limit.
func (w *Watch) Run(ctx context.Context) {
	looked := time.Now()
	for wait.Tick(ctx, w.look()) {
		now := time.Now()
		w.pass(now.Sub(looked))
		looked = now
		if what, age := w.Oldest(); min(age, w.silence()) > w.limit {
			w.onFatal(fmt.Errorf("%w: %s has been running for %s, the limit is %s; the disk does not answer", ErrStalled, what, age.Round(time.Millisecond), w.limit))
			return
		}
	}
}

// look is the time between two checks.
func (w *Watch) look() time.Duration {
	return min(max(w.limit/100, time.Millisecond), 100*time.Millisecond)
}

// pass adds the time since the last check. If that is long, this process was paused, so only a part
// of the time counts.
func (w *Watch) pass(elapsed time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	elapsed = min(elapsed, w.limit/20)
	w.now += elapsed
	for _, op := range w.running {
		if op.syncs {
			return
		}
	}
	w.noSync += elapsed
}
