package joblib

import (
	"bytes"
	"encoding/json"
)

// scanStrings passes the fields of a JSON object whose values are strings to visit, both in their
// quotes. It reports whether the object is complete, and checks nothing else. Other writes wait while
// the leader reads a scheduled job, and package json would parse all of its arguments twice.
func scanStrings(object []byte, visit func(name, value []byte)) (complete bool) {
	if !isObject(object) {
		return false
	}
	var name []byte
	depth := 0
	for i := 0; i < len(object); i++ {
		switch object[i] {
		case '{', '[':
			depth++
		case '}', ']':
			depth--
			if depth == 0 {
				return true
			}
		case ',':
			name = nil
		case '"':
			text := quotedPrefix(object[i:])
			switch {
			case text == nil:
				return false
			case depth > 1:
			case name == nil:
				name = text
			default:
				visit(name, text)
			}
			i += len(text) - 1
		}
	}
	return false
}

// quotedPrefix returns the JSON string with which b begins, or nil if that string has no end.
func quotedPrefix(b []byte) []byte {
	for i := 1; i < len(b); i++ {
		switch b[i] {
		case '\\':
			i++
		case '"':
			return b[:i+1]
		}
	}
	return nil
}

// unquote returns "" for a string with a wrong escape.
func unquote(quoted []byte) string {
	if bytes.IndexByte(quoted, '\\') < 0 {
		return string(quoted[1 : len(quoted)-1])
	}
	var text string
	_ = json.Unmarshal(quoted, &text) // it stays empty
	return text
}
