package headroom

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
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
	synctest.Test(t, func(t *testing.T) {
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
	synctest.Test(t, func(t *testing.T) {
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
	synctest.Test(t, func(t *testing.T) {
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
	synctest.Test(t, func(t *testing.T) {
		p := &process{spare: 16 << 30}
		if p.grow(begin(p.budget()), 60*mib); p.measurements != 1 {
			t.Errorf("%d measurements", p.measurements)
		}
	})
}
