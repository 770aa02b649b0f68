package input

import (
	"bytes"
	"fmt"
	"testing"
)

func TestSplitWords(t *testing.T) {
	for _, c := range []struct {
		line, want string
		ok         bool
	}{
		{`a b c`, `["a" "b" "c"]`, true},
		{"  a\t b  ", `["a" "b"]`, true},
		{``, `[]`, true},
		{`"a b" c`, `["a b" "c"]`, true},
		{`"\x41\n\r\t\b\a\"\\\z\xzz"`, `["A\n\r\t\b\a\"\\zxzz"]`, true},
		{`'a\'b\n' c`, `["a'b\\n" "c"]`, true},
		{`""`, `[""]`, true},
		{`'' ""`, `["" ""]`, true},
		{`a"b c"`, `["ab c"]`, true},
		{`"a"b`, ``, false},
		{`'a'b`, ``, false},
		{`"a`, ``, false},
		{`'a`, ``, false},
		{`"a\`, ``, false},
		{`"a\"`, ``, false},
		{"a\x00b c", `["a"]`, true},
		{"\"a\x00b\"", ``, false},
		{"a\vb", `["a\vb"]`, true},
		{"a \v b", `["a" "b"]`, true},
	} {
		words, ok := SplitWords([]byte(c.line))
		if ok != c.ok || (ok && fmt.Sprintf("%q", words) != c.want) {
			t.Errorf("%q: %q, %v", c.line, words, ok)
		}
	}
}

func FuzzSplitWords(f *testing.F) {
	f.Add([]byte(`SET "k\x41" 'v'`))
	f.Fuzz(func(t *testing.T, line []byte) {
		words, ok := SplitWords(line)
		if !ok {
			return
		}
		// If the words are quoted and split again, they must be the same.
		var quoted bytes.Buffer
		for _, w := range words {
			quoted.WriteString(` "`)
			for _, c := range w {
				fmt.Fprintf(&quoted, `\x%02x`, c)
			}
			quoted.WriteByte('"')
		}
		again, ok := SplitWords(quoted.Bytes())
		if !ok || fmt.Sprintf("%q", again) != fmt.Sprintf("%q", words) {
			t.Errorf("%q, then %q, %v", words, again, ok)
		}
	})
}
