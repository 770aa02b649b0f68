package top

// This file fits text into columns, and writes figures in few of them. All text from a node must
// pass through safe.

import (
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/width"

	"github.com/raftcask/raftcask/cmd/internal/cli"
)

// cutMark stands for text that was left out. It is ASCII, so that it works in every locale.
const cutMark = ".."

func safe(text string) string { return cli.PlainOrQuoted(text) }

// widthOf returns how many columns of a terminal a printable text takes.
func widthOf(text string) (columns int) {
	for _, r := range text {
		if r < utf8.RuneSelf {
			columns++
			continue
		}
		switch kind := width.LookupRune(r).Kind(); {
		case kind == width.EastAsianWide, kind == width.EastAsianFullwidth:
			columns += 2
		case !unicode.In(r, unicode.Mn, unicode.Me):
			columns++
		}
	}
	return columns
}

// cut shortens a text at its end.
func cut(text string, columns int) string {
	if widthOf(text) <= columns {
		return text
	}
	used := len(cutMark)
	for i, r := range text {
		used += widthOf(string(r))
		if used > columns {
			return text[:i] + cutMark[:max(min(columns, len(cutMark)), 0)]
		}
	}
	return text
}

// cutMiddle shortens a text in its middle, because names often differ only at their ends.
func cutMiddle(text string, columns int) string {
	if widthOf(text) <= columns {
		return text
	}
	end, used := text, widthOf(text)
	for used > max(columns-len(cutMark), 0)/2 {
		_, n := utf8.DecodeRuneInString(end)
		end, used = end[n:], used-widthOf(end[:n])
	}
	return cut(text, columns-used) + end
}

// shortNames fits the names of nodes into a column. Of names that are too long, it first leaves out
// the end that all have in common, and then the beginning. Names of nodes are ASCII.
func shortNames(names []string, columns int) map[string]string {
	short := slices.Clone(names)
	tooLong := func() bool { return slices.ContainsFunc(short, func(s string) bool { return len(s) > columns }) }
	if n := shared(short, func(s string, i int) byte { return s[len(s)-1-i] }); tooLong() && n > len(cutMark) {
		for i, s := range short {
			short[i] = s[:len(s)-n] + cutMark
		}
	}
	if n := shared(short, func(s string, i int) byte { return s[i] }); tooLong() && n > len(cutMark) {
		longest := len(slices.MaxFunc(short, func(a, b string) int { return len(a) - len(b) }))
		for i, s := range short {
			short[i] = cutMark + s[min(n, longest+len(cutMark)-columns):]
		}
	}
	byName := map[string]string{}
	for i, name := range names {
		byName[name] = cutMiddle(safe(short[i]), columns)
	}
	return byName
}

// shared counts the first places at which several names have the same byte.
func shared(names []string, at func(name string, i int) byte) (n int) {
	differs := func(name string) bool { return n >= len(name) || at(name, n) != at(names[0], n) }
	for len(names) > 1 && !slices.ContainsFunc(names, differs) {
		n++
	}
	return n
}

// left fills a text up to a width.
func left(text string, columns int) string {
	return text + strings.Repeat(" ", max(columns-widthOf(text), 0))
}

// known formats a figure that may be missing.
func known[T any](figure *T, format func(T) string) string {
	if figure == nil {
		return "-"
	}
	return format(*figure)
}

// amount writes a number in at most 5 columns.
func amount[N int | int64 | uint64 | float64](n N) string {
	x := float64(n)
	if x > 0 && x < 0.95 {
		return fmt.Sprintf("%.1f", max(x, 0.1))
	}
	if x < 9999.5 {
		return fmt.Sprintf("%.0f", x)
	}
	units := "kMGTPE"
	for x /= 1000; x >= 999.5 && len(units) > 1; x /= 1000 {
		units = units[1:]
	}
	if x < 99.95 {
		return fmt.Sprintf("%.1f%c", x, units[0])
	}
	return fmt.Sprintf("%.0f%c", x, units[0])
}

// latency writes microseconds in at most 6 columns.
func latency[N int64 | float64](micros N) string {
	switch x := float64(micros); {
	case x < 999.5:
		return fmt.Sprintf("%.0fus", x)
	case x < 99_950:
		return fmt.Sprintf("%.1fms", x/1e3)
	case x < 999_500:
		return fmt.Sprintf("%.0fms", x/1e3)
	case x < 99_950_000:
		return fmt.Sprintf("%.1fs", x/1e6)
	}
	return age(time.Duration(micros) * time.Microsecond)
}

// age writes a time in at most 4 columns.
func age(d time.Duration) string {
	switch {
	case d < 100*time.Second:
		return fmt.Sprintf("%ds", max(d, 0)/time.Second)
	case d < 100*time.Minute:
		return fmt.Sprintf("%dm", d/time.Minute)
	case d < 48*time.Hour:
		return fmt.Sprintf("%dh", d/time.Hour)
	}
	return fmt.Sprintf("%dd", d/(24*time.Hour))
}
