package acl

import "slices"

// MayWrite reports whether one of the user's patterns allows writing a key, with whichever command.
func (u *User) MayWrite(key []byte) bool {
	return slices.ContainsFunc(u.keys, func(p pattern) bool { return p.write && p.matches(key, false) })
}
