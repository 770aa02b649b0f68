package disklog

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/cluster/internal/trace"
	"github.com/raftcask/raftcask/fsm"
	"github.com/raftcask/raftcask/internal/sys/vfs"
)

// raft stores an entry on the leader's disk before it sends the entry to the followers. So each
// write takes two syncs, one after the other. Here they overlap: on the leader, StoreLogs returns
// when the entry is written, and the sync runs while the followers store the entry.
//
// Raft's rule still holds: a node counts towards the majority for an entry only if it has the entry
// on disk. These are the ways in which raft v1.7.3 counts a node:
//
//   - The leader counts itself when StoreLogs returns. If it is the only voter, it needs nobody
//     else to commit the entry, so StoreLogs syncs first (mayOverlap).
//   - The leader counts a follower that says yes to a request with entries. The transport holds
//     that answer back until the leader has synced these entries, too (Transport.AppendEntries,
//     pipeline.receive). So a leader commits, applies and shows nothing that it can still lose.
//   - When the voters change, the leader counts anew, and may be the only voter left. So StoreLogs
//     syncs the entry that changes the voters, and all earlier ones.
//   - When a follower has received a snapshot, the leader counts it for the snapshot's last entry.
//     That entry is committed already.
//   - Another leader counts this node when this node accepts a request with entries, or answers
//     that it has the last entry of a snapshot (Group.hasEntry). Before either answer, this node
//     syncs what it wrote while it led. Entries that it writes after that sync are on no other node
//     yet, so no other leader can count them.
//   - This node learns from another leader's requests what is committed, and syncs before it
//     accepts one. So it applies only entries that are on its disk.
//
// A node may win an election with entries that are not on its disk yet. If a crash loses them, the
// node loses the leadership too, and it never leads in the same term again, because its term is on
// disk. So it cannot write other entries with the same index and term.
//
// When raft is restarted while the process keeps running, the Log stays, and knows what is not
// synced. A new process syncs the log that it finds before raft reads it (engine.Open).

// Log is raft's log. On a leader, StoreLogs may return before the entries are synced.
//
// raft continues after a failed StoreLogs. But after a failed sync, nobody knows what is on the
// disk (fsyncgate), so Log ends the process. A full disk or a shortage of descriptors is different:
// the engine has taken the entry back out of the log, raft steps down, and reads continue.
type Log struct {
	*fsm.LogStore
	watch *Watch
	// first() records that the log has had an entry. It is called once, after the first entry is
	// stored. If the process crashes in between, the next process finds the entry, and makes the
	// call.
	first   func() error
	started atomic.Bool // first() has succeeded
	// needsOthers reports whether raft leads, and needs another node's answer before it can commit
	// an entry. It is called on raft's main thread, and only that thread changes the answer.
	needsOthers func() bool
	// OnStored is called after each StoreLogs. Until then the proposer collects operations.
	OnStored atomic.Pointer[func()]
	// Traces has the trace that gets the times of the log and of the transport.
	Traces trace.Recorder

	mu      sync.Mutex
	ended   sync.Cond    // signaled when a sync has ended
	syncLog func() error // LogStore.Sync, which simulations make slower
	written uint64       // number of writes that returned before their sync
	synced  uint64       // how many of them are durable
	last    uint64       // index of the last entry that these writes have stored
	running bool
	failed  error // error of the first sync that failed; Await returns it from then on
}

// NewLog returns a Log that keeps its entries in the given LogStore.
func NewLog(logs *fsm.LogStore, watch *Watch, first func() error, needsOthers func() bool) *Log {
	l := &Log{LogStore: logs, watch: watch, first: first, needsOthers: needsOthers, syncLog: logs.Sync}
	l.ended.L = &l.mu
	return l
}

// NoteFirst records that the log has an entry.
func (l *Log) NoteFirst() error {
	if l.started.Load() {
		return nil
	}
	if err := l.first(); err != nil {
		return err
	}
	l.started.Store(true)
	return nil
}

// StoreLog implements raft.LogStore.
func (l *Log) StoreLog(entry *raft.Log) error { return l.StoreLogs([]*raft.Log{entry}) }

// StoreLogs implements raft.LogStore.
func (l *Log) StoreLogs(entries []*raft.Log) error {
	err := l.store(entries)
	if err == nil {
		err = l.NoteFirst()
		if vfs.IsOutOfDescriptors(err) {
			l.OnCut(err) // raft will take the entries for lost, but they are in the log
		}
	}
	if fn := l.OnStored.Load(); fn != nil {
		(*fn)()
	}
	return l.check(err, "append to the log")
}

// DeleteRange implements raft.LogStore.
func (l *Log) DeleteRange(first, last uint64) error {
	done := l.watch.Begin("truncate the log")
	err := l.LogStore.DeleteRange(first, last)
	done()
	return l.check(err, "truncate the log")
}

func (l *Log) check(err error, step string) error {
	shortage := errors.Is(err, engine.ErrNoSpace) || vfs.IsOutOfDescriptors(err)
	refused := errors.Is(err, engine.ErrClosed) || errors.Is(err, fsm.ErrOutdated) || errors.As(err, new(*fsm.DivergedError))
	if err == nil || shortage || refused {
		return err
	}
	err = fmt.Errorf("%s: %w", step, err)
	l.OnFatal(err)
	return err
}

func (l *Log) store(entries []*raft.Log) error {
	took := l.Stopwatch()
	if !l.mayOverlap(entries) {
		defer took.Note(trace.Store, "", entries)
		done := l.watch.BeginSyncs("append to the log", 1)
		defer done()
		return l.LogStore.StoreLogs(entries)
	}
	done := l.watch.BeginWrite("append to the log")
	err := l.WriteLogs(entries)
	done()
	took.Note(trace.Append, "", entries)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.last = entries[len(entries)-1].Index
	l.written++ // also after an error, which may have left some of the entries in the log
	if !l.running {
		l.running = true
		go l.run() // ends with the sync; Group.release waits for it
	}
	return err
}

// mayOverlap reports whether StoreLogs may return before the entries are synced. This is safe only
// if raft needs another node's answer before it commits them. Entries from another leader must be
// synced first, because raft acknowledges them as soon as StoreLogs returns.
func (l *Log) mayOverlap(entries []*raft.Log) bool {
	return len(entries) > 0 && entries[0].Type != raft.LogConfiguration && l.needsOthers()
}

// SlowDown makes each sync take longer, for simulations.
func (l *Log) SlowDown(pause func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.syncLog = func() error {
		pause()
		return l.Sync()
	}
}

// run syncs until nothing is left to sync.
func (l *Log) run() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for l.failed == nil && l.synced < l.written {
		covers, last, syncLog := l.written, l.last, l.syncLog
		l.mu.Unlock()
		done := l.watch.BeginSyncs("sync the log", 1)
		took := l.Stopwatch()
		err := syncLog() // LogStore ends the process if this fails
		took.noteSync(last)
		done()
		l.mu.Lock()
		l.failed = err
		if err == nil {
			l.synced = covers
		}
		l.ended.Broadcast()
	}
	l.running = false
}

// WriteSeq returns a number that stands for everything written so far. Pass it to Await.
func (l *Log) WriteSeq() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.written
}

// Await waits until everything that was written before a call of WriteSeq is durable. The argument
// is the result of that call.
func (l *Log) Await(seq uint64) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	for l.failed == nil && l.synced < seq {
		l.ended.Wait()
	}
	return l.failed
}

// Flush waits until everything that was written before the call is durable.
func (l *Log) Flush() error { return l.Await(l.WriteSeq()) }
