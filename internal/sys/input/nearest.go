package input

import "strings"

// Nearest returns the candidate that the user most likely meant, or "" if none is similar. At most
// a third of the letters may be wrong.
func Nearest(word string, candidates []string) string {
	for mistakes := range min(len(word)/3, 3) + 1 {
		for _, c := range candidates {
			if similar(strings.ToLower(word), c, mistakes) {
				return c
			}
		}
	}
	return ""
}

// similar reports whether a and b differ by at most the given number of mistakes. A mistake is a
// letter that was inserted, deleted or replaced. Two neighboring letters that changed places are no
// mistake.
func similar(a, b string, mistakes int) bool {
	switch {
	case a == "" || b == "" || mistakes < 0:
		return len(a)+len(b) <= mistakes
	case a[0] == b[0]:
		return similar(a[1:], b[1:], mistakes)
	case len(a) > 1 && len(b) > 1 && a[0] == b[1] && a[1] == b[0] && similar(a[2:], b[2:], mistakes):
		return true
	}
	return similar(a[1:], b, mistakes-1) || similar(a, b[1:], mistakes-1) || similar(a[1:], b[1:], mistakes-1)
}
