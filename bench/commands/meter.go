package main

import (
	"time"

	"golang.org/x/sys/unix"

	"github.com/raftcask/raftcask/bench/internal/rounds"
)

const (
	// A sample has at most maxCalls calls, and fewer if they would take more than sampleTime.
	maxCalls   = 20
	sampleTime = 10 * time.Millisecond
	// A figure is the median of maxSamples samples, or of those that fit into figureTime. It has at
	// least minSamples, or one if a step is slow.
	minSamples, maxSamples = 3, 25
	figureTime             = 250 * time.Millisecond
	slowStep               = 20 * time.Millisecond
	// After a call that logs more than this, the node has work left.
	manyLoggedBytes = 50_000
)

// workload is one row at one size, for one system. A step makes each of the row's calls once.
type workload struct {
	calls   int          // in a step
	prepare func() error // if set, runs before each step, and is not measured
	// run makes some steps. If pipelined is false, it waits for the reply to each call.
	run func(steps int, pipelined bool) error
}

// cost is the mean for one call of a workload. The zero value means that nothing was measured.
type cost struct{ micros, loggedBytes float64 }

// meter measures the processor time of one system.
type meter struct {
	clock  func() time.Duration
	logged func() float64 // the size of the log in bytes; nil if the system does not tell
	idle   float64        // the cores that the system uses without requests
	local  bool           // the system runs in this process
}

func newMeter(clock func() time.Duration, logged func() float64) *meter {
	m := &meter{clock: clock, logged: logged}
	m.idle = min(m.cores(300*time.Millisecond), m.cores(300*time.Millisecond), m.cores(300*time.Millisecond))
	return m
}

func (m *meter) measure(w workload) (c cost, err error) {
	// The first step may give the data another form, so it counts only if it is very slow.
	step, _, err := m.single(w)
	if err != nil {
		return cost{}, err
	}
	if m.logged != nil {
		step, c.loggedBytes, err = m.measureLog(w, step)
		if err != nil {
			return cost{}, err
		}
	}
	c.micros, err = m.median(w, step)
	if c.loggedBytes > manyLoggedBytes || step > slowStep || w.prepare != nil {
		m.awaitIdle()
	}
	return c, err
}

// median returns the microseconds of one call. step is the time of an earlier step.
func (m *meter) median(w workload, step time.Duration) (float64, error) {
	micros := func(spent time.Duration, steps int) float64 { return spent.Seconds() * 1e6 / float64(steps*w.calls) }
	if step > figureTime {
		return micros(step, 1), nil
	}
	steps, least := max(1, min(maxCalls/w.calls, int(sampleTime/step))), minSamples
	if w.prepare != nil {
		steps = 1
	}
	if step > slowStep || w.prepare != nil {
		least = 1
	}
	var samples rounds.Figures
	for began := time.Now(); len(samples) < maxSamples; {
		if len(samples) >= least && time.Since(began) > figureTime {
			break
		}
		if err := m.prepare(w); err != nil {
			return 0, err
		}
		spent, err := m.time(func() error { return w.run(steps, true) })
		if err != nil {
			return 0, err
		}
		samples = append(samples, micros(spent, steps))
	}
	return samples.Median(), nil
}

// measureLog returns the shortest time of a step, and the median of what one call logs. Calls in a
// pipeline would share an entry, which has only the last value of a key.
func (m *meter) measureLog(w workload, first time.Duration) (step time.Duration, loggedBytes float64, err error) {
	steps := minSamples
	if first > slowStep || w.prepare != nil {
		steps = 1
	}
	step = first
	var logged rounds.Figures
	for range steps {
		spent, bytes, err := m.single(w)
		if err != nil {
			return 0, 0, err
		}
		step = min(step, spent)
		logged = append(logged, bytes)
	}
	return step, logged.Median() / float64(w.calls), nil
}

// single makes one step. A step of very many calls is a transaction, and is sent at once.
func (m *meter) single(w workload) (spent time.Duration, loggedBytes float64, err error) {
	if err := m.prepare(w); err != nil {
		return 0, 0, err
	}
	before := m.logSize()
	spent, err = m.time(func() error { return w.run(1, w.calls > maxCalls) })
	return spent, max(0, m.logSize()-before), err
}

func (m *meter) logSize() float64 {
	if m.logged == nil {
		return 0
	}
	return m.logged()
}

func (m *meter) prepare(w workload) error {
	if w.prepare == nil {
		return nil
	}
	spent, err := m.time(w.prepare)
	if spent > sampleTime {
		m.awaitIdle()
	}
	return err
}

// time returns the processor time that f causes, which is never zero.
func (m *meter) time(f func() error) (time.Duration, error) {
	before, began := m.clock(), time.Now()
	err := f()
	if !m.local {
		// The clock of another process lacks the latest time of a thread that still runs.
		_ = unix.Nanosleep(&unix.Timespec{Nsec: 50_000}, nil) // a signal only shortens the pause
	}
	spent := m.clock() - before - time.Duration(m.idle*float64(time.Since(began)))
	return max(spent, 100*time.Nanosecond), err
}

// awaitIdle waits up to a second for the work that a call has left behind.
func (m *meter) awaitIdle() {
	for range 50 {
		if m.cores(20*time.Millisecond) < m.idle+0.05 {
			return
		}
	}
}

// cores returns how many cores the system keeps busy during a pause.
func (m *meter) cores(pause time.Duration) float64 {
	before, began := m.clock(), time.Now()
	time.Sleep(pause)
	return float64(m.clock()-before) / float64(time.Since(began))
}
