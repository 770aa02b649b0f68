package redeliver

import (
	"bytes"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/raftcask/raftcask/internal/data/joblib"
	"github.com/raftcask/raftcask/internal/sys/vitals"
)

// Advise says how to protect the unprotected ones among queues. The setting follows the advice,
// keeps the present patterns, and is quoted for a shell. It is empty if there are too many
// patterns.
func Advise(present string, queues []vitals.Queue) (advice, setting string) {
	texts := []string{present}
	for _, q := range queues {
		if q.Unprotected != "" {
			texts = append(texts, patternsFor(q.Unprotected, q.Key))
		}
	}
	all, err := ParsePatterns(strings.Join(texts, ","))
	if err != nil {
		return fmt.Sprintf("Add the queues to --redeliver on all nodes. It takes only %d patterns, so cover similar names with one *.", MaxPatterns), ""
	}
	return "Restart the nodes, one at a time, with ", "--redeliver '" + strings.ReplaceAll(all.String(), "'", `'\''`) + "'"
}

// patternsFor covers a queue and its siblings, but as few other lists as it can: one of those may be
// a semaphore, whose tokens must not return.
func patternsFor(library string, key []byte) string {
	name, isPrefix := joblib.Family(library, key)
	mayBeCut := len(key) == maxNameBytes
	if isPrefix || mayBeCut || len(key) == 0 { // only * matches the empty key
		return literal(name) + "*"
	}
	return literal(name)
}

// literal returns a pattern that matches a name. It has a ? for each byte that has a meaning in a
// pattern, a shell or a terminal. Backslashes would be doubled in the log.
func literal(name []byte) string {
	plain := ":_-./@=+#|"
	if bytes.Count(name, []byte("{")) == bytes.Count(name, []byte("}")) {
		plain += "{}"
	}
	var b strings.Builder
	for len(name) > 0 {
		c, size := utf8.DecodeRune(name)
		if unicode.IsLetter(c) || unicode.IsDigit(c) || strings.ContainsRune(plain, c) {
			b.WriteRune(c)
		} else {
			b.WriteString(strings.Repeat("?", size))
		}
		name = name[size:]
	}
	pattern := b.String()
	if checkPattern(pattern) != nil { // it looks like a flag or a truth value
		return "[" + pattern[:1] + "]" + pattern[1:]
	}
	return pattern
}
