// Package glob matches keys, channels and names with the patterns of Redis.
//
//	p, ok := glob.New([]byte("user:*:name")) // ok is false if the pattern is too long
//	p.Match(key)
package glob

import "bytes"

// Pattern is a pattern of KEYS, SCAN MATCH and CONFIG GET: * matches any bytes, ? one byte, [a-c]
// one byte of a class, [^a] one outside it, \x the byte x. Special cases are as in Redis: a class
// that is not closed ends with the pattern, [^] matches any byte, and a single \ at the end matches
// itself.
//
// The matcher follows all possible matches at the same time, with one bit for each (Baeza-Yates and
// Gonnet's Shift-And). So each byte of a key takes at most MaxBytes/64 steps, whatever the pattern
// is. Only one goroutine may use a Pattern at a time.
type Pattern struct {
	literal []byte // the pattern, if it has no special character; then the other fields are not used

	// The following fields use sets of prefixes of the pattern. Bit i of a set stands for the
	// prefix of i elements, not counting stars.
	words  int      // number of uint64s in a set
	end    int      // the bit for the whole pattern
	accept []uint64 // for each byte value, the prefixes whose next element matches it
	stars  []uint64 // the prefixes that a star follows
	state  []uint64 // the prefixes that match what was read so far
}

// MaxBytes limits a pattern with special characters.
const MaxBytes = 4 << 10

// New prepares a pattern. It returns false if the pattern is too long.
func New(pattern []byte) (*Pattern, bool) {
	if !bytes.ContainsAny(pattern, `*?[\`) {
		return &Pattern{literal: pattern}, true
	}
	if len(pattern) > MaxBytes {
		return nil, false
	}
	words := len(pattern)/64 + 1
	sets := make([]uint64, (256+2)*words)
	g := &Pattern{words: words, accept: sets[:256*words], stars: sets[256*words:][:words], state: sets[257*words:]}
	for p := 0; p < len(pattern); {
		word, bit := g.end/64, uint64(1)<<(g.end%64)
		switch pattern[p] {
		case '*':
			g.stars[word] |= bit
			p++
			continue
		case '?', '[':
			next := p + 1
			for c := range 256 {
				ok := true
				if pattern[p] == '[' {
					next, ok = matchClass(pattern, p+1, byte(c))
				}
				if ok {
					g.accept[c*words+word] |= bit
				}
			}
			p = next
		default:
			if pattern[p] == '\\' && p+1 < len(pattern) {
				p++
			}
			g.accept[int(pattern[p])*words+word] |= bit
			p++
		}
		g.end++
	}
	return g, true
}

// Match reports whether the pattern matches all of s.
func (g *Pattern) Match(s []byte) bool {
	if g.words == 0 {
		return bytes.Equal(g.literal, s)
	}
	clear(g.state)
	g.state[0] = 1
	for _, c := range s {
		accept := g.accept[int(c)*g.words:][:g.words]
		alive, carry := uint64(0), uint64(0)
		for i, now := range g.state {
			moved := now & accept[i]
			g.state[i] = moved<<1 | carry | now&g.stars[i]
			carry = moved >> 63
			alive |= g.state[i]
		}
		if alive == 0 {
			return false
		}
	}
	return g.state[g.end/64]>>(g.end%64)&1 == 1
}

// EndsOpen reports whether the pattern ends with a star. If such a pattern matches a string, it
// also matches everything that begins with that string.
func (g *Pattern) EndsOpen() bool { return g.words > 0 && g.stars[g.end/64]>>(g.end%64)&1 == 1 }

// Prefix returns the bytes with which everything begins that a pattern matches.
func Prefix(pattern []byte) (prefix []byte) {
	for p := 0; p < len(pattern) && pattern[p] != '*' && pattern[p] != '?' && pattern[p] != '['; p++ {
		if pattern[p] == '\\' && p+1 < len(pattern) {
			p++
		}
		prefix = append(prefix, pattern[p])
	}
	return prefix
}

// Match reports whether pattern matches s. A pattern that is too long matches nothing.
func Match(pattern, s []byte) bool {
	g, ok := New(pattern)
	return ok && g.Match(s)
}

// matchClass reports whether c is in the class that begins at p, after the opening bracket. It also
// returns the position after the class.
func matchClass(pattern []byte, p int, c byte) (next int, ok bool) {
	negated := p < len(pattern) && pattern[p] == '^'
	if negated {
		p++
	}
	for p < len(pattern) && pattern[p] != ']' {
		switch left := len(pattern) - p; {
		case left >= 2 && pattern[p] == '\\':
			ok = ok || pattern[p+1] == c
			p += 2
		case left >= 3 && pattern[p+1] == '-':
			lo, hi := min(pattern[p], pattern[p+2]), max(pattern[p], pattern[p+2])
			ok = ok || (lo <= c && c <= hi)
			p += 3
		default:
			ok = ok || pattern[p] == c
			p++
		}
	}
	return min(p+1, len(pattern)), ok != negated
}
