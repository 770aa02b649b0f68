// Package restored declares that a data directory comes from a volume snapshot or a copy.
// "raftcask cask mark-restored" writes the declaration, and package cluster acts on it.
package restored

import "strings"

// Evidence is the datadir.Identity.RolledBack of such a directory. It is stored, so it must not
// change.
const Evidence = "an operator has marked it as restored"

// withMembers begins a declaration that names all current members. It is stored too.
const withMembers = Evidence + " with --members "

// Declare returns the evidence with the names of the members, if the operator has given any.
func Declare(members []string) string {
	if len(members) == 0 {
		return Evidence
	}
	return withMembers + strings.Join(members, ",")
}

// IsDeclared reports whether the evidence of a rollback comes from Declare.
func IsDeclared(evidence string) bool { return strings.HasPrefix(evidence, Evidence) }

// Members returns the names that were given to Declare, or nil.
func Members(evidence string) []string {
	if names, found := strings.CutPrefix(evidence, withMembers); found {
		return strings.Split(names, ",")
	}
	return nil
}
