package eval

import (
	"slices"
	"sync"
	"time"

	lua "github.com/yuin/gopher-lua"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/command/eval/internal/sandbox"
	"github.com/raftcask/raftcask/internal/sys/headroom"
)

// scriptHost is a sandbox with the library "redis".
type scriptHost struct {
	*sandbox.Sandbox
	run *run // nil between two scripts

	libraryGlobals *lua.LTable   // what the code of a library sees outside of its functions
	registration   *registration // of that code, while it runs
}

func newScriptHost() *scriptHost {
	h := &scriptHost{Sandbox: sandbox.New()}
	h.addRedis()
	return h
}

// run is a script or a function that is running.
type run struct {
	job
	meter  sandbox.Meter
	limits *Limits
	tx     command.Tx
	claim  *headroom.Claim
	wrote  bool // the script has called a command that writes
	caller command.Caller
	db     int  // SELECT changes it until the script ends
	resp3  bool // the script has called redis.setresp(3)

	replied int       // bytes of text in the reply
	logged  int       // calls of redis.log
	ran     []ranCall // for Limits.Ran, while the script may be evaluated again

	// The command that is running. With these, try allocates only once for each script.
	current command.Call
	result  command.Reply
	part    func() bool
}

// ranCalls has room for the commands of most scripts.
type ranCalls [32]ranCall

var spareRanCalls = sync.Pool{New: func() any { return new(ranCalls) }}

// ranCall has the arguments of Limits.Ran.
type ranCall struct {
	call   command.Call
	failed bool
	took   time.Duration
}

// try runs a command, which has no effect if it fails.
func (r *run) try(call command.Call) command.Reply {
	if r.part == nil {
		r.part = func() bool { r.result = r.current.Run(r.tx, nil); return true }
	}
	r.current = call
	r.tx.Try(r.part)
	reply := r.result
	r.current, r.result = command.Call{}, command.Reply{} // they may be large
	return reply
}

// reply counts n bytes of the script's reply. Parts of a reply may share memory, but each takes
// its own when it is sent. So the sum counts.
func (r *run) reply(n int) {
	r.meter.Grow(r.replied, n)
	r.replied += n
	r.meter.Need(r.claim.Fits(r.replied))
}

// noteWrite is called before each command that writes. At its limit on memory, Redis checks a
// script by the first of these, unless the script has the flag allow-oom.
func (r *run) noteWrite(spec *command.Spec) {
	if !r.wrote && (r.allowOOM || !slices.Contains(spec.Flags, "denyoom")) {
		r.claim.Raise(headroom.Tolerated)
	}
	r.wrote = true
}

// noteRan reports a command to Limits.Ran, but not twice if the script is evaluated again.
func (r *run) noteRan(call command.Call, failed bool, took time.Duration) {
	if r.tx.Timing() != command.Short {
		r.limits.Ran(call, failed, took)
		return
	}
	if r.ran == nil {
		room, _ := spareRanCalls.Get().(*ranCalls)
		r.ran = room[:0]
		r.tx.Later(func() {
			for _, c := range r.ran {
				r.limits.Ran(c.call, c.failed, c.took)
			}
			clear(room[:min(len(r.ran), len(room))])
			spareRanCalls.Put(room)
		})
	}
	r.ran = append(r.ran, ranCall{call, failed, took})
}
