package sandbox

// This file implements Lua's patterns. gopher-lua has them too, but a pattern can take exponential
// time, and gopher-lua cannot stop it.

import (
	"strings"
)

const (
	maxCaptures = 32
	// maxPatternDepth limits the recursion, to which each item of a pattern can add a level.
	maxPatternDepth = 1000
	// setStep is how many characters of a set count as one step. A set may have millions of them.
	setStep = 256
)

var (
	errPatternEnd     = luaError("malformed pattern (ends with '%')")
	errPatternSet     = luaError("malformed pattern (missing ']')")
	errPatternCapture = luaError("invalid pattern capture")
	errUnfinished     = luaError("unfinished capture")
	errCaptures       = luaError("too many captures")
	errPatternDepth   = luaError("pattern too complex")
)

// Special lengths of captures.
const (
	captureOpen     = -1 // the end is not found yet
	capturePosition = -2 // "()" captures only a position
)

type capture struct{ start, length int }

// matcher matches one pattern. Its functions take positions in src and pat. If the pattern is wrong
// or the script must end, they panic with an error, which sandbox.guarded catches.
type matcher struct {
	src, pat string
	captures []capture
	depth    int
	meter    *Meter
}

// m.at(start, patStart) looks for a match that begins exactly at position start of the source. It
// ignores the part of the pattern before patStart. It returns where the match ends, or -1 if there
// is no match.
func (m *matcher) at(start, patStart int) (end int) {
	m.captures, m.depth = m.captures[:0], 0
	return m.match(start, patStart)
}

func (m *matcher) match(s, p int) int {
	m.depth++
	if m.depth > maxPatternDepth {
		panic(errPatternDepth)
	}
	defer func() { m.depth-- }()
	for s >= 0 {
		m.meter.Step()
		if p == len(m.pat) {
			return s
		}
		escaped := byte(0) // the character after %
		if m.pat[p] == '%' && p+1 < len(m.pat) {
			escaped = m.pat[p+1]
		}
		switch c := m.pat[p]; {
		case c == '(' && p+1 < len(m.pat) && m.pat[p+1] == ')':
			return m.open(s, p+2, capturePosition)
		case c == '(':
			return m.open(s, p+1, captureOpen)
		case c == ')':
			return m.close(s, p+1)
		case c == '$' && p+1 == len(m.pat):
			if s == len(m.src) {
				return s
			}
			return -1
		case escaped == 'b':
			s, p = m.balance(s, p+2), p+4
		case escaped == 'f':
			s, p = m.frontier(s, p+2)
		case escaped >= '0' && escaped <= '9':
			s, p = m.matchCapture(s, escaped), p+2
		default:
			s, p = m.item(s, p)
		}
	}
	return -1
}

// frontier matches %f: the place between a character that is not in the set at p and one that is in
// it. It returns where to go on in the source and in the pattern. The position in the source is -1
// if there is no match.
func (m *matcher) frontier(s, p int) (int, int) {
	if p >= len(m.pat) || m.pat[p] != '[' {
		Fail("missing '[' after '%%f' in pattern")
	}
	end := m.classEnd(p)
	var before, after byte
	if s > 0 {
		before = m.src[s-1]
	}
	if s < len(m.src) {
		after = m.src[s]
	}
	if m.inSet(before, p, end-1) || !m.inSet(after, p, end-1) {
		return -1, end
	}
	return s, end
}

// item matches a class with its repetition. It returns where to go on in the source and in the
// pattern. The position in the source is -1 if there is no match. To find the right number of
// repetitions, item may have to match the rest of the pattern too. Then the position in the pattern
// is its end.
func (m *matcher) item(s, p int) (int, int) {
	end := m.classEnd(p)
	repeat := byte(0)
	if end < len(m.pat) {
		repeat = m.pat[end]
	}
	switch repeat {
	case '?':
		if m.single(s, p, end) {
			if rest := m.match(s+1, end+1); rest >= 0 {
				return rest, len(m.pat)
			}
		}
		return s, end + 1
	case '+', '*':
		return m.longest(s, p, end, repeat), len(m.pat)
	case '-':
		return m.shortest(s, p, end), len(m.pat)
	}
	if !m.single(s, p, end) {
		return -1, end
	}
	return s + 1, end
}

func (m *matcher) longest(s, p, end int, repeat byte) int {
	n := 0
	for m.single(s+n, p, end) {
		n++
		m.meter.Step()
	}
	least := 0
	if repeat == '+' {
		least = 1
	}
	for ; n >= least; n-- {
		if rest := m.match(s+n, end+1); rest >= 0 {
			return rest
		}
	}
	return -1
}

