package bitcask

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

// TestEachCallOnThePageHasAnExample: the examples run, so the calls that are taken from them work.
func TestEachCallOnThePageHasAnExample(t *testing.T) {
	read := func(name string) string {
		text, err := os.ReadFile(name)
		must(t, err)
		return string(text)
	}
	examples, comment := read("example_test.go"), read("doc.go")
	calls := regexp.MustCompile("(?m)^\\| [^|]+ \\| `((?:db|bitcask)\\.(\\w+)\\([^`…]*)").FindAllStringSubmatch(read("../docs/embedded.md"), -1)
	if len(calls) < 12 {
		t.Fatalf("the page shows %d calls", len(calls))
	}
	for _, call := range calls {
		example := regexp.MustCompile(`(?s)func Example(Store_)?` + call[2] + `\(\) \{.*?\n\}`).FindString(examples)
		if !strings.Contains(example, call[1]) || !strings.Contains(comment, call[2]+"]") {
			t.Errorf("%s is missing in its example, or in the package comment", call[1])
		}
	}
}
