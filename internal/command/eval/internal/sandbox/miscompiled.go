package sandbox

// The compiler of gopher-lua v1.1.2 produces wrong code for some constructs, without any error.
// This file replaces them by simpler ones with the same meaning. Each function could be removed
// when its test passes without it.

import (
	"strconv"

	lua "github.com/yuin/gopher-lua"
	"github.com/yuin/gopher-lua/ast"
)

// throughLocals makes an assignment compute all its values before it changes a variable. The
// compiler writes to a local variable while later expressions still need the old value. So after
// "a, b = b, a" both would have the value of b, and "x = (y or x) and (z or x)" could go wrong too.
func throughLocals(s *ast.AssignStmt) ast.Stmt {
	if len(s.Lhs) == 1 && len(s.Rhs) == 1 && !overwritesEarly(s.Rhs[0]) {
		return s
	}
	locals := placed(s, &ast.LocalAssignStmt{})
	declare := func() ast.Expr {
		name := "\x00" + strconv.Itoa(len(locals.Names)) // no script can contain this name
		locals.Names = append(locals.Names, name)
		return placed(s, &ast.IdentExpr{Value: name})
	}
	for _, target := range s.Lhs {
		if field, ok := target.(*ast.AttrGetExpr); ok {
			locals.Exprs = append(locals.Exprs, field.Object, field.Key)
			field.Object, field.Key = declare(), declare()
		}
	}
	locals.Exprs = append(locals.Exprs, s.Rhs...)
	steps := make([]ast.Stmt, 1+len(s.Lhs))
	steps[0] = locals
	for i, target := range s.Lhs { // Lua assigns from right to left
		steps[len(s.Lhs)-i] = placed(s, &ast.AssignStmt{Lhs: []ast.Expr{target}, Rhs: []ast.Expr{declare()}})
	}
	return placed(s, &ast.DoBlockStmt{Stmts: steps})
}

// overwritesEarly reports whether the compiler may damage variables if it computes e directly in
// the register of one. That holds for a call with one result, and so for most operators that become
// calls: it overwrites the variables that follow a function's last parameter.
func overwritesEarly(e ast.Expr) bool {
	switch e := e.(type) {
	case *ast.LogicalOpExpr, *ast.StringConcatOpExpr, *ast.UnaryLenOpExpr, *ast.TableExpr:
		return true
	case *ast.FuncCallExpr, *ast.Comma3Expr:
		return !hasSeveralValues(e)
	case *ast.AttrGetExpr:
		return mayBeNumber(e.Key)
	case *ast.ArithmeticOpExpr:
		return e.Operator == "%"
	}
	return false
}

// declareLate corrects "local f = function() … end", in which f must still mean the earlier
// variable of that name. The compiler takes it for "local function f", unless there is a second
// value. The parser sets the last line only for "local function f".
func declareLate(s *ast.LocalAssignStmt) {
	if len(s.Exprs) != 1 || s.LastLine() != 0 {
		return
	}
	if _, ok := s.Exprs[0].(*ast.FunctionExpr); ok {
		s.Exprs = append(s.Exprs, placed(s, &ast.NilExpr{}))
	}
}

// asOneCall passes the expressions after "for … in" through a function that returns its arguments.
// Only for a single call does the compiler set all three values of the loop. So "for k, v in next,
// t" would begin at whatever was left in a register, and could skip elements.
func asOneCall(list []ast.Expr) []ast.Expr {
	first := list[0]
	if call, ok := first.(*ast.FuncCallExpr); ok && len(list) == 1 && !call.AdjustRet {
		return list
	}
	all := placed(first, &ast.ReturnStmt{Exprs: []ast.Expr{placed(first, &ast.Comma3Expr{})}})
	same := placed(first, &ast.FunctionExpr{ParList: &ast.ParList{HasVargs: true}, Stmts: []ast.Stmt{all}})
	return []ast.Expr{placed(first, &ast.FuncCallExpr{Func: same, Args: list})}
}

// tested hides a constant whose truth is tested, because the compiler would turn it into a bare
// jump. No loop may begin with a jump: the compiler follows it when it shortens the jump back from
// the loop's end, mistakes its distance for a label, and so lets the loop continue anywhere.
func (c *compiler) tested(e ast.Expr) ast.Expr {
	switch constant := e.(type) {
	case *ast.NilExpr:
		return c.literals.hide(e, lua.LNil)
	case *ast.FalseExpr:
		return c.literals.hide(e, lua.LFalse)
	case *ast.TrueExpr:
		return c.literals.hide(e, lua.LTrue)
	case *ast.StringExpr:
		return c.literals.hide(e, c.stringValue(constant))
	case *ast.NumberExpr:
		if f, ok := parseNumber(constant.Value); ok { // otherwise literals.number reports it
			return c.literals.hide(e, lua.LNumber(f))
		}
	}
	return e
}

