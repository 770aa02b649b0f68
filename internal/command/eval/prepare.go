package eval

import (
	"context"
	"errors"
	"math"
	"strings"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/command/eval/internal/sandbox"
)

const (
	// shortScriptBytes separates scripts that compile within a few milliseconds from longer ones.
	// The two kinds wait in different queues.
	shortScriptBytes = 8 << 10
	// compileWait is how long after its start Compile may begin to compile another script.
	compileWait = time.Second
)

var errCompilerBusy = errors.New("too many scripts wait to be compiled; try again")

// Compile compiles the scripts that calls need, including those in transactions, and returns the
// interpreter for these calls. That interpreter compiles no long script, so others need not wait
// for it. view returns the data in which Compile looks for loaded scripts; it may be nil.
//
// Only a few scripts are compiled at a time. A script that has waited too long, or until ctx has
// ended, gets an error from the interpreter. If the calls have used the time up themselves, their
// further scripts are compiled when they run. So are the libraries of FUNCTION RESTORE.
func (e *Engine) Compile(ctx context.Context, view func() command.Tx, calls []command.Call) command.Interpreter {
	var p *prepared
	var visit func(calls []command.Call)
	visit = func(calls []command.Call) {
		for i := range calls {
			if !calls[i].Spec.Script {
				visit(calls[i].Queued())
				continue
			}
			if p == nil {
				p = &prepared{engine: e, deadline: time.Now().Add(compileWait)}
			}
			for _, c := range e.codeOf(view, &calls[i]) {
				p.add(ctx, c)
			}
		}
	}
	if e != nil {
		visit(calls)
	}
	if p == nil {
		return e
	}
	return p
}

// codeOf returns the code that a call may need compiled. It ignores errors, because the evaluation
// finds them again.
func (e *Engine) codeOf(view func() command.Tx, call *command.Call) (all []code) {
	switch args := call.Args; call.Spec.Name {
	case "eval", "eval_ro":
		return []code{{source: string(args[1])}}
	case "script|load":
		return []code{{source: string(args[2])}}
	case "evalsha", "evalsha_ro":
		if sha := strings.ToLower(string(args[1])); view != nil && e.lookup(sha) == nil {
			if source, found, _ := e.loadedSource(view(), sha); found {
				return []code{{source: source}}
			}
		}
	case "function|load":
		return []code{{source: string(args[len(args)-1]), library: true}}
	case "fcall", "fcall_ro":
		if view != nil {
			return e.libraryOf(view(), args[1])
		}
	}
	return all
}

// libraryOf returns the library of a function, unless it is compiled.
func (e *Engine) libraryOf(tx command.Tx, name []byte) []code {
	loaded, _ := e.readCatalog(tx)
	if f, found := loaded.function(name); found && e.cached(f.library.SHA, true) == nil {
		if source, err := f.library.code(tx); err == nil {
			return []code{{source: string(source), library: true}}
		}
	}
	return nil
}

// prepared is an engine with the scripts of some calls. It holds them, because the cache may drop
// them before they run, and keeps no errors.
type prepared struct {
	engine   *Engine
	deadline time.Time
	results  map[code]compileResult
	worked   bool // it has had a compiler
}

type compileResult struct {
	script *compiled
	err    error
}

func (p *prepared) add(ctx context.Context, c code) {
	if _, done := p.results[c]; done {
		return
	}
	if p.results == nil {
		p.results = map[code]compileResult{}
	}
	script, err := p.inTurn(ctx, c)
	if !p.worked || !errors.Is(err, errCompilerBusy) {
		p.results[c] = compileResult{script, err}
	}
}

// inTurn compiles a script when a compiler is free.
func (p *prepared) inTurn(ctx context.Context, c code) (*compiled, error) {
	e, source := p.engine, c.source
	if err := sandbox.CheckSize(source); err != nil {
		return nil, err
	}
	if s := e.cached(sha1hex(source), c.library); s != nil {
		return s, nil
	}
	ctx, cancel := context.WithDeadline(ctx, p.deadline)
	defer cancel()
	if ctx.Err() != nil {
		return nil, errCompilerBusy
	}
	places := e.compilers[0]
	if len(source) > shortScriptBytes {
		places = e.compilers[1]
	}
	select {
	case places <- struct{}{}:
		defer func() { <-places }()
		p.worked = true
		return e.compile(c)
	case <-ctx.Done():
		return nil, errCompilerBusy
	}
}

// Run implements command.Interpreter.
func (p *prepared) Run(tx command.Tx, call *command.Call) command.Reply {
	return p.engine.answer(tx, call, p.compiled)
}

// compiled returns the result for code. There is none if Compile has left it out, nor for EVALSHA
// or FCALL if the code has left the cache since, or was being loaded then. Only a long command may
// compile much itself.
func (p *prepared) compiled(tx command.Tx, c code) (*compiled, error) {
	if r, ok := p.results[c]; ok {
		return r.script, r.err
	}
	steps := 1
	if len(c.source) > shortScriptBytes && tx.Timing() == command.Short {
		steps = math.MaxInt32 / 2 // a node takes the command back, and runs it as a long one
	}
	interrupted := tx.Spend(steps)
	if interrupted {
		return nil, errCompilerBusy
	}
	return p.engine.compile(c)
}
