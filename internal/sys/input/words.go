package input

import (
	"bytes"
	"strconv"
	"strings"
)

// SplitWords splits a line at white space, as Redis's sdssplitargs does. In double quotes, \n, \r,
// \t, \b, \a and codes such as \xff are escape sequences, and a backslash before any other
// character is dropped. In single quotes, only \' is an escape sequence. A closing quote must end
// its word. The words are copies.
func SplitWords(line []byte) (words [][]byte, ok bool) {
	if i := bytes.IndexByte(line, 0); i >= 0 { // in Redis, a zero byte ends the line
		line = line[:i]
	}
	for {
		line = bytes.TrimLeft(line, " \t\n\v\f\r")
		if len(line) == 0 {
			return words, true
		}
		word := make([]byte, 0, min(len(line), 64))
		if word, line, ok = splitWord(word, line); !ok {
			return nil, false
		}
		words = append(words, word)
	}
}

// splitWord appends the first word of line to word, and returns the rest of the line.
func splitWord(word, line []byte) (_, rest []byte, ok bool) {
	for len(line) > 0 {
		switch c := line[0]; c {
		case ' ', '\n', '\r', '\t':
			return word, line[1:], true
		case '"', '\'':
			word, line, ok = quoted(word, line[1:], c)
		default:
			word, line = append(word, c), line[1:]
			continue
		}
		// After a closing quote the word must end.
		if !ok || (len(line) > 0 && !isSpace(line[0])) {
			return nil, nil, false
		}
		return word, line, true
	}
	return word, line, true
}

func isSpace(c byte) bool { return c == ' ' || (c >= '\t' && c <= '\r') }

// quoted appends what comes before the closing quote, and returns the rest of the line.
func quoted(word, line []byte, quote byte) (_, rest []byte, ok bool) {
	for len(line) > 0 && line[0] != quote {
		c, used := line[0], 1
		switch {
		case c != '\\' || len(line) == 1:
		case quote == '"':
			c, used = unescape(line)
		case line[1] == quote:
			c, used = quote, 2
		}
		word, line = append(word, c), line[used:]
	}
	if len(line) == 0 {
		return nil, nil, false
	}
	return word, line[1:], true
}

// unescape reads the escape sequence at the beginning of s, and returns how long it is.
func unescape(s []byte) (c byte, used int) {
	if len(s) >= 4 && s[1] == 'x' {
		if code, err := strconv.ParseUint(string(s[2:4]), 16, 8); err == nil {
			return byte(code), 4
		}
	}
	if i := strings.IndexByte("nrtba", s[1]); i >= 0 {
		return "\n\r\t\b\a"[i], 2
	}
	return s[1], 2
}
