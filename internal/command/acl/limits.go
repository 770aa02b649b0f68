package acl

import "fmt"

// These are the limits of ACL SETUSER. Parse knows none of them, and a user who is beyond one may
// stay so, because an earlier version may have stored more.
const (
	// maxBytes limits the text of all users together, because every node parses it again after each
	// change.
	maxBytes     = 1 << 20
	maxUsers     = 10_000
	maxNameBytes = 1024
	// maxWords limits the rules of one request. It is enough for a user who is at all limits.
	maxWords = 32 << 10
	// maxPatterns limits a user's patterns of keys, and also those of channels. Each key of a
	// command may be compared with each pattern.
	maxPatterns = 10_000
	// maxRules limits a user's rules about commands. Only rules about a first argument can reach
	// it.
	maxRules = 1024
	// maxPasswords limits the passwords of a user, and also those in clear text in one request,
	// each of which takes 20 ms.
	maxPasswords = 64
)

// checkRequest refuses an ACL SETUSER before any of its rules is applied.
func (u *Users) checkRequest(name string, rules []string) error {
	passwords := 0
	for _, rule := range rules {
		if rule != "" && (rule[0] == '>' || rule[0] == '<') {
			passwords++
		}
	}
	switch isNew := u.byName[name] == nil; {
	case isNew && len(name) > maxNameBytes:
		return fmt.Errorf("the user's name is too long, the limit is %d bytes", maxNameBytes)
	case isNew && len(u.byName) >= maxUsers:
		return fmt.Errorf("too many users, the limit is %d", maxUsers)
	case len(rules) > maxWords:
		return fmt.Errorf("too many rules in one command, the limit is %d", maxWords)
	case passwords > maxPasswords:
		return fmt.Errorf("too many passwords in one command, the limit is %d", maxPasswords)
	}
	return nil
}

// size is the length of one of a user's lists.
type size struct {
	what     string
	n, limit int
}

func (u *User) sizes() [4]size {
	return [4]size{
		{"key patterns", len(u.keys), maxPatterns},
		{"channel patterns", len(u.channels), maxPatterns},
		{"rules about commands", len(u.commands), maxRules},
		{"passwords", len(u.passwords), maxPasswords},
	}
}

// checkGrowth returns an error if one of the user's lists has grown beyond its limit.
func (u *User) checkGrowth(before [4]size) error {
	for i, now := range u.sizes() {
		if now.n > max(now.limit, before[i].n) {
			return fmt.Errorf("too many %s for one user, the limit is %d", now.what, now.limit)
		}
	}
	return nil
}
