package eval

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	lua "github.com/yuin/gopher-lua"

	"github.com/raftcask/raftcask/command"
)

// run counts what a running script uses. The interpreter calls Done before each instruction, so a
// script can be stopped anywhere. A function that may take a long time calls step.
type run struct {
	db int // SELECT changes it until the script ends
	context.Context
	job
	limits   *Limits
	box      *sandbox
	tx       command.WholeTx
	caller   command.Caller
	resp3    bool // the script has called redis.setresp(3)
	began    time.Time
	deadline time.Time
	overdue  atomic.Bool // set by a timer at the deadline
	killed   atomic.Bool
	stopped  error // why the script must end; the script cannot catch this error

	steps     int
	effort    int // bytes that functions have read since the last look at the clock
	replied   int // bytes of text in the reply
	logged    int // calls of redis.log
	nextHeap  time.Time
	allocated int    // bytes allocated by functions since the heap was measured
	building  int    // bytes allocated by the present instruction, which no Lua value may refer to yet
	nextCount uint64 // see weigh
	looked    time.Time
	ran       []ranCall // for Limits.Ran, while the script may be evaluated again
	fewRan    [2]ranCall
}

// ranCall has the arguments of Limits.Ran.
type ranCall struct {
	call   command.Call
	failed bool
	took   time.Duration
}

const (
	// stepsPerLook is the number of instructions between looks at the clock. A look costs as much
	// as several instructions. Slow instructions, which compare long strings, are ended by
	// run.overdue.
	stepsPerLook = 128
	// Functions look at the clock after reading effortPerLook bytes. A step counts as stepEffort.
	effortPerLook = 64 << 10
	stepEffort    = 256
	// The heap is measured when the time heapEvery has passed, or when functions have allocated
	// more than allocatedPerLook bytes.
	heapEvery        = time.Millisecond
	allocatedPerLook = 1 << 20
	// A look spends a step of the transaction for each stepTime since the last one.
	stepTime        = 20 * time.Microsecond
	maxStepsPerLook = 64
)

var stop = func() <-chan struct{} {
	c := make(chan struct{})
	close(c)
	return c
}()

// Done is called by the interpreter before each instruction.
func (r *run) Done() <-chan struct{} {
	r.building = 0
	if r.steps++; r.steps%stepsPerLook == 0 || r.overdue.Load() || r.stopped != nil {
		r.look()
		if r.stopped != nil {
			return stop
		}
	}
	return nil
}

// Err returns the reason why the script must end.
func (r *run) Err() error { return r.stopped }

// step is called by functions in their loops. It panics if the script must end.
func (r *run) step() { r.read(stepEffort) }

// read is like step, for a step that may read n bytes.
func (r *run) read(n int) {
	if r.effort += n; r.effort > effortPerLook || r.stopped != nil {
		r.check()
	}
}

// check looks at the clock now. It panics if the script must end.
func (r *run) check() {
	r.effort = 0
	if r.look(); r.stopped != nil {
		panic(r.stopped)
	}
}

// runOf returns the run of the script that l is running.
func runOf(l *lua.LState) *run {
	r, _ := l.Context().(*run)
	return r
}

// allocate is called before a function allocates n bytes.
func (r *run) allocate(n int) {
	if n < 0 || n > r.limits.MemoryBytes { // a negative size has overflowed
		r.stopped = r.tooMuch()
	} else if r.allocated += n; r.allocated > allocatedPerLook {
		r.look()
	}
	if r.stopped != nil {
		panic(r.stopped)
	}
	r.building += n
}

// grow is allocate for n more bytes of a text that has size bytes already. No Lua value refers
// to the text yet, so weigh does not see it.
func (r *run) grow(size, n int) {
	if n > r.limits.MemoryBytes-size {
		r.stopped = r.tooMuch()
	}
	r.allocate(n)
}

// reply is allocate for n bytes of the script's reply. Parts of a reply may share memory, but each
// takes its own when it is sent. So the sum counts.
func (r *run) reply(n int) {
	r.grow(r.replied, n)
	r.replied += n
}

func (r *run) tooMuch() error {
	return fmt.Errorf("the script took more memory than the limit of %d bytes", r.limits.MemoryBytes)
}

func (r *run) look() {
	now := time.Now()
	steps := 1 + min(now.Sub(r.looked)/stepTime, maxStepsPerLook)
	switch r.looked = now; {
	case r.stopped != nil:
	case r.killed.Load():
		r.stopped = errors.New("the script was killed by user with " + killers[r.chunk])
	case now.After(r.deadline):
		r.stopped = fmt.Errorf("the script took longer than the limit of %v", r.time)
	case r.tx.Spend(int(steps)):
		r.stopped = errors.New("the script was interrupted")
	case r.allocated > allocatedPerLook || now.After(r.nextHeap):
		r.weigh(now)
	}
}

// weigh counts the script's memory, if the process has allocated so much since the last count that
// the script may have too much.
func (r *run) weigh(now time.Time) {
	r.nextHeap, r.allocated = now.Add(heapEvery), 0
	limit, allocated := r.limits.MemoryBytes, allocatedBytes()
	if r.nextCount == 0 {
		r.nextCount = allocated + uint64(limit)
	}
	if allocated < r.nextCount {
		return
	}
	own := r.box.reachable(limit) + r.building
	if own > limit {
		r.stopped = r.tooMuch()
	}
	r.nextCount = allocatedBytes() + uint64(max(limit-own, limit/2))
}

// noteRan reports a command to Limits.Ran, but not twice if the script is evaluated again.
func (r *run) noteRan(call command.Call, failed bool, took time.Duration) {
	if r.tx.Timing() != command.Short {
		r.limits.Ran(call, failed, took)
		return
	}
	if r.ran == nil {
		r.ran = r.fewRan[:0]
		r.tx.Later(func() {
			for _, c := range r.ran {
				r.limits.Ran(c.call, c.failed, c.took)
			}
		})
	}
	r.ran = append(r.ran, ranCall{call, failed, took})
}

// plainError is an error that Redis raises without the number of the line in the script.
type plainError string

func (e plainError) Error() string { return string(e) }

// luaError is an error to which the interpreter adds the number of the line in the script.
type luaError string

func (e luaError) Error() string { return string(e) }

func fail(format string, a ...any) { panic(luaError(fmt.Sprintf(format, a...))) }

// raise turns the value with which a function of this package panicked into an error of the script.
func (r *run) raise(l *lua.LState, reason any) {
	switch reason := reason.(type) {
	case plainError:
		l.Error(lua.LString(reason), 0)
	case luaError:
		l.RaiseError("%s", string(reason))
	}
	if r.stopped != nil {
		l.RaiseError("%s", r.stopped.Error())
	}
	panic(reason)
}
