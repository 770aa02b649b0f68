package propose

import (
	"time"

	"github.com/raftcask/raftcask/internal/sys/wait"
)

const (
	// smallPerLarge: for each small write that the last large write held up, this many small writes
	// go before the next large one. With 100, one small write in a hundred would wait for a large
	// one, and that alone would set the p99 of small writes.
	smallPerLarge = 300
	// longestPause is the longest time between large writes, as a multiple of the time that the
	// last one took. It follows a write that is longestPauseEntries times as large as a full entry.
	longestPause        = 20
	longestPauseEntries = 13
	// smallGap: the pause also ends when no small write has come for this long, or for half of the
	// time that the last large write took, if that is longer. Clients that write one value after
	// another send the next one within smallGap, even on a busy machine.
	smallGap = 40 * time.Millisecond
)

// pace says when the next large write may go. The log stores one entry after another: while 7 MB go
// to three disks, which may take 0.2 s, no small write is answered. With pauses between large
// writes, few small writes have to wait for one. Only the proposer's goroutine uses it.
type pace struct {
	timeout    time.Duration // Options.Timeout
	entryBytes int           // Options.EntryBytes
	wake       wait.Signal   // Proposer.wake

	took    time.Duration // how long the last large write took until it was applied
	ended   time.Time     // when it was applied
	longest time.Duration // the longest pause after it
	smallAt time.Time     // when a small write was last evaluated or applied
	waited  int           // small writes that the last large one held up
	since   int           // small writes evaluated after those that were held up
}

// applied is called after an entry was applied.
func (p *pace) applied(e *entry) {
	now := time.Now()
	if e.largeSince.IsZero() {
		p.smallAt = now // its clients may soon write again
		return
	}
	p.ended, p.took = now, min(now.Sub(e.largeSince), p.timeout) // if it took longer than p.timeout, the disk or the machine stood still
	p.longest = time.Duration(p.pauseFactor(e.sentBytes) * float64(p.took))
	p.waited, p.since = 0, 0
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
	if now.Sub(p.smallAt) > max(smallGap, p.took/2) || p.waited > 0 && p.since >= smallPerLarge*p.waited {
		return true
	}
	// All waiting large writes should end within four fifths of their time-out. If the log is too
	// slow for that, small writes still get half of the time.
	allowed := (p.timeout + wait.SizeTime(w.largeBytes/int64(w.largeRequests))) * 4 / 5
	pause := max(allowed/time.Duration(w.largeOps)-p.took, p.took)
	return now.Sub(p.ended) >= min(pause, p.longest)
}
