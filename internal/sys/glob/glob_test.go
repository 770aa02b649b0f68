package glob

import (
	"bytes"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/internal/rig/seedtest"
)

func TestMatchGlob(t *testing.T) {
	for _, c := range []struct {
		pattern, s string
		want       bool
	}{
		{"*", "anything", true}, {"*", "", true}, {"", "", true}, {"", "a", false}, {"a", "", false},
		{"abc", "abc", true}, {"abc", "abcd", false}, {"abcd", "abc", false},
		{"a*c", "abbbc", true}, {"a*c", "abbb", false}, {"a**c", "ac", true}, {"*a*b*", "xxaxxbxx", true}, {"*a*b*", "xxbxxaxx", false},
		{"*ab", "aab", true}, {"*aab", "aaab", true}, {"a*a*b", "aaab", true},
		{"?", "a", true}, {"?", "", false}, {"a?c", "abc", true}, {"h??lo", "hello", true},
		{"[abc]", "b", true}, {"[abc]", "d", false}, {"[a-c]x", "bx", true}, {"[c-a]x", "bx", true}, {"[^a-c]", "b", false}, {"[^a-c]", "d", true},
		{"[]", "a", false}, {"[^]", "a", true}, {"[", "[", false}, {"[a", "a", true}, {"[ab", "b", true}, {"[^a", "b", true},
		{"[a-]", "a", true}, {"[a-]x", "b", false}, {"[a\\-z]", "-", true}, {"[a\\-z]", "m", false}, {"[\\]]", "]", true}, {"[\\", "\\", true},
		{"\\*", "*", true}, {"\\*", "a", false}, {"a\\", "a\\", true}, {"\\\\", "\\", true}, {"\\a", "a", true},
		{"[a-c]*z", "bxyz", true}, {"*[0-9]", "key7", true}, {"user:*:name", "user:17:name", true}, {"a\x00b", "a\x00b", true},
	} {
		if got := Match([]byte(c.pattern), []byte(c.s)); got != c.want {
			t.Errorf("Match(%q, %q) = %v", c.pattern, c.s, got)
		}
	}
}

// slowGlob is the obvious recursion: a star tries every length.
func slowGlob(p, s []byte) bool {
	if len(p) == 0 {
		return len(s) == 0
	}
	if p[0] == '*' {
		for i := 0; i <= len(s); i++ {
			if slowGlob(p[1:], s[i:]) {
				return true
			}
		}
		return false
	}
	if len(s) == 0 {
		return false
	}
	next, ok := 1, p[0] == s[0]
	switch {
	case p[0] == '?':
		ok = true
	case p[0] == '[':
		next, ok = matchClass(p, 1, s[0])
	case p[0] == '\\' && len(p) > 1:
		next, ok = 2, p[1] == s[0]
	}
	return ok && slowGlob(p[next:], s[1:])
}

func TestMatchGlobAgreesWithRecursion(t *testing.T) {
	seed := seedtest.New(t)
	rng := rand.New(rand.NewPCG(seed, 1))
	draw := func(alphabet string, n int) []byte {
		b := make([]byte, rng.IntN(n))
		for i := range b {
			b[i] = alphabet[rng.IntN(len(alphabet))]
		}
		return b
	}
	for range 200_000 {
		p, s := draw("ab*?[]^-\\", 9), draw("ab[]-", 9)
		if got, want := Match(p, s), slowGlob(p, s); got != want {
			t.Fatalf("Match(%q, %q) = %v, want %v", p, s, got, want)
		}
	}
}

// TestHostilePatternTakesLinearTime: each of these patterns made a simpler matcher compare every
// byte of a long key with every byte of the pattern, for seconds.
func TestHostilePatternTakesLinearTime(t *testing.T) {
	key := bytes.Repeat([]byte("a"), 65_000)
	for _, pattern := range []string{
		strings.Repeat("a*", 2000) + "b", "*" + strings.Repeat("a", 4000) + "b", "*" + strings.Repeat("?", 4000) + "b", "*[" + strings.Repeat("a", 4000) + "]b",
	} {
		g, ok := New([]byte(pattern))
		if !ok {
			t.Fatalf("%.20s… is too long", pattern)
		}
		for range 20 {
			if g.Match(key) {
				t.Errorf("%.20s… matched", pattern)
			}
		}
	}
	if _, ok := New([]byte("*" + strings.Repeat("a", 32_000) + "b")); ok {
		t.Error("a pattern of 32,000 bytes is taken")
	}
	if !Match(key, key) {
		t.Error("a long key does not match itself")
	}
}

// BenchmarkGlob matches one key of a usual length. KEYS does this for every key.
func BenchmarkGlob(b *testing.B) {
	g, _ := New([]byte("user:*:name"))
	key := []byte("user:12345678:name")
	b.ReportAllocs()
	for b.Loop() {
		g.Match(key)
	}
}
