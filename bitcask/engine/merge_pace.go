package engine

import (
	"context"
	"runtime"
	"time"

	"github.com/raftcask/raftcask/internal/sys/wait"
)

const (
	// At a debt of 1, merges begin to speed up. At fullHasteDebt they are as fast as allowed.
	fullHasteDebt = 1.1
	// maxMergeHaste is how many times faster than Merge.BytesPerSecond merges can become.
	maxMergeHaste = 64
	// unpacedHaste makes even a limit of one byte per second faster than any disk.
	unpacedHaste = 1 << 40
	// Hints are made at least hintHaste times as fast as Merge.BytesPerSecond.
	hintHaste = 32
)

// haste returns how many times faster than Merge.BytesPerSecond merges run. It is 1 below
// spaceTrigger and grows to maxMergeHaste above it, so that the speed limit does not let the disk
// fill up. It is also maxMergeHaste on a full disk, where writes are refused until merges have
// freed room.
func (m *merges) haste() float64 {
	s := m.store
	if m.unpaced.Load() {
		return unpacedHaste
	}
	if s.health.full.Load() {
		return maxMergeHaste
	}
	over := (s.space.debt(s.space.occupancy()) - 1) / (fullHasteDebt - 1)
	return 1 + (maxMergeHaste-1)*min(max(0, over), 1)
}

// rate returns how many bytes merges may read per second.
func (m *merges) rate() float64 { return m.haste() * float64(m.store.opts.Merge.BytesPerSecond) }

// hintRate returns how many bytes may be read per second to make hints. Hints get a higher rate
// than merges: each segment is read only once for its hint, and without the hint, the next Open
// must read the whole segment.
func (m *merges) hintRate() float64 {
	return max(hintHaste, m.haste()) * float64(m.store.opts.Merge.BytesPerSecond)
}

// Background work on whole files runs in small steps, so that nothing else waits for long. It reads
// and computes for some hundred microseconds, then sleeps until its budget allows the next step. It
// also hands written data to the disk bit by bit: otherwise the file system would make a sync of
// the log wait for all that data.
const (
	// paceStep is how long one step takes at the speed of the budget: 32 KiB at 64 MiB/s.
	paceStep = 500 * time.Microsecond
	// paceStepBytes is the largest step at any speed.
	paceStepBytes = 64 << 10
	// minSleep is the shortest sleep. Shorter ones would cost too many thread switches.
	minSleep = 2 * time.Millisecond
	// paceCredit limits how much unused budget can be used later. Otherwise, a burst would follow
	// each sync.
	paceCredit = 5 * time.Millisecond
)

// pace spreads work over time.
type pace struct {
	rate   func() float64 // bytes per second; called at each step
	step   int64          // bytes
	unpaid int64          // bytes that are not charged to the budget yet, less than a step
	paid   time.Time      // when the budget will cover all work so far
}

func newPace(rate func() float64) pace { return pace{rate: rate, paid: time.Now()} }

// spend charges n bytes to the budget, and waits if the work is ahead of the budget.
func (p *pace) spend(ctx context.Context, n int64) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	p.unpaid += n
	if p.unpaid < p.step {
		return nil
	}
	rate := p.rate()
	p.step = int64(min(paceStepBytes, paceStep.Seconds()*rate))
	p.paid = p.paid.Add(time.Duration(float64(p.unpaid) / rate * float64(time.Second)))
	p.unpaid = 0
	ahead := time.Until(p.paid)
	if ahead < -paceCredit {
		p.paid = p.paid.Add(-ahead - paceCredit)
	}
	if ahead < minSleep {
		runtime.Gosched()
		return nil
	}
	if !wait.For(ctx, ahead) {
		return context.Cause(ctx)
	}
	return nil
}