func (m *matcher) shortest(s, p, end int) int {
	for {
		if rest := m.match(s, end+1); rest >= 0 {
			return rest
		}
		if !m.single(s, p, end) {
			return -1
		}
		s++
	}
}

func (m *matcher) open(s, p, length int) int {
	if len(m.captures) == maxCaptures {
		panic(errCaptures)
	}
	m.captures = append(m.captures, capture{s, length})
	n := len(m.captures)
	end := m.match(s, p)
	if end < 0 {
		m.captures = m.captures[:n-1]
	}
	return end
}

func (m *matcher) close(s, p int) int {
	for i := len(m.captures) - 1; i >= 0; i-- {
		if m.captures[i].length != captureOpen {
			continue
		}
		m.captures[i].length = s - m.captures[i].start
		end := m.match(s, p)
		if end < 0 {
			m.captures[i].length = captureOpen
		}
		return end
	}
	panic(errPatternCapture)
}

func (m *matcher) matchCapture(s int, digit byte) int {
	i := int(digit) - '1'
	if i < 0 || i >= len(m.captures) || m.captures[i].length == captureOpen {
		Fail("invalid capture index")
	}
	c := m.captures[i]
	m.meter.read(c.length)
	if c.length < 0 || !strings.HasPrefix(m.src[s:], m.src[c.start:c.start+c.length]) {
		return -1
	}
	return s + c.length
}

func (m *matcher) balance(s, p int) int {
	if p+1 >= len(m.pat) {
		Fail("unbalanced pattern")
	}
	if s >= len(m.src) || m.src[s] != m.pat[p] {
		return -1
	}
	open := 1
	for i := s + 1; i < len(m.src); i++ {
		m.meter.Step()
		switch m.src[i] {
		case m.pat[p+1]:
			open--
			if open == 0 {
				return i + 1
			}
		case m.pat[p]:
			open++
		}
	}
	return -1
}

// classEnd returns where the class that starts at p ends.
func (m *matcher) classEnd(p int) int {
	c := m.pat[p]
	p++
	switch c {
	case '%':
		if p == len(m.pat) {
			panic(errPatternEnd)
		}
		return p + 1
	case '[':
		if p < len(m.pat) && m.pat[p] == '^' {
			p++
		}
		for n := 0; n == 0 || p >= len(m.pat) || m.pat[p] != ']'; n++ { // a ] at the start is an ordinary character
			if n%setStep == setStep-1 {
				m.meter.Step()
			}
			if p >= len(m.pat) {
				panic(errPatternSet)
			}
			p++
			if m.pat[p-1] == '%' {
				if p >= len(m.pat) {
					panic(errPatternSet)
				}
				p++
			}
		}
		return p + 1
	}
	return p
}

func (m *matcher) single(s, p, end int) bool {
	if s >= len(m.src) {
		return false
	}
	c := m.src[s]
	switch m.pat[p] {
	case '.':
		return true
	case '%':
		return inClass(c, m.pat[p+1])
	case '[':
		return m.inSet(c, p, end-1)
	}
	return m.pat[p] == c
}

// inSet reports whether c is in the set whose [ is at position p of the pattern, and whose ] is at
// position last.
func (m *matcher) inSet(c byte, p, last int) bool {
	found := true
	p++
	if m.pat[p] == '^' {
		found = false
		p++
	}
	for n := 1; p < last; n, p = n+1, p+1 {
		if n%setStep == 0 {
			m.meter.Step()
		}
		switch {
		case m.pat[p] == '%':
			p++
			if inClass(c, m.pat[p]) {
				return found
			}
		case p+2 < last && m.pat[p+1] == '-':
			if m.pat[p] <= c && c <= m.pat[p+2] {
				return found
			}
			p += 2
		case m.pat[p] == c:
			return found
		}
	}
	return !found
}

func inClass(c, class byte) bool {
	letter := c|0x20 >= 'a' && c|0x20 <= 'z'
	digit := c >= '0' && c <= '9'
	var in bool
	switch class | 0x20 {
	case 'a':
		in = letter
	case 'd':
		in = digit
	case 'l':
		in = c >= 'a' && c <= 'z'
	case 'u':
		in = c >= 'A' && c <= 'Z'
	case 's':
		in = c == ' ' || (c >= '\t' && c <= '\r')
	case 'w':
		in = letter || digit
	case 'x':
		in = digit || (c|0x20 >= 'a' && c|0x20 <= 'f')
	case 'p':
		in = c > ' ' && c < 0x7f && !letter && !digit
	case 'c':
		in = c < ' ' || c == 0x7f
	case 'z':
		in = c == 0
	default:
		return class == c
	}
	if class&0x20 == 0 { // an upper-case class is the complement
		return !in
	}
	return in
}
