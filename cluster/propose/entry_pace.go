package propose

import (
	"time"

	"github.com/raftcask/raftcask/internal/sys/wait"
)

// The log stores one entry after another. While 7 MB go to three disks, which may take 0.2 s, no
// small write is answered. If large writes followed each other, every small write would wait for
// one. A write is large if it exceeds Options.EntryBytes.
//
// So a pause follows each large write, in which only small writes go. It keeps three rules:
//
//   - It lasts only while it helps someone. It ends when small writes stop coming, or when
//     enough of them have passed.
//   - A slightly larger value is only slightly slower. The pause grows smoothly with the size.
//   - The pause shrinks if the waiting large writes would time out, down to the time of one write.

const (
	// smallPerLarge is how many small writes end the pause, for each one that the last large write
	// held up. With 100, one small write in a hundred would wait for a large one, and that alone
	// would set the p99 of small writes.
	smallPerLarge = 300
	// longestPause is the longest time between large writes, as a multiple of the time that the
	// last one took. It follows a write that is longestPauseEntries times as large as a full entry.
	longestPause        = 20
	longestPauseEntries = 13
	// The pause also ends when no small write has come for smallGap, or for half of the time that
	// the last large write took, if that is longer. Clients that write one value after another send
	// the next one within smallGap, even on a busy machine.
	smallGap = 40 * time.Millisecond
)

// pace says when the next large write may go. Only the proposer's goroutine uses it.
type pace struct {
	// These are copies of Options.Timeout, Options.EntryBytes and Proposer.wake.
	timeout    time.Duration
	entryBytes int
	wake       wait.Signal

	// took is how long the last large write took, and ended is when it was applied.
	took  time.Duration
	ended time.Time
	// longest limits the pause after that write.
	longest time.Duration
	// smallAt is when a small write was last evaluated or applied.
	smallAt time.Time
	// waited counts the small writes that the last large one held up, and since those after them.
	waited int
	since  int
}

// applied is called after an entry was applied.
func (p *pace) applied(e *entry) {
	now := time.Now()
	if e.largeSince.IsZero() {
		p.smallAt = now // its clients may soon write again
		return
	}
	p.ended = now
	// If the write took longer than the time-out, the disk or the machine stood still.
	p.took = min(now.Sub(e.largeSince), p.timeout)
	p.longest = time.Duration(p.pauseFactor(e.sentBytes) * float64(p.took))
	p.waited = 0
	p.since = 0
	time.AfterFunc(p.longest, p.wake.Notify) // a short pause must not last until the next small write
}

// pauseFactor returns the longest pause after a large write, as a multiple of its time. Full entries
// of smaller values get no pause, so the factor rises smoothly from 0: with entries of 512 KiB, it
// is 0.14 for 1 MiB and 1.25 for 2 MiB. It ignores the time, or a slower disk would cost twice.
func (p *pace) pauseFactor(bytes int) float64 {
	excess := float64(bytes-p.entryBytes) / float64((longestPauseEntries-1)*p.entryBytes)
	excess = min(max(excess, 0), 1)
	return longestPause * excess * excess
}

// small notes how many small writes were evaluated together. The first call after a large write
// counts those that the large write held up.
func (p *pace) small(ops int) {
	if p.waited == 0 {
		p.waited = ops
		return
	}
	p.since += ops
}

// due reports whether a large write may have the next entry.
func (p *pace) due(w *waiting) bool {
	if w.largeRequests == 0 {
		return false
	}
	now := time.Now()
	smallStopped := now.Sub(p.smallAt) > max(smallGap, p.took/2)
	enoughPassed := p.waited > 0 && p.since >= smallPerLarge*p.waited
	if smallStopped || enoughPassed {
		return true
	}
	// All waiting large writes should end within four fifths of their time-out. If the log is too
	// slow for that, small writes still get half of the time.
	allowed := (p.timeout + wait.SizeTime(w.largeBytes/int64(w.largeRequests))) * 4 / 5
	pause := max(allowed/time.Duration(w.largeOps)-p.took, p.took)
	return now.Sub(p.ended) >= min(pause, p.longest)
}
