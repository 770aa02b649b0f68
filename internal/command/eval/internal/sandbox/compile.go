package sandbox

import (
	"crypto/sha1"
	"errors"
	"fmt"
	"io"
	"strings"

	lua "github.com/yuin/gopher-lua"
	"github.com/yuin/gopher-lua/ast"
	"github.com/yuin/gopher-lua/parse"
)

// The compiler of gopher-lua cannot be stopped. So a script is measured before it gets there, and
// refused if it exceeds one of these limits.
const (
	// maxScriptBytes limits the source.
	maxScriptBytes = 1 << 20
	// maxSyntaxDepth limits the parser's stack, and keeps the compiler's recursion far below the
	// limit of a goroutine's stack. Exceeding that limit would end the process.
	maxSyntaxDepth = 10_000
	// maxFunctions limits memory: the compiler takes functionBytes for each function.
	maxFunctions  = 5_000
	functionBytes = 16 << 10
	// maxEffort limits the comparisons that the compiler may need to find variables and constants
	// (compiler.spend). loadstring has the lower limit, because all writes wait for it.
	maxEffort     = 1 << 28
	maxLoadEffort = 1 << 25
)

// Redis gives these names to a script and to a library in its errors. Compile uses ScriptChunk.
const (
	ScriptChunk  = chunkPrefix + "script"
	LibraryChunk = chunkPrefix + "function"
	chunkPrefix  = "user_"
)

var (
	errSyntaxDepth = errors.New("chunk has too many syntax levels")
	errFunctions   = fmt.Errorf("the script has more than %d functions", maxFunctions)
	errEffort      = errors.New("the script is too complex: it has too many different names, or too much deeply nested code")
)

// compiler compiles one script.
type compiler struct {
	meter      *Meter // the script that called loadstring, or nil
	effortLeft int    // see maxEffort
	gotoName   string // what stands for "goto" in the syntax tree, or ""

	functions, nested, jumps int // functions so far, functions around the present node, gotos and labels
	breaks                   int // so far
	names                    map[string]struct{}
	literals                 literals
}

// Compile turns a script into code for Sandbox.Load. Any number of sandboxes may share the code.
func Compile(source string) (*lua.FunctionProto, error) { return compile(source, nil) }

// compile turns a script into a chunk that returns the script as a function. The arguments of the
// chunk are the functions that replace some operators (operatorNames). If a running script compiles
// another one, m is its meter, and compile panics when it must end. Otherwise m is nil.
func compile(source string, m *Meter) (*lua.FunctionProto, error) {
	if err := CheckSize(source); err != nil {
		return nil, err
	}
	c := &compiler{meter: m, effortLeft: maxEffort, names: map[string]struct{}{}}
	if m != nil {
		c.effortLeft = maxLoadEffort
	}
	body, err := c.parse(source)
	if err != nil && strings.Contains(source, "goto") { // a name in Lua 5.1, but a keyword for the parser
		sum := sha1.Sum([]byte(source)) // gives a name that the source does not have
		c.gotoName = fmt.Sprintf("goto%x", sum[:6])
		if body, err = c.parse(strings.ReplaceAll(source, "goto", c.gotoName)); err != nil {
			err = errors.New(c.restoreGoto(err.Error()))
		}
	}
	if err != nil {
		return nil, err
	}
	if err := c.rewriteAll(body); err != nil {
		return nil, err
	}
	function := &ast.FunctionExpr{ParList: &ast.ParList{HasVargs: true}, Stmts: body}
	function.SetLine(1)
	function.SetLastLine(strings.Count(source, "\n") + 1)
	proto, err := lua.Compile([]ast.Stmt{
		&ast.LocalAssignStmt{Names: operatorNames, Exprs: []ast.Expr{&ast.Comma3Expr{}}},
		&ast.ReturnStmt{Exprs: []ast.Expr{function}},
	}, ScriptChunk)
	if err != nil {
		return nil, errors.New(err.Error()) // the original keeps all of the compiler's memory
	}
	if _, named := c.names["arg"]; !named { // filling this table of the arguments takes 2 KB for each run
		proto.FunctionPrototypes[0].IsVarArg &^= lua.VarArgNeedsArg
	}
	return proto, c.literals.finish(proto)
}

