package headroom

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/rig/vtime"
)

const mib = 1 << 20

// process is a memory of which a collection frees the garbage.
type process struct{ spare, garbage, measurements, collections int64 }

func (p *process) budget() *Budget {
	return NewBudget(func() int64 {
		p.measurements++
		return p.spare
	}, func() {
		p.collections++
		p.spare += p.garbage
		p.garbage = 0
	})
}

func begin(b *Budget) *Claim {
	c := new(Claim)
	c.Begin(b)
	return c
}

// grow builds a result until it has so many bytes or is refused, and returns its size.
func (p *process) grow(c *Claim, bytes int) (size int) {
	const piece = 64 << 10
	for size < bytes && c.Fits(size+piece) {
		size += piece
		p.spare -= piece
		time.Sleep(time.Millisecond)
	}
	return size
}

func TestResultEndsWhileThereIsRoomForItsCopies(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		p := &process{spare: 60 * mib}
		c := begin(p.budget())
		if size := p.grow(c, 1<<30); size < 15*mib || size > 20*mib || !c.Refused() {
			t.Errorf("with 60 MiB to spare, a result has got %d bytes", size)
		}
	})
}

func TestCommandsDoNotClaimTheSameMemory(t *testing.T) {
	p := &process{spare: 60 * mib}
	b := p.budget()
	first, second, third := begin(b), begin(b), begin(b)
	if !first.Expects(12*mib) || second.Expects(12*mib) {
		t.Error("60 MiB should hold one result of 12 MiB with its copies, and not two")
	}
	first.End()
	second.End()
	if !third.Expects(12 * mib) {
		t.Error("a claim has outlived its command")
	}
	if third.End(); b.claimed != 0 {
		t.Errorf("%d bytes stay claimed", b.claimed)
	}
}

func TestCrowdOfCommandsTakesTurnsInsteadOfBeingRefused(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		b := NewBudget(func() int64 { return 20 * mib }, func() {})
		var crowd sync.WaitGroup
		for i := range 200 {
			crowd.Go(func() {
				c := &Claim{Pause: func() {}}
				c.Begin(b)
				defer c.End()
				if !c.Expects(2 * mib) {
					t.Errorf("command %d is refused", i)
				}
				time.Sleep(10 * time.Millisecond)
			})
		}
		crowd.Wait()
	})
}

func TestSmallerReadsTakeTurnsWithoutAnyRoom(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		b := NewBudget(func() int64 { return -mib }, func() {})
		var crowd sync.WaitGroup
		var building atomic.Int32
		for i := range 20 {
			time.Sleep(time.Millisecond)
			crowd.Go(func() {
				c := &Claim{Pause: func() {}}
				c.Begin(b)
				defer c.End()
				if !c.Take(mib/2) || building.Add(1) > 1 {
					t.Errorf("command %d is refused, or builds beside another one", i)
				}
				time.Sleep(10 * time.Millisecond)
				building.Add(-1)
			})
		}
		crowd.Wait()
	})
}

func TestClientsCannotOutrunTheCollector(t *testing.T) {
	p := &process{spare: -mib, garbage: 20 * mib}
	if !p.budget().Absorb(mib) || p.collections != 1 {
		t.Errorf("nothing to spare, after %d collections", p.collections)
	}
	if p.spare = -mib; p.budget().Absorb(mib) {
		t.Error("memory that is in use counts as spare")
	}
}

func TestShortMachineCostsNoCollectionForEachRequest(t *testing.T) {
	p := &process{spare: -mib}
	b := p.budget()
	for range 64 {
		b.Absorb(LargeBytes)
		c := &Claim{Pause: func() {}}
		c.Begin(b)
		c.Take(mib / 4)
		c.End()
	}
	if p.collections != 2 {
		t.Errorf("%d collections for 2 MiB of requests", p.collections)
	}
}

func TestGarbageRefusesNoCommand(t *testing.T) {
	p := &process{spare: mib, garbage: 100 * mib}
	if !begin(p.budget()).Expects(20*mib) || p.collections != 1 {
		t.Errorf("refused, or %d collections", p.collections)
	}
}

