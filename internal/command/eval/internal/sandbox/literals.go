package sandbox

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"

	lua "github.com/yuin/gopher-lua"
	"github.com/yuin/gopher-lua/ast"
)

const (
	// directLiterals is how many numbers and strings of a script the compiler gets to see.
	directLiterals = 256
	// literalName is the global variable that stands for the others. No script can contain it.
	literalName = "\x00literal"
	// An instruction has 6 bits of operation, 8 bits of register and 18 bits of constant.
	operationShift = 26
	constantMask   = 1<<18 - 1
	registerMask   = 0xff << 18
)

// literals keeps the numbers and strings of a long script away from the compiler. The compiler
// compares each constant with all earlier ones, which takes half a minute for a script of 1 MiB. So
// it gets a read of the variable literalName instead, whose line is negative and names the literal.
// Afterwards finish turns each such read into a load of the literal.
type literals struct {
	seen   int
	hidden []literal
}

type literal struct {
	value lua.LValue
	line  int
}

// replace returns the expression that the compiler gets for the literal e with the value v.
func (ls *literals) replace(e ast.Expr, v lua.LValue) ast.Expr {
	ls.seen++
	if ls.seen <= directLiterals {
		return e
	}
	return ls.hide(e, v)
}

func (ls *literals) hide(e ast.Expr, v lua.LValue) ast.Expr {
	ls.hidden = append(ls.hidden, literal{v, e.Line()})
	read := &ast.IdentExpr{Value: literalName}
	read.SetLine(-len(ls.hidden))
	return read
}

// number is replace for a number. It also rewrites the digits, because the compiler would take
// 0010 for an octal number, and 1e400 or 0xffffffffffffffff for no number.
func (ls *literals) number(e *ast.NumberExpr) (ast.Expr, error) {
	f, ok := parseNumber(e.Value)
	if !ok {
		return nil, fmt.Errorf("%s:%d: malformed number near '%.200s'", ScriptChunk, e.Line(), e.Value)
	}
	e.Value = strconv.FormatFloat(f, 'e', -1, 64)
	return ls.replace(e, lua.LNumber(f)), nil
}

// finish puts the hidden literals into a compiled function, and into the functions inside it. It
// also frees the spare room that the compiler leaves in each.
func (ls *literals) finish(f *lua.FunctionProto) error {
	if len(f.DbgUpvalues) > math.MaxUint8 { // the compiler's count has overflowed
		return fmt.Errorf("%s:%d: function has more than %d upvalues", ScriptChunk, f.LineDefined, math.MaxUint8)
	}
	places := map[lua.LValue]int{}
	for pc, line := range f.DbgSourcePositions {
		if line >= 0 {
			continue
		}
		hidden, instruction := ls.hidden[-line-1], f.Code[pc]
		f.DbgSourcePositions[pc] = hidden.line
		if int(instruction>>operationShift) != lua.OP_GETGLOBAL || f.Constants[instruction&constantMask] != lua.LString(literalName) {
			continue
		}
		place, known := places[hidden.value]
		if !known {
			place = len(f.Constants)
			if place > constantMask {
				return errors.New("constant table overflow")
			}
			places[hidden.value], f.Constants = place, append(f.Constants, hidden.value)
		}
		f.Code[pc] = uint32(lua.OP_LOADK)<<operationShift | instruction&registerMask | uint32(place)
	}
	f.Code, f.DbgSourcePositions, f.DbgCalls = slices.Clone(f.Code), slices.Clone(f.DbgSourcePositions), slices.Clone(f.DbgCalls)
	for _, inner := range f.FunctionPrototypes {
		if err := ls.finish(inner); err != nil {
			return err
		}
	}
	return nil
}