// rewrittenBreak marks a break that replace must not wrap again.
type rewrittenBreak struct{ *ast.BreakStmt }

// afterInstruction puts an instruction without effect before a break, which is a jump too (see
// tested).
func afterInstruction(s *ast.BreakStmt) ast.Stmt {
	unused := placed(s, &ast.LocalAssignStmt{Names: []string{"\x00unused"}})
	return placed(s, &ast.DoBlockStmt{Stmts: []ast.Stmt{unused, rewrittenBreak{s}}})
}

// closeAtBreak returns the first statements for a loop that has a function and a break. A function
// that outlives the loop needs its own copy of the loop's variables. At a break, the compiler makes
// these copies only if some function uses a variable of the loop's outermost block. Otherwise a
// variable of an inner block would take on the values of later variables. So these statements have
// such a function, which is never created.
func closeAtBreak(at ast.PositionHolder) []ast.Stmt {
	const name = "\x00loop"
	variable := func() ast.Expr { return placed(at, &ast.IdentExpr{Value: name}) }
	function := placed(at, &ast.FunctionExpr{ParList: &ast.ParList{}, Stmts: []ast.Stmt{placed(at, &ast.ReturnStmt{Exprs: []ast.Expr{variable()}})}})
	return []ast.Stmt{
		placed(at, &ast.LocalAssignStmt{Names: []string{name}}),
		placed(at, &ast.IfStmt{Condition: variable(), Then: []ast.Stmt{placed(at, &ast.ReturnStmt{Exprs: []ast.Expr{function}})}}),
	}
}

// loopBody returns nil unless node is a loop with statements.
func loopBody(node any) (body *[]ast.Stmt) {
	switch loop := node.(type) {
	case *ast.WhileStmt:
		body = &loop.Stmts
	case *ast.RepeatStmt:
		body = &loop.Stmts
	case *ast.NumberForStmt:
		body = &loop.Stmts
	case *ast.GenericForStmt:
		body = &loop.Stmts
	}
	if body == nil || len(*body) == 0 {
		return nil
	}
	return body
}

// endWithOneValue corrects a table like {1, x = f()}. The compiler would also append the result of
// the call to the list.
func endWithOneValue(t *ast.TableExpr) {
	if n := len(t.Fields); n > 0 && t.Fields[n-1].Key != nil {
		keepFirstValue(t.Fields[n-1].Value)
	}
}

// numberItems gives keys to the items of a list if the compiler would lose some. It stores items in
// groups of 50. It miscounts after 511 groups, and if a named field or the results of a call follow
// a full group. A last item with several values cannot have a key, so it is removed and returned.
func numberItems(t *ast.TableExpr) (rest []ast.Expr) {
	items, loses := 0, false
	for i, field := range t.Fields {
		plain := field.Key == nil && (i < len(t.Fields)-1 || !hasSeveralValues(field.Value))
		afterFullGroup := items > 0 && items%lua.FieldsPerFlush == 0
		if items == 511*lua.FieldsPerFlush || (afterFullGroup && !plain) {
			loses = true
		}
		if plain {
			items++
		}
	}
	if !loses {
		return nil
	}
	if last := t.Fields[len(t.Fields)-1]; last.Key == nil && hasSeveralValues(last.Value) {
		rest, t.Fields = []ast.Expr{last.Value}, t.Fields[:len(t.Fields)-1]
	}
	items = 0
	for _, field := range t.Fields {
		if field.Key == nil {
			items++
			field.Key = placed(field.Value, &ast.NumberExpr{Value: strconv.Itoa(items)})
			keepFirstValue(field.Value)
		}
	}
	return rest
}

func hasSeveralValues(e ast.Expr) bool {
	switch e := e.(type) {
	case *ast.FuncCallExpr:
		return !e.AdjustRet
	case *ast.Comma3Expr:
		return !e.AdjustRet
	}
	return false
}

// placed gives a new node the lines of the node that it replaces, for error messages.
func placed[Node ast.PositionHolder](old ast.PositionHolder, node Node) Node {
	node.SetLine(old.Line())
	node.SetLastLine(old.LastLine())
	return node
}
