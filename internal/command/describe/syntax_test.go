package describe

import (
	"strings"
	"testing"

	"github.com/raftcask/raftcask/internal/command"
)

// TestSyntaxAgreesWithArity: a syntax line must demand as many words as the arity says.
func TestSyntaxAgreesWithArity(t *testing.T) {
	for _, s := range command.All() {
		demanded, depth := 1, 0
		optional := false
		for _, w := range tokenize(s.Syntax) {
			switch {
			case w == "[":
				depth++
				optional = true
			case w == "]":
				depth--
			case w == "|" && depth == 0:
				demanded--
			case depth == 0:
				demanded++
			}
		}
		want := demanded
		if optional {
			want = -demanded
		}
		// QUIT accepts arguments and ignores them, and GEOSEARCH needs two of its options.
		if s.Arity != want && s.Name != "quit" && !strings.HasPrefix(s.Name, "geosearch") {
			t.Errorf("%s %s: arity %d, the syntax says %d", s.Name, s.Syntax, s.Arity, want)
		}
	}
}
