package sandbox

import (
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

// This file has Lua's string library. The functions of the interpreter's own library cannot be
// stopped, allocate any amount of memory, and change bytes that are not UTF-8.

func (s *Sandbox) stringFunctions() map[string]lua.LGFunction {
	gmatch := s.gmatch
	return map[string]lua.LGFunction{
		"len":     func(l *lua.LState) int { l.Push(lua.LNumber(len(StringArg(l, 1)))); return 1 },
		"lower":   s.mapped('A', 'Z', 'a'-'A'),
		"upper":   s.mapped('a', 'z', 'A'-'a'+256),
		"reverse": s.reverse,
		"rep":     s.rep,
		"sub":     sub,
		"byte":    byteValues,
		"char":    char,
		"format":  s.format,
		"find":    func(l *lua.LState) int { return s.find(l, true) },
		"match":   func(l *lua.LState) int { return s.find(l, false) },
		"gmatch":  gmatch,
		"gfind":   gmatch,
		"gsub":    s.gsub,
	}
}

func (s *Sandbox) mapped(from, to byte, add int) lua.LGFunction {
	return func(l *lua.LState) int {
		str := StringArg(l, 1)
		s.meter.Allocate(2 * len(str))
		b := []byte(str)
		for i, c := range b {
			if from <= c && c <= to {
				b[i] = byte(int(c) + add)
			}
		}
		l.Push(lua.LString(b))
		return 1
	}
}

func (s *Sandbox) reverse(l *lua.LState) int {
	str := StringArg(l, 1)
	s.meter.Allocate(2 * len(str))
	b := make([]byte, len(str))
	for i := range b {
		b[i] = str[len(str)-1-i]
	}
	l.Push(lua.LString(b))
	return 1
}

func (s *Sandbox) rep(l *lua.LState) int {
	str, n := StringArg(l, 1), max(integer(l, 2), 0)
	if len(str) > 0 && n > math.MaxInt32/len(str) {
		n = math.MaxInt32 / len(str) // avoid an overflow; Allocate refuses this size too
	}
	s.meter.Allocate(n * len(str))
	l.Push(lua.LString(strings.Repeat(str, n)))
	return 1
}

// part converts a Lua range to a Go range. Lua counts from 1, and negative numbers count from the
// end.
func part(n, from, to int) (int, int) {
	if from < 0 {
		from = max(n+from+1, 1)
	}
	if to < 0 {
		to = n + to + 1
	}
	from, to = max(from, 1)-1, min(to, n)
	if from >= to {
		return 0, 0
	}
	return from, to
}

func sub(l *lua.LState) int {
	str := StringArg(l, 1)
	from, to := part(len(str), integer(l, 2), optional(l, 3, -1))
	meterOf(l).Allocate(to - from)
	l.Push(copied(str[from:to]))
	return 1
}

func byteValues(l *lua.LState) int {
	str := StringArg(l, 1)
	first := optional(l, 2, 1)
	from, to := part(len(str), first, optional(l, 3, first))
	if to-from > maxUnpacked {
		l.RaiseError("string slice too long")
	}
	for i := from; i < to; i++ {
		l.Push(lua.LNumber(str[i]))
	}
	return to - from
}

func char(l *lua.LState) int {
	b := make([]byte, l.GetTop())
	for i := range b {
		c := integer(l, i+1)
		if c < 0 || c > 255 {
			l.ArgError(i+1, "invalid value")
		}
		b[i] = byte(c)
	}
	l.Push(lua.LString(b))
	return 1
}

func (s *Sandbox) matcher(src, pattern string) *matcher {
	return &matcher{src: src, pat: pattern, meter: s.meter}
}

// pushCaptures pushes the captures of a match from start to end, or the whole match if there are
// none.
func (m *matcher) pushCaptures(l *lua.LState, start, end int) int {
	if len(m.captures) == 0 {
		m.meter.Allocate(end - start)
		l.Push(copied(m.src[start:end]))
		return 1
	}
	for i := range m.captures {
		l.Push(m.captured(i))
	}
	return len(m.captures)
}

func (m *matcher) captured(i int) lua.LValue {
	switch c := m.captures[i]; c.length {
	case captureOpen:
		panic(errUnfinished)
	case capturePosition:
		return lua.LNumber(c.start + 1)
	default:
		m.meter.Allocate(c.length)
		return copied(m.src[c.start : c.start+c.length])
	}
}

// search returns the first match that begins at start or later.
func (m *matcher) search(start int) (from, to int) {
	if strings.HasPrefix(m.pat, "^") {
		return start, m.at(start, 1)
	}
	for ; start <= len(m.src); start++ {
		if to := m.at(start, 0); to >= 0 {
			return start, to
		}
	}
	return 0, -1
}

// find implements string.find if places is set, and string.match otherwise.
func (s *Sandbox) find(l *lua.LState, places bool) int {
	src, pattern, start := StringArg(l, 1), StringArg(l, 2), optional(l, 3, 1)
	if start < 0 {
		start = max(len(src)+start+1, 1)
	}
	start = max(start, 1) - 1
	if start > len(src) {
		start = len(src) // as in Lua 5.1, search at the end
	}
	if places && (lua.LVAsBool(l.Get(4)) || !strings.ContainsAny(pattern, "^$*+?.([%-")) {
		i := s.indexOf(src[start:], pattern)
		if i < 0 {
			l.Push(lua.LNil)
			return 1
		}
		l.Push(lua.LNumber(start + i + 1))
		l.Push(lua.LNumber(start + i + len(pattern)))
		return 2
	}
	m := s.matcher(src, pattern)
	from, to := m.search(start)
	switch {
	case to < 0:
		l.Push(lua.LNil)
		return 1
	case !places:
		return m.pushCaptures(l, from, to)
	}
	l.Push(lua.LNumber(from + 1))
	l.Push(lua.LNumber(to))
	if len(m.captures) == 0 {
		return 2
	}
	return 2 + m.pushCaptures(l, from, to)
}

// indexOf is like strings.Index, which can take quadratic time for a long text to find.
func (s *Sandbox) indexOf(src, wanted string) int {
	head := wanted[:min(len(wanted), 32)]
	for at := 0; ; at++ {
		i := strings.Index(src[at:], head)
		if i < 0 {
			return -1
		}
		at += i
		if strings.HasPrefix(src[at:], wanted) {
			return at
		}
		s.meter.read(len(wanted))
	}
}

func (s *Sandbox) gmatch(l *lua.LState) int {
	m, at := s.matcher(StringArg(l, 1), StringArg(l, 2)), 0
	l.Push(l.NewClosure(s.guarded(func(l *lua.LState) int {
		for ; at <= len(m.src); at++ {
			if end := m.at(at, 0); end >= 0 {
				from := at
				at = end
				if end == from {
					at++
				}
				return m.pushCaptures(l, from, end)
			}
		}
		l.Push(lua.LNil)
		return 1
	}), lua.LString(m.src), lua.LString(m.pat))) // as upvalues, so that they count as the script's memory
	return 1
}

func (s *Sandbox) gsub(l *lua.LState) int {
	src, pattern := StringArg(l, 1), StringArg(l, 2)
	by := l.Get(3)
	if n, ok := by.(lua.LNumber); ok {
		by = lua.LString(display(n))
	}
	switch by.(type) {
	case lua.LString, *lua.LTable, *lua.LFunction:
	default:
		l.ArgError(3, "string/function/table expected")
	}
	anchor := 0
	if strings.HasPrefix(pattern, "^") {
		anchor = 1
	}
	m, left := s.matcher(src, pattern), optional(l, 4, math.MaxInt)
	var out strings.Builder
	at, n := 0, 0
	for n < left {
		end := m.at(at, anchor)
		if end >= 0 {
			n++
			replacement := s.replacement(l, m, at, end, by)
			s.meter.Grow(out.Len(), len(replacement))
			out.WriteString(replacement)
		}
		switch {
		case end > at:
			at = end
		case at < len(src):
			out.WriteByte(src[at])
			at++
		default:
			at++
		}
		if at > len(src) || anchor == 1 {
			break
		}
	}
	if at < len(src) {
		out.WriteString(src[at:])
	}
	s.meter.Allocate(out.Len())
	l.Push(lua.LString(out.String()))
	l.Push(lua.LNumber(n))
	return 2
}

// replacement returns the text with which gsub replaces a match.
func (s *Sandbox) replacement(l *lua.LState, m *matcher, start, end int, by lua.LValue) string {
	var v lua.LValue
	switch by := by.(type) {
	case lua.LString:
		s.meter.read(len(by))
		return m.expand(string(by), start, end)
	case *lua.LFunction:
		l.Push(by)
		l.Call(m.pushCaptures(l, start, end), 1)
		v = l.Get(-1)
		l.Pop(1)
	case *lua.LTable:
		key := lua.LValue(copied(m.src[start:end]))
		if len(m.captures) > 0 {
			key = m.captured(0)
		}
		v = index(l, by, key)
	}
	if lua.LVIsFalse(v) {
		return m.src[start:end]
	}
	replacement, ok := Text(v)
	if !ok {
		l.RaiseError("invalid replacement value (a %s)", v.Type())
	}
	return replacement
}

// expand puts the captures into a replacement, in place of %0 … %9.
func (m *matcher) expand(by string, start, end int) string {
	if !strings.Contains(by, "%") {
		return by
	}
	var out strings.Builder
	for i := 0; i < len(by); i++ {
		m.meter.Grow(out.Len(), 1)
		if by[i] != '%' || i+1 == len(by) {
			out.WriteByte(by[i])
			continue
		}
		i++
		switch c := by[i]; {
		case c == '0', c == '1' && len(m.captures) == 0:
			m.meter.Grow(out.Len(), end-start)
			out.WriteString(m.src[start:end])
		case c < '1' || c > '9':
			out.WriteByte(c)
		case int(c-'1') >= len(m.captures):
			Fail("invalid capture index")
		default:
			captured, _ := Text(m.captured(int(c - '1')))
			m.meter.Grow(out.Len(), len(captured))
			out.WriteString(captured)
		}
	}
	return out.String()
}

// formatSpec matches the flags, width and precision that Lua accepts.
var formatSpec = regexp.MustCompile(`^[-+ #0]{0,5}\d{0,2}(\.\d{0,2})?$`)

// format implements the part of C's printf that Lua has.
func (s *Sandbox) format(l *lua.LState) int {
	f := StringArg(l, 1)
	var out strings.Builder
	arg := 1
	for i := 0; i < len(f); i++ {
		s.meter.Grow(out.Len(), 1)
		if f[i] != '%' {
			out.WriteByte(f[i])
			continue
		}
		i++
		if i < len(f) && f[i] == '%' {
			out.WriteByte('%')
			continue
		}
		from := i
		for i < len(f) && strings.IndexByte("-+ #0123456789.", f[i]) >= 0 {
			i++
		}
		spec := f[from:i]
		if spec != "" && !formatSpec.MatchString(spec) {
			l.RaiseError("invalid format (width or precision too long)")
		}
		if i == len(f) {
			l.RaiseError("invalid option '%%%s' to 'format'", spec)
		}
		arg++
		if arg > l.GetTop() && strings.IndexByte("cdiouxXeEfgGqs", f[i]) >= 0 {
			l.ArgError(arg, "no value")
		}
		formatted := formatOne(l, spec, f[i], arg)
		s.meter.Grow(out.Len(), len(formatted))
		out.WriteString(formatted)
	}
	l.Push(lua.LString(out.String()))
	return 1
}

func formatOne(l *lua.LState, spec string, verb byte, arg int) string {
	switch verb {
	case 'c':
		return padded(strings.Split(spec, ".")[0], string([]byte{byte(integer(l, arg))}))
	case 'd', 'i':
		return fmt.Sprintf("%"+spec+"d", ToInt(number(l, arg)))
	case 'u':
		return formatUnsigned(spec, 'd', toUnsigned(number(l, arg)))
	case 'o', 'x', 'X':
		return formatUnsigned(spec, verb, toUnsigned(number(l, arg)))
	case 'e', 'E', 'f', 'g', 'G':
		return formatFloat(spec, verb, number(l, arg))
	case 'q':
		str := StringArg(l, arg)
		meterOf(l).Allocate(len(str) + 3*strings.Count(str, "\x00"))
		return quoted(str)
	case 's':
		return padded(spec, StringArg(l, arg))
	}
	l.RaiseError("invalid option '%%%s%c' to 'format'", spec, verb)
	return ""
}

// formatUnsigned drops the flags that C ignores: signs, and the prefix of a zero.
func formatUnsigned(spec string, verb byte, n uint64) string {
	spec = strings.Map(func(flag rune) rune {
		if flag == '+' || flag == ' ' || (flag == '#' && n == 0) {
			return -1
		}
		return flag
	}, spec)
	if width, ok := strings.CutPrefix(strings.Replace(spec, "0#", "#0", 1), "#0"); ok && verb|0x20 == 'x' {
		if digits, err := strconv.Atoi(width); err == nil && digits >= 0 { // in C, the width includes "0x"
			spec = "#0" + strconv.Itoa(max(digits-2, 0))
		}
	}
	return fmt.Sprintf("%"+spec+string(verb), n)
}

func formatFloat(spec string, verb byte, f float64) string {
	if math.IsInf(f, 0) || math.IsNaN(f) {
		spec, _, _ = strings.Cut(spec, ".")
		word := FormatNumber(f, 6)
		if verb < 'a' {
			word = strings.ToUpper(word)
		}
		if strings.Contains(spec, "+") && word[0] != '-' {
			word = "+" + word
		}
		return padded(spec, word)
	}
	if !strings.Contains(spec, ".") {
		spec += ".6"
	}
	return fmt.Sprintf("%"+spec+string(verb), f)
}

// padded implements %s. Width and precision count bytes.
func padded(spec, str string) string {
	width, precision, cut := strings.Cut(spec, ".")
	if n, err := strconv.Atoi("0" + precision); cut && err == nil && n < len(str) {
		str = str[:n]
	}
	left := strings.Contains(width, "-")
	n, err := strconv.Atoi("0" + strings.TrimLeft(width, "-+ #0"))
	if err != nil || n <= len(str) {
		return str
	}
	if left {
		return str + strings.Repeat(" ", n-len(str))
	}
	return strings.Repeat(" ", n-len(str)) + str
}

func quoted(str string) string {
	var out strings.Builder
	out.WriteByte('"')
	for i := range len(str) {
		switch c := str[i]; c {
		case '"', '\\', '\n':
			out.Write([]byte{'\\', c})
		case '\r':
			out.WriteString(`\r`)
		case 0:
			out.WriteString(`\000`)
		default:
			out.WriteByte(c)
		}
	}
	out.WriteByte('"')
	return out.String()
}
