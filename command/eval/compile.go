package eval

import (
	"errors"
	"fmt"
	"reflect"
	"strings"

	lua "github.com/yuin/gopher-lua"
	"github.com/yuin/gopher-lua/ast"
	"github.com/yuin/gopher-lua/parse"
)

const (
	// chunkName is what Redis calls a script in its errors.
	chunkName = "user_script"
	// maxScriptBytes limits the source. Parsing that much takes about 50 ms.
	maxScriptBytes = 1 << 20
	// maxSyntaxDepth keeps the compiler's recursion far below the limit of a goroutine's stack.
	// Exceeding that limit would end the process.
	maxSyntaxDepth = 10_000
	// maxOperands limits one call of the function that replaces "..", because each operand needs a
	// register.
	maxOperands = 50
	// concatName is the name of that function. No script can contain this name.
	concatName = "\x00concat"
)

var errSyntaxDepth = errors.New("chunk has too many syntax levels")

// compile turns a script into a chunk that returns the script as a function. The argument of the
// chunk is the function that replaces the operator "..".
//
// The operator becomes a call, because the interpreter's own operator would build a string of any
// length, and formats numbers differently from Lua.
func compile(source string) (*lua.FunctionProto, error) {
	if len(source) > maxScriptBytes {
		return nil, fmt.Errorf("the script has %d bytes, the limit is %d", len(source), maxScriptBytes)
	}
	body, err := parse.Parse(strings.NewReader(source), chunkName)
	if err != nil {
		return nil, syntaxError(err)
	}
	if err := rewrite(reflect.ValueOf(&body), 0); err != nil {
		return nil, err
	}
	function := &ast.FunctionExpr{ParList: &ast.ParList{HasVargs: true}, Stmts: body}
	lines := strings.Count(source, "\n") + 1
	function.SetLine(1)
	function.SetLastLine(lines)
	outer := []ast.Stmt{
		&ast.LocalAssignStmt{Names: []string{concatName}, Exprs: []ast.Expr{&ast.Comma3Expr{}}},
		&ast.ReturnStmt{Exprs: []ast.Expr{function}},
	}
	return lua.Compile(outer, chunkName)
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
	return fmt.Errorf("%s:%d: %s near '%s'", chunkName, max(e.Pos.Line, 1), e.Message, near)
}

// rewrite replaces each operator ".." below v, and lets the bounds of loops be strings, as in Lua
// (asNumber). It also replaces what the compiler gets wrong (miscompiled.go).
func rewrite(v reflect.Value, depth int) error {
	if depth > maxSyntaxDepth {
		return errSyntaxDepth
	}
	switch v.Kind() {
	case reflect.Interface:
		if v.IsNil() {
			return nil
		}
		switch e := v.Interface().(type) {
		case *ast.StringConcatOpExpr:
			v.Set(reflect.ValueOf(concatCall(e)))
		case *ast.AssignStmt:
			v.Set(reflect.ValueOf(throughLocals(e)))
		case *ast.LocalAssignStmt:
			declareLate(e)
		case *ast.GenericForStmt:
			e.Exprs = asOneCall(e.Exprs)
		case *ast.TableExpr:
			endWithOneValue(e)
			if err := checkItems(e); err != nil {
				return err
			}
		case *ast.NumberForStmt:
			e.Init, e.Limit, e.Step = asNumber(e.Init), asNumber(e.Limit), asNumber(e.Step)
		}
		return rewrite(v.Elem(), depth)
	case reflect.Pointer:
		if v.IsNil() {
			return nil
		}
		return rewrite(v.Elem(), depth+1)
	case reflect.Slice:
		for i := range v.Len() {
			if err := rewrite(v.Index(i), depth); err != nil {
				return err
			}
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if v.Type().Field(i).Anonymous { // skip positions in the source
				continue
			}
			if err := rewrite(v.Field(i), depth); err != nil {
				return err
			}
		}
	}
	return nil
}

// asNumber adds 0 to a bound of a loop. In Lua, a bound may be a string that contains a number,
// such as an element of ARGV. The interpreter accepts such strings in additions, but not as bounds.
func asNumber(e ast.Expr) ast.Expr {
	if e == nil {
		return nil
	}
	sum := &ast.ArithmeticOpExpr{Operator: "+", Lhs: e, Rhs: &ast.NumberExpr{Value: "0"}}
	sum.SetLine(e.Line())
	sum.SetLastLine(e.LastLine())
	return sum
}

// concatCall turns a whole chain a .. b .. c into one call.
func concatCall(e *ast.StringConcatOpExpr) *ast.FuncCallExpr {
	call := &ast.FuncCallExpr{Func: &ast.IdentExpr{Value: concatName}, AdjustRet: true}
	call.SetLine(e.Line())
	call.SetLastLine(e.LastLine())
	call.Func.SetLine(e.Line())
	for {
		call.Args = append(call.Args, e.Lhs)
		rest, ok := e.Rhs.(*ast.StringConcatOpExpr)
		if !ok || len(call.Args) == maxOperands {
			break
		}
		e = rest
	}
	call.AdjustRet = true
	keepFirstValue(e.Rhs) // the operator uses only the first value of a call
	call.Args = append(call.Args, e.Rhs)
	return call
}

// keepFirstValue has the effect of parentheses around an expression that may have several values.
func keepFirstValue(e ast.Expr) {
	switch e := e.(type) {
	case *ast.FuncCallExpr:
		e.AdjustRet = true
	case *ast.Comma3Expr:
		e.AdjustRet = true
	}
}
