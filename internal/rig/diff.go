package rig

import (
	"fmt"
	"strings"
)

// ApplyDiff changes a program of the manual as one of its diff blocks says. Only the lines below a
// comment that begins with "# " and the library count. A line with "+" replaces the line with "-"
// before it.
func ApplyDiff(code, diff, library string) (string, error) {
	_, changes, _ := strings.Cut("\n"+diff, "\n# "+library)
	changes, _, _ = strings.Cut(changes, "\n# ")
	for _, change := range strings.Split(strings.TrimRight(changes, "\n"), "\n-")[1:] {
		old, replacement, _ := strings.Cut(change, "\n+")
		if !strings.Contains(code, old+"\n") {
			return "", fmt.Errorf("the settings for %s lack the line %q", library, old)
		}
		code = strings.Replace(code, old+"\n", replacement+"\n", 1)
	}
	return code, nil
}
