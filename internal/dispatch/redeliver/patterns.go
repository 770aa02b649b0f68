package redeliver

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"unicode"

	"github.com/raftcask/raftcask/internal/data/joblib"
	"github.com/raftcask/raftcask/internal/sys/glob"
)

// The limits of --redeliver and --at-most-once. Each pop is matched against all patterns.
const (
	MaxPatterns     = 64
	MaxPatternBytes = 256
)

// Patterns names keys, in any database. The zero value matches none.
type Patterns struct {
	texts []string   // sorted
	globs *sync.Pool // of *[]*glob.Pattern, which only one goroutine may use at a time
}

// ParsePatterns reads patterns in the syntax of KEYS, separated by commas. It refuses what KEYS
// would take literally although it is probably a mistake, because no key would match.
func ParsePatterns(text string) (p Patterns, err error) {
	for part := range strings.SplitSeq(text, ",") {
		if part = strings.TrimSpace(part); part != "" {
			p.texts = append(p.texts, part)
		}
	}
	slices.Sort(p.texts)
	p.texts = slices.Compact(p.texts)
	if len(p.texts) > MaxPatterns {
		return Patterns{}, fmt.Errorf("has %d patterns, the limit is %d", len(p.texts), MaxPatterns)
	}
	for _, pattern := range p.texts {
		if len(pattern) > MaxPatternBytes {
			return Patterns{}, fmt.Errorf("has a pattern of %d bytes, the limit is %d", len(pattern), MaxPatternBytes)
		}
		if err := checkPattern(pattern); err != nil {
			return Patterns{}, fmt.Errorf("has the pattern %q, %w", pattern, err)
		}
	}
	if !p.Empty() {
		p.globs = &sync.Pool{New: p.compile}
	}
	return p, nil
}

func (p Patterns) compile() any {
	var globs []*glob.Pattern
	for _, text := range p.texts {
		for _, reading := range readingsOf(text) {
			g, _ := glob.New([]byte(reading)) // twice MaxPatternBytes is within its limit
			globs = append(globs, g)
		}
	}
	return &globs
}

// readingsOf returns what a user may have meant by a text, in the syntax of KEYS. Doctor, the log and
// the console print a name with escapes such as \x06, and with its brackets as they are.
func readingsOf(text string) []string {
	var decoded, printed []byte
	for rest := text; rest != ""; {
		piece, length := cutEscape(rest)
		rest = rest[length:]
		if piece == "[" {
			printed = append(printed, '\\')
		}
		printed = append(printed, piece...)
		decoded = append(decoded, piece...)
	}
	return slices.Compact([]string{text, string(decoded), string(printed)})
}

// cutEscape returns the first byte or escape of a text in the syntax of KEYS, and its length in the
// text. It knows the escapes of Go's strings too.
func cutEscape(text string) (piece string, length int) {
	if text[0] != '\\' {
		return text[:1], 1
	}
	c, multibyte, rest, err := strconv.UnquoteChar(text, '"')
	switch {
	case err != nil:
		return text[:2], 2 // checkPattern has refused a backslash at the end
	case multibyte:
		return `\` + string(c), len(text) - len(rest)
	}
	return string([]byte{'\\', byte(c)}), len(text) - len(rest)
}

func checkPattern(pattern string) error {
	if strings.HasPrefix(pattern, "--") || slices.Contains([]string{"true", "false", "yes", "no", "on", "off"}, strings.ToLower(pattern)) {
		return errors.New("but needs the names of keys, such as queue:*")
	}
	escaped, inClass, braces := false, false, 0
	for _, c := range strings.ReplaceAll(pattern, joblib.PrioritySeparator, "??") { // YAML decodes its escapes
		switch {
		case escaped:
			escaped = false
		case c == '\\':
			escaped = true
		case inClass:
			inClass = c != ']'
		case c == '[':
			inClass = true
		case c == '{':
			braces++
		case c == '}':
			braces--
		case c == ' ', c == ';', c == unicode.ReplacementChar, !unicode.IsPrint(c), unicode.Is(unicode.Quotation_Mark, c):
			return fmt.Errorf("which contains %q: separate patterns by commas, and write ? for such a character in a name", c)
		}
	}
	switch {
	case escaped:
		return errors.New("which ends with a backslash: write ? for a comma in a name")
	case inClass:
		return errors.New("whose [ is not closed")
	case braces != 0:
		return errors.New("whose braces are not paired: write each name in full, or a backslash before a single brace")
	}
	return nil
}

// Match reports whether a pattern names a key. The lists for Celery's priorities go with theirs.
func (p Patterns) Match(key []byte) bool {
	if p.Empty() {
		return false
	}
	globs, _ := p.globs.Get().(*[]*glob.Pattern)
	defer p.globs.Put(globs)
	matches := func(name []byte) bool {
		return slices.ContainsFunc(*globs, func(g *glob.Pattern) bool { return g.Match(name) })
	}
	if matches(key) {
		return true
	}
	queue, priority := joblib.CutPriority(key)
	return priority != nil && matches(queue)
}

// Empty reports whether there are no patterns.
func (p Patterns) Empty() bool { return len(p.texts) == 0 }

// String returns the same text for the same patterns, whatever their order was.
func (p Patterns) String() string { return strings.Join(p.texts, ",") }