// CheckSize returns the error of Compile for a source that is too long, or nil.
func CheckSize(source string) error {
	if len(source) > maxScriptBytes {
		return fmt.Errorf("the script has %d bytes, the limit is %d", len(source), maxScriptBytes)
	}
	return nil
}

func (c *compiler) restoreGoto(text string) string {
	return strings.ReplaceAll(text, c.gotoName, "goto")
}

// step lets the script that called loadstring end in time.
func (c *compiler) step() {
	if c.meter != nil {
		c.meter.Step()
	}
}

func (c *compiler) parse(source string) ([]ast.Stmt, error) {
	if err := c.checkNesting(source); err != nil {
		return nil, err
	}
	body, err := parse.Parse(stoppable{strings.NewReader(source), c.meter}, ScriptChunk)
	if c.meter != nil {
		c.meter.check()
	}
	return body, syntaxError(err)
}

// stoppable is a source that ends early when the script must end. The meter may be nil.
type stoppable struct {
	io.Reader
	meter *Meter
}

func (s stoppable) Read(p []byte) (int, error) {
	if s.meter != nil {
		s.meter.look()
		if s.meter.stopped != nil {
			return 0, io.EOF
		}
	}
	return s.Reader.Read(p)
}

// checkNesting refuses a script for which the parser would need a deep stack, at about 1 KB a
// level. Levels are brackets, blocks, and operators that may wait for the rest of their expression.
func (c *compiler) checkNesting(source string) error {
	if len(source) <= maxSyntaxDepth {
		return nil
	}
	scanner, lexer := parse.NewScanner(strings.NewReader(source), ScriptChunk), &parse.Lexer{}
	depth, open := 0, []int{0} // for each open bracket or block, the depth inside it
	for depth <= maxSyntaxDepth {
		c.step()
		token, err := scanner.Scan(lexer)
		if err != nil || token.Type == parse.EOF {
			return syntaxError(err)
		}
		switch token.Type {
		case '-', '#', '^', parse.TNot, parse.T2Comma:
			depth++
		case '(', '[', '{', parse.TFunction, parse.TDo, parse.TIf, parse.TRepeat:
			if token.Type == parse.TDo || token.Type == parse.TIf || token.Type == parse.TRepeat {
				depth = open[len(open)-1] // no expression continues across these
			}
			depth++
			open = append(open, depth)
		case ')', ']', '}', parse.TEnd, parse.TUntil:
			if len(open) > 1 {
				depth, open = open[len(open)-1]-1, open[:len(open)-1]
			}
		case ',', ';', '=', parse.TThen:
			depth = open[len(open)-1]
		}
	}
	return errSyntaxDepth
}

// syntaxError puts the parser's error on one line, with the position first, as in Lua.
func syntaxError(err error) error {
	var e *parse.Error
	if !errors.As(err, &e) {
		return err
	}
	near := e.Token
	if e.Pos.Line == parse.EOF || near == "" {
		near = "<eof>"
	}
	return fmt.Errorf("%s:%d: %s near '%.200s'", ScriptChunk, max(e.Pos.Line, 1), e.Message, near)
}

// spend counts what the compiler will need for a node of the syntax tree at the given depth. It
// searches lists for everything: enclosing blocks, local variables, constants and labels.
func (c *compiler) spend(node any, depth int) error {
	c.step()
	effort := depth
	named := func(name string) {
		c.names[name] = struct{}{}
		effort += len(c.names) + directLiterals + 50*c.nested // a function has up to 200 variables, which are quick to compare
	}
	switch e := node.(type) {
	case *ast.IdentExpr:
		named(e.Value)
	case *ast.FuncName:
		named(e.Method)
	case *ast.FuncCallExpr:
		if e.Method != "" {
			named(e.Method)
		}
	case *ast.BreakStmt:
		c.breaks++
	case *ast.GotoStmt, *ast.LabelStmt:
		c.jumps++
		effort += 8 * (c.jumps + depth)
	case *ast.FunctionExpr:
		c.functions++
		if c.functions > maxFunctions {
			return errFunctions
		}
		if c.meter != nil {
			c.meter.Allocate(c.functions * functionBytes) // the sum, because the compiler takes it at once
		}
	}
	c.effortLeft -= effort
	if c.effortLeft < 0 {
		return errEffort
	}
	return nil
}
