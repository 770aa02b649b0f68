package input

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf16"
)

// CheckJSON refuses what package json would change without a word: of a field that an object has
// twice it keeps one, and it turns half of a surrogate pair into U+FFFD. The caller must have
// decoded the text into structs, with unknown fields disallowed. So the objects have few fields.
func CheckJSON(text []byte) error {
	var open [][]string // the fields of each object that has not ended
	var last []byte     // the latest string, with its quotes
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case c == '"':
			n, err := stringLength(text[i:])
			if err != nil {
				return err
			}
			last, i = text[i:i+n], i+n-1
		case c == '{':
			open = append(open, nil)
		case len(open) == 0:
		case c == '}':
			open = open[:len(open)-1]
		case c == ':':
			var name string
			_ = json.Unmarshal(last, &name) // the caller has decoded it already
			fields := &open[len(open)-1]
			if slices.ContainsFunc(*fields, func(f string) bool { return strings.EqualFold(f, name) }) {
				return fmt.Errorf("an object has the field %.40q twice", name)
			}
			*fields = append(*fields, name)
		}
	}
	return nil
}

// stringLength returns the length of the string with which text begins, including its quotes.
func stringLength(text []byte) (int, error) {
	const escapeLength = len(`\ud800`)
	for i := 1; i < len(text); i++ {
		switch text[i] {
		case '"':
			return i + 1, nil
		case '\\':
			switch r := escapedRune(text[i:]); {
			case !utf16.IsSurrogate(r):
				i++
			case utf16.DecodeRune(r, escapedRune(text[i+escapeLength:])) == unicode.ReplacementChar:
				return 0, fmt.Errorf(`\u%04x is half of a character, and would become U+FFFD`, r)
			default:
				i += 2*escapeLength - 1
			}
		}
	}
	return len(text), nil
}

// escapedRune returns the number in the \uXXXX with which text begins, or 0.
func escapedRune(text []byte) rune {
	digits, found := bytes.CutPrefix(text, []byte(`\u`))
	if !found || len(digits) < 4 {
		return 0
	}
	n, _ := strconv.ParseUint(string(digits[:4]), 16, 16) // 0 after an error
	return rune(n)
}
