package sandbox

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	lua "github.com/yuin/gopher-lua"

	"github.com/raftcask/raftcask/internal/sys/headroom"
)

// Budget is what one script may use.
type Budget struct {
	Time        time.Duration
	MemoryBytes int
	// Work is told of the script's work, in steps of about 20 µs. If it returns true, the script
	// is interrupted.
	Work interface{ Spend(steps int) bool }
	// Claim is told of the script's memory, which the node may not have. It may be nil.
	Claim *headroom.Claim
}

// Meter counts what a running script uses. The interpreter calls Done before each instruction, so a
// script can be stopped anywhere. A function that may take a long time calls Step.
//
// Only Kill and Elapsed may be called by another goroutine than the script's.
type Meter struct {
	context.Context // the interpreter wants one; Done and Err are the meter's own

	budget   Budget
	box      *Sandbox
	began    time.Time
	deadline time.Time
	overdue  atomic.Bool           // set by a timer at the deadline
	killed   atomic.Pointer[error] // set by Kill
	stopped  error                 // why the script must end; the script cannot catch this error

	steps     int
	effort    int // bytes that functions have read since the last look at the clock
	nextHeap  time.Time
	allocated int    // bytes allocated by functions since the heap was measured
	building  int    // bytes allocated by the present instruction, which no Lua value may refer to yet
	nextCount uint64 // see weigh
	looked    time.Time
}

// ElementBytes is roughly the memory that one element takes besides its bytes, in a table and in a
// reply.
const ElementBytes = 100

const (
	// stepsPerLook is the number of instructions between looks at the clock. A look costs as much
	// as several instructions. Slow instructions, which compare long strings, are ended by
	// Meter.overdue.
	stepsPerLook = 128
	// Functions look at the clock after reading effortPerLook bytes. A step counts as stepEffort.
	effortPerLook = 64 << 10
	stepEffort    = 256
	// The heap is measured when the time heapEvery has passed, or when functions have allocated
	// more than allocatedPerLook bytes.
	heapEvery        = time.Millisecond
	allocatedPerLook = 1 << 20
	// A look spends a step of Budget.Work for each stepTime since the last one.
	stepTime        = 20 * time.Microsecond
	maxStepsPerLook = 64
)

var stop = func() <-chan struct{} {
	c := make(chan struct{})
	close(c)
	return c
}()

// Start begins to count. The caller must stop the timer when the script has ended.
func (m *Meter) Start(budget Budget) *time.Timer {
	now := time.Now()
	m.Context = context.Background()
	m.budget = budget
	m.began, m.looked = now, now
	m.deadline = now.Add(budget.Time)
	m.nextHeap = now.Add(heapEvery)
	return time.AfterFunc(budget.Time, func() { m.overdue.Store(true) })
}

// Kill makes the script end soon, for the given reason.
func (m *Meter) Kill(reason error) { m.killed.Store(&reason) }

// Elapsed returns the time since Start.
func (m *Meter) Elapsed() time.Duration { return time.Since(m.began) }

// Done is called by the interpreter before each instruction.
func (m *Meter) Done() <-chan struct{} {
	m.building = 0
	m.steps++
	if m.steps%stepsPerLook == 0 || m.overdue.Load() || m.stopped != nil {
		m.look()
		if m.stopped != nil {
			return stop
		}
	}
	return nil
}

// Err returns the reason why the script must end.
func (m *Meter) Err() error { return m.stopped }

// Step is called by functions in their loops. It panics if the script must end.
func (m *Meter) Step() { m.read(stepEffort) }

// read is like Step, for a step that may read n bytes.
func (m *Meter) read(n int) {
	m.effort += n
	if m.effort > effortPerLook || m.stopped != nil {
		m.check()
	}
}

// check looks at the clock now. It panics if the script must end.
func (m *Meter) check() {
	m.effort = 0
	m.look()
	if m.stopped != nil {
		panic(m.stopped)
	}
}

// meterOf returns the meter of the script that l is running.
func meterOf(l *lua.LState) *Meter {
	m, _ := l.Context().(*Meter)
	return m
}

// Allocate is called before a function allocates n bytes.
func (m *Meter) Allocate(n int) {
	if n < 0 || n > m.budget.MemoryBytes { // a negative size has overflowed
		m.stopped = m.tooMuch()
	} else {
		m.Need(m.budget.Claim.Take(n))
		m.allocated += n
		if m.allocated > allocatedPerLook {
			m.look()
		}
	}
	if m.stopped != nil {
		panic(m.stopped)
	}
	m.building += n
}

// Need panics unless the script's claim was granted.
func (m *Meter) Need(granted bool) {
	if !granted {
		m.stopped = headroom.ErrShort
		panic(m.stopped)
	}
}

// Grow is Allocate for n more bytes of a text that has size bytes already. No Lua value refers
// to the text yet, so weigh does not see it.
func (m *Meter) Grow(size, n int) {
	if n > m.budget.MemoryBytes-size {
		m.stopped = m.tooMuch()
	}
	m.Allocate(n)
}

func (m *Meter) tooMuch() error {
	return fmt.Errorf("the script took more memory than the limit of %d bytes", m.budget.MemoryBytes)
}

func (m *Meter) look() {
	now := time.Now()
	steps := 1 + min(now.Sub(m.looked)/stepTime, maxStepsPerLook)
	m.looked = now
	switch {
	case m.stopped != nil:
	case m.killed.Load() != nil:
		m.stopped = *m.killed.Load()
	case !m.budget.Claim.Take(stepsPerLook * ElementBytes): // about the most that instructions allocate
		m.stopped = headroom.ErrShort
	case now.After(m.deadline):
		m.stopped = fmt.Errorf("the script took longer than the limit of %v", m.budget.Time)
	default:
		interrupted := m.budget.Work.Spend(int(steps))
		if interrupted {
			m.stopped = errors.New("the script was interrupted")
		} else if m.allocated > allocatedPerLook || now.After(m.nextHeap) {
			m.weigh(now)
		}
	}
}

// weigh counts the script's memory, if the process has allocated so much since the last count that
// the script may have too much.
func (m *Meter) weigh(now time.Time) {
	m.nextHeap, m.allocated = now.Add(heapEvery), 0
	limit, allocated := m.budget.MemoryBytes, allocatedBytes()
	if m.nextCount == 0 {
		m.nextCount = allocated + uint64(limit)
	}
	if allocated < m.nextCount {
		return
	}
	own := m.box.reachable(limit) + m.building
	if own > limit {
		m.stopped = m.tooMuch()
	}
	m.nextCount = allocatedBytes() + uint64(max(limit-own, limit/2))
}

// PlainError is an error that Redis raises without the number of the line in the script.
type PlainError string

func (e PlainError) Error() string { return string(e) }

// luaError is an error to which the interpreter adds the number of the line in the script.
type luaError string

func (e luaError) Error() string { return string(e) }

// Fail raises an error in the running script, with the number of its line.
func Fail(format string, a ...any) { panic(luaError(fmt.Sprintf(format, a...))) }

// raise turns the value with which a function of this package panicked into an error of the script.
func (m *Meter) raise(l *lua.LState, reason any) {
	switch reason := reason.(type) {
	case PlainError:
		l.Error(lua.LString(reason), 0)
	case luaError:
		l.RaiseError("%s", string(reason))
	}
	if m.stopped != nil {
		l.RaiseError("%s", m.stopped.Error())
	}
	panic(reason)
}
