package acl

import "strings"

// Prefixes returns the prefixes below which the user may read every key, such as "app/" for the
// rule ~app/*. It leaves out patterns with other wildcards.
func (u *User) Prefixes() []string {
	var prefixes []string
	for _, p := range u.keys {
		if text, open := strings.CutSuffix(p.glob, "*"); open && p.read && p.matchers == nil {
			prefixes = append(prefixes, text)
		}
	}
	return prefixes
}
