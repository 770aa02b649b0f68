package sandbox

import (
	"reflect"

	lua "github.com/yuin/gopher-lua"
	"github.com/yuin/gopher-lua/ast"
)

// Some operators become calls of these functions, whose names no script can contain. The
// interpreter's own ".." would build a string of any length, and formats numbers differently from
// Lua. Its "%" rounds differently. tables.go has the reason for the others.
const (
	concatName = "\x00concat" // a .. b
	moduloName = "\x00modulo" // a % b
	getName    = "\x00get"    // t[k]
	setName    = "\x00set"    // t[k] = v
	lengthName = "\x00length" // #t
	keyName    = "\x00key"    // the k in {[k] = v}
	tableName  = "\x00table"  // a constructor with such keys
)

// operatorNames has the order of sandbox.operators.
var operatorNames = []string{concatName, moduloName, getName, setName, lengthName, keyName, tableName}

// maxOperands limits one call of the function that replaces "..", because each operand needs a
// register.
const maxOperands = 50

func (c *compiler) rewriteAll(body []ast.Stmt) error { return c.rewrite(reflect.ValueOf(body), 0) }

// rewrite replaces the nodes below v, from the top down, and measures the result.
func (c *compiler) rewrite(v reflect.Value, depth int) error {
	switch v.Kind() {
	case reflect.Interface:
		if v.IsNil() {
			return nil
		}
		node, err := c.replace(v.Interface())
		if err != nil {
			return err
		}
		v.Set(reflect.ValueOf(node))
		return c.rewrite(v.Elem(), depth)
	case reflect.Pointer:
		if v.IsNil() {
			return nil
		}
		return c.rewriteNode(v, depth+1)
	case reflect.Slice:
		for i := range v.Len() {
			if err := c.rewrite(v.Index(i), depth); err != nil {
				return err
			}
		}
	case reflect.String:
		if c.gotoName != "" {
			v.SetString(c.restoreGoto(v.String()))
		}
	}
	return nil
}

// rewriteNode rewrites the fields of the node to which v points.
func (c *compiler) rewriteNode(v reflect.Value, depth int) error {
	if depth > maxSyntaxDepth {
		return errSyntaxDepth
	}
	node := v.Interface()
	if _, ok := node.(*ast.FunctionExpr); ok {
		c.nested++
		defer func() { c.nested-- }()
	}
	if err := c.spend(node, depth); err != nil {
		return err
	}
	functions, breaks := c.functions, c.breaks
	for i := range v.Elem().NumField() {
		if err := c.rewrite(v.Elem().Field(i), depth); err != nil {
			return err
		}
	}
	if body := loopBody(node); body != nil && c.functions > functions && c.breaks > breaks {
		first := closeAtBreak((*body)[0])
		*body = append(first, *body...)
		return c.rewrite(reflect.ValueOf((*body)[:len(first)]), depth)
	}
	return nil
}

// replace returns the node that the compiler gets in place of the given one. Besides the operators,
// it replaces what the compiler gets wrong (miscompiled.go) or takes long for (literals.go).
func (c *compiler) replace(node any) (any, error) {
	switch e := node.(type) {
	case *ast.NumberExpr:
		return c.literals.number(e)
	case *ast.StringExpr:
		return c.literals.replace(e, c.stringValue(e)), nil
	case *ast.LogicalOpExpr:
		e.Lhs = c.tested(e.Lhs)
	case *ast.UnaryNotOpExpr:
		e.Expr = c.tested(e.Expr)
	case *ast.IfStmt:
		e.Condition = c.tested(e.Condition)
	case *ast.WhileStmt:
		if _, endless := e.Condition.(*ast.TrueExpr); !endless { // which needs no instruction
			e.Condition = c.tested(e.Condition)
		}
	case *ast.RepeatStmt:
		e.Condition = c.tested(e.Condition)
	case *ast.BreakStmt:
		return afterInstruction(e), nil
	case rewrittenBreak:
		return e.BreakStmt, nil
	case *ast.StringConcatOpExpr:
		return concatCall(e), nil
	case *ast.ArithmeticOpExpr:
		if e.Operator == "%" {
			return operatorCall(e, moduloName, e.Lhs, e.Rhs), nil
		}
	case *ast.UnaryLenOpExpr:
		return operatorCall(e, lengthName, e.Expr), nil
	case *ast.AttrGetExpr:
		if mayBeNumber(e.Key) {
			return operatorCall(e, getName, e.Object, e.Key), nil
		}
	case *ast.AssignStmt:
		if field, ok := e.Lhs[0].(*ast.AttrGetExpr); ok && len(e.Lhs) == 1 && len(e.Rhs) == 1 && mayBeNumber(field.Key) {
			return placed(e, &ast.FuncCallStmt{Expr: operatorCall(e, setName, field.Object, field.Key, e.Rhs[0])}), nil
		}
		return throughLocals(e), nil
	case *ast.LocalAssignStmt:
		declareLate(e)
	case *ast.GenericForStmt:
		e.Exprs = asOneCall(e.Exprs)
	case *ast.TableExpr:
		return constructor(e), nil
	case rewritten:
		return e.TableExpr, nil
	case *ast.NumberForStmt:
		e.Init, e.Limit, e.Step = asNumber(e.Init), asNumber(e.Limit), asNumber(e.Step)
	}
	return node, nil
}

func (c *compiler) stringValue(e *ast.StringExpr) lua.LString {
	if c.gotoName != "" {
		e.Value = c.restoreGoto(e.Value)
	}
	return lua.LString(e.Value)
}

func mayBeNumber(key ast.Expr) bool {
	_, isString := key.(*ast.StringExpr)
	return !isString
}

// operatorCall returns a call of one of operatorNames, in place of the node old. Each operand gives
// one value, and so does the call.
func operatorCall(old ast.PositionHolder, name string, operands ...ast.Expr) *ast.FuncCallExpr {
	keepFirstValue(operands[len(operands)-1])
	return placed(old, &ast.FuncCallExpr{Func: placed(old, &ast.IdentExpr{Value: name}), Args: operands, AdjustRet: true})
}

// rewritten marks a constructor that replace must not wrap again.
type rewritten struct{ *ast.TableExpr }

// constructor lets sandbox.finishTable store the fields whose keys may be numbers, and the values
// that the compiler would lose.
func constructor(t *ast.TableExpr) ast.Expr {
	endWithOneValue(t)
	keyed := false
	for _, field := range t.Fields {
		if field.Key != nil && mayBeNumber(field.Key) {
			field.Key, keyed = operatorCall(field.Key, keyName, field.Key), true
		}
	}
	rest := numberItems(t)
	if !keyed && rest == nil {
		return t
	}
	call := operatorCall(t, tableName, rewritten{t})
	call.Args = append(call.Args, rest...)
	return call
}

// asNumber adds 0 to a bound of a loop. In Lua, a bound may be a string that contains a number,
// such as an element of ARGV. The interpreter accepts such strings in additions, but not as bounds.
func asNumber(e ast.Expr) ast.Expr {
	if e == nil {
		return nil
	}
	sum := &ast.ArithmeticOpExpr{Operator: "+", Lhs: e, Rhs: placed(e, &ast.NumberExpr{Value: "0"})}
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
