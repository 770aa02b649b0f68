package cli

import (
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/raftcask/raftcask/internal/sys/bytesize"
)

// PlainOrQuoted quotes text that has control characters, is not UTF-8, or looks quoted itself.
func PlainOrQuoted(text string) string {
	if !utf8.ValidString(text) || strings.HasPrefix(text, `"`) || strings.ContainsFunc(text, func(r rune) bool { return !strconv.IsPrint(r) }) {
		return strconv.Quote(text)
	}
	return text
}

// Counted returns a number with its noun: "1 key", "2 keys", "2 entries".
func Counted[N int | int64 | uint64](n N, noun string) string {
	if stem, ok := strings.CutSuffix(noun, "ry"); ok && n != 1 {
		noun = stem + "ries"
	} else if n != 1 {
		noun += "s"
	}
	return fmt.Sprintf("%d %s", n, noun)
}

// HumanSize returns n rounded to about three digits.
func HumanSize(n int64) string { return bytesize.Human(n) }