func TestSmallCommandsAndSingleValuesWorkWithoutAnyRoom(t *testing.T) {
	p := &process{spare: -mib}
	c := begin(p.budget())
	if !c.Fits(mib) || !c.Take(1000) || !c.Took(16*mib) || p.measurements > 0 {
		t.Errorf("refused, or %d measurements", p.measurements)
	}
	if c.Took(1) {
		t.Error("a command reads on after a large value")
	}
}

func TestPageThatEndsEarlyIsNotRefused(t *testing.T) {
	c := begin((&process{spare: mib}).budget())
	if c.Offers(2*mib) || c.Refused() || c.Fits(2*mib) {
		t.Error("an offer that fails must neither refuse the command, nor grant the memory later")
	}
}

func TestLargeMemoryIsSeldomMeasured(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		p := &process{spare: 16 << 30}
		if p.grow(begin(p.budget()), 60*mib); p.measurements != 1 {
			t.Errorf("%d measurements", p.measurements)
		}
	})
}

// besideAnother returns the budget of a process that is short of its reserve of 256 MiB.
func (p *process) besideAnother(free int64) *Budget {
	p.spare = free - 256*mib
	b := p.budget()
	b.Free = func() int64 { return p.spare + 256*mib }
	return b
}

func TestOrdinaryCommandsWorkBesideAnotherProgram(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		p := new(process)
		b := p.besideAnother(200 * mib)
		for range 100 {
			c := begin(b)
			if !c.Fits(2*mib) || !c.Take(16*mib) || !b.Absorb(2*mib) {
				t.Fatal("refused with 200 MiB free")
			}
			c.End()
		}
		if p.collections != 1 || b.Refusals() != 0 {
			t.Errorf("%d collections in vain, and %d refusals", p.collections, b.Refusals())
		}
		p.spare, p.garbage = p.spare-30*mib, 30*mib
		if b.Absorb(mib); p.garbage > 0 {
			t.Error("new garbage is not collected")
		}
	})
}

func TestCommandLeavesHalfOfTheFreeMemory(t *testing.T) {
	for free, want := range map[int64]int64{200 * mib: 100 * mib, 40 * mib: leastFree} {
		p := new(process)
		b := p.besideAnother(free)
		c := begin(b)
		c.Pause = func() {}
		for c.Take(2*mib) && b.Free() > 0 {
			p.spare -= 2 * mib
		}
		c.End()
		if left := b.Scarce(); left != want || b.Refusals() != 1 {
			t.Errorf("%d of %d bytes are left, after %d refusals", left, free, b.Refusals())
		}
	}
}

func TestLargeReadsThatGrowSideBySideAreAllServed(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		var used atomic.Int64
		b := NewBudget(func() int64 { return 150*mib - used.Load() }, nil)
		read := func(c *Claim) {
			size := 0
			for ; size < 40*mib && c.Fits(size+mib); size += mib {
				used.Add(mib)
				time.Sleep(time.Millisecond)
			}
			used.Add(-int64(size))
		}
		var crowd sync.WaitGroup
		for range 16 {
			crowd.Go(func() {
				c := &Claim{Pause: func() {}}
				c.Begin(b)
				defer c.End()
				read(c)
				if c.Retry() {
					read(c)
				}
			})
		}
		crowd.Wait()
		if b.Refusals() > 0 || b.claimed != 0 {
			t.Errorf("%d reads are refused, and %d bytes stay claimed", b.Refusals(), b.claimed)
		}
	})
}

func TestOversizeReadBesideSmallOnesIsRefusedAtItsFirstTry(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		b := (&process{spare: 60 * mib}).budget()
		small, large := &Claim{Pause: func() {}}, &Claim{Pause: func() {}}
		small.Begin(b)
		small.Queue()
		small.End()
		large.Begin(b)
		if large.Expects(100*mib) || large.Retry() {
			t.Error("it is granted, or runs again")
		}
	})
}
