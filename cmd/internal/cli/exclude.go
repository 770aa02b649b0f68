package cli

import (
	"errors"
	"fmt"
	"strings"
	"sync"

	"github.com/raftcask/raftcask/internal/sys/glob"
)

// Exclusions is the flag --exclude: patterns as for KEYS, for the keys that a command leaves out.
// A nil *Exclusions matches nothing.
type Exclusions struct {
	texts []string

	mu       sync.Mutex // a pattern serves one goroutine at a time
	patterns []*glob.Pattern
}

// Set is part of pflag.Value. It adds a pattern.
func (e *Exclusions) Set(text string) error {
	if text == "" {
		return errors.New("the pattern is empty")
	}
	pattern, fits := glob.New([]byte(text))
	if !fits {
		return fmt.Errorf("the pattern has more than %d bytes", glob.MaxBytes)
	}
	e.texts, e.patterns = append(e.texts, text), append(e.patterns, pattern)
	return nil
}

// String is part of pflag.Value.
func (e *Exclusions) String() string { return strings.Join(e.texts, " ") }

// Type is part of pflag.Value.
func (*Exclusions) Type() string { return "stringArray" }

// Any reports whether there is a pattern.
func (e *Exclusions) Any() bool { return e != nil && len(e.texts) > 0 }

// Match reports whether a key is left out.
func (e *Exclusions) Match(key string) bool {
	if !e.Any() {
		return false
	}
	name := []byte(key)
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, pattern := range e.patterns {
		if pattern.Match(name) {
			return true
		}
	}
	return false
}
