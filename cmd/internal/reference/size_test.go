package reference

import (
	"path/filepath"
	"strings"
	"testing"
)

// CONTRIBUTING.md states these limits.
func TestManualStaysShort(t *testing.T) {
	for _, limit := range []struct {
		pattern   string
		each, all int
	}{
		{"README.md", 1_300, 1_300},
		{"docs/*.md", 1_500, 36_000},
		{"docs/reference/*.md", 44_000, 44_000},
	} {
		pages, err := filepath.Glob(filepath.Join(root, limit.pattern))
		if err != nil || len(pages) == 0 {
			t.Fatalf("no pages match %s: %v", limit.pattern, err)
		}
		all := 0
		for _, page := range pages {
			words := len(strings.Fields(read(t, page)))
			if words > limit.each {
				t.Errorf("%s has %d words, and may have %d", page, words, limit.each)
			}
			all += words
		}
		if all > limit.all {
			t.Errorf("%s: %d words in all, and at most %d are allowed", limit.pattern, all, limit.all)
		}
	}
}
