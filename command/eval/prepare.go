package eval

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/raftcask/raftcask/command"
)

const (
	// shortScriptBytes separates scripts that compile within a few milliseconds from longer ones.
	// The two kinds wait in different queues.
	shortScriptBytes = 8 << 10
	// compileWait is how long after its start Compile may begin to compile another script.
	compileWait = time.Second
)

var errCompilerBusy = errors.New("too many scripts wait to be compiled; try again")

// Prepare compiles the scripts that calls contain, so that Run finds them in the cache. It does
// nothing if e is nil.
//
// Deprecated: Use Compile, which also serves scripts that are wrong or have left the cache.
func (e *Engine) Prepare(calls []command.Call) {
	e.Compile(context.Background(), nil, calls)
}

// Compile compiles the scripts that calls need, including those in transactions, and returns the
// interpreter for these calls. That interpreter compiles no long script, so others need not wait
// for it. view returns the data in which Compile looks for loaded scripts; it may be nil.
//
// Only a few scripts are compiled at a time. A script that has waited too long, or until ctx has
// ended, gets an error from the interpreter.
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
			if source, ok := e.sourceOf(view, &calls[i]); ok {
				p.add(ctx, source)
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

// sourceOf returns the script that a call may need compiled.
func (e *Engine) sourceOf(view func() command.Tx, call *command.Call) (source string, ok bool) {
	switch call.Spec.Name {
	case "eval", "eval_ro":
		return string(call.Args[1]), true
	case "script|load":
		return string(call.Args[2]), true
	case "evalsha", "evalsha_ro":
		sha := strings.ToLower(string(call.Args[1]))
		if view != nil && e.lookup(sha) == nil {
			sources, _ := e.loaded(view()) // the evaluation finds the error again
			source, ok = sources[sha]
		}
	}
	return source, ok
}

// prepared is an engine with the scripts of some calls. It holds them, because the cache may drop
// them before they run, and keeps no errors.
type prepared struct {
	engine   *Engine
	deadline time.Time
	results  map[string]compileResult // by source
}

type compileResult struct {
	script *compiled
	err    error
}

func (p *prepared) add(ctx context.Context, source string) {
	if _, done := p.results[source]; done {
		return
	}
	if p.results == nil {
		p.results = map[string]compileResult{}
	}
	script, err := p.inTurn(ctx, source)
	p.results[source] = compileResult{script, err}
}

// inTurn compiles a script when a compiler is free.
func (p *prepared) inTurn(ctx context.Context, source string) (*compiled, error) {
	e := p.engine
	if len(source) > maxScriptBytes {
		return nil, tooLong(len(source))
	}
	if s := e.lookup(sha1hex(source)); s != nil {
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
		return e.compile(source)
	case <-ctx.Done():
		return nil, errCompilerBusy
	}
}

// Run implements command.Interpreter.
func (p *prepared) Run(tx command.Tx, call *command.Call) command.Reply {
	return p.engine.answer(tx, call, p.compiled)
}

// compiled returns the result for a script. There is none for EVALSHA if the script has left the
// cache since Compile, or was being loaded then.
func (p *prepared) compiled(source string) (*compiled, error) {
	if r, ok := p.results[source]; ok {
		return r.script, r.err
	}
	if len(source) > shortScriptBytes {
		return nil, errCompilerBusy
	}
	return p.engine.compile(source)
}
