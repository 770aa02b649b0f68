package cli

import (
	"strconv"
	"strings"
	"unicode/utf8"
)

// PlainOrQuoted quotes text that has control characters, is not UTF-8, or looks quoted itself.
func PlainOrQuoted(text string) string {
	if !utf8.ValidString(text) || strings.HasPrefix(text, `"`) || strings.ContainsFunc(text, func(r rune) bool { return !strconv.IsPrint(r) }) {
		return strconv.Quote(text)
	}
	return text
}
