package acl

import (
	"fmt"
	"slices"
	"strings"

	"github.com/raftcask/raftcask/internal/command"
)

// Check returns an error reply if the user may not run a command, and nil otherwise. The caller
// must have checked the number of arguments.
func (u *User) Check(spec *command.Spec, args [][]byte) *command.Reply {
	why := u.Refusal(spec, args)
	if why == "" {
		return nil
	}
	switch what, key := u.Denies(spec, args); {
	case what != "" || !u.On():
	case key != nil:
		why = "No permissions to access a key"
	default:
		why = "No permissions to access a channel"
	}
	return new(command.Err("NOPERM " + why))
}

// Refusal returns why the user may not run a command, in Redis's words, or "" if the user may.
// Unlike Check, it names the key or the channel.
func (u *User) Refusal(spec *command.Spec, args [][]byte) string {
	if !u.On() {
		return "The user does not exist or is off"
	}
	return u.refusalByRules(spec, args)
}

// refusalByRules is Refusal without regard to whether the user is on.
func (u *User) refusalByRules(spec *command.Spec, args [][]byte) string {
	switch what, key := u.Denies(spec, args); {
	case what != "":
		return fmt.Sprintf("User %s has no permissions to run the '%s' command", u.Name, what)
	case key != nil:
		return fmt.Sprintf("User %s has no permissions to access the '%.128s' key", u.Name, key)
	}
	if channel := u.DeniesChannel(spec, args); channel != nil {
		return fmt.Sprintf("User %s has no permissions to access the '%.128s' channel", u.Name, channel)
	}
	return ""
}

// Denies returns the name of the command if the user may not run it, or otherwise the first key
// that the user may not use.
func (u *User) Denies(spec *command.Spec, args [][]byte) (what string, key []byte) {
	if sub, refused := spec.Sub(args); refused == nil {
		spec = sub
	}
	allowed := u.allowed != nil && u.allowed()[spec] || u.decide(spec, args) // the first argument may be allowed
	if spec.Is(command.Explicit) {
		return u.deniesEtcd(spec, args, allowed)
	}
	if !allowed {
		return spec.Name, nil
	}
	if inner, ok := spec.Inner(args); ok {
		return u.Denies(inner.Spec, inner.Args)
	}
	// A script's keys are checked when it uses them. Those of a function are checked here too.
	if len(u.keys) == 1 && u.keys[0].all() || spec.Script && !strings.HasPrefix(spec.Name, "fcall") {
		return "", nil
	}
	if spec.ReadsAnyKey(args) && !u.ReadsAll() {
		return "", []byte("*")
	}
	for i, access := range spec.KeysOf(args) {
		if !u.reaches(args[i], access) {
			return "", notNil(args[i])
		}
	}
	return "", nil
}

// ReadsAll reports whether the user may read every key.
func (u *User) ReadsAll() bool {
	return u != nil && slices.ContainsFunc(u.keys, func(p pattern) bool { return p.read && p.glob == "*" })
}

// notNil returns an empty key as an empty slice, because nil means that no key is denied.
func notNil(key []byte) []byte {
	if key == nil {
		return []byte{}
	}
	return key
}

// Unlimited reports whether the user may run all commands on all keys. Otherwise the commands of
// the user's scripts must be checked. See also AllChannels.
func (u *User) Unlimited() bool {
	return len(u.commands) == 1 && u.commands[0].allow && len(u.keys) == 1 && u.keys[0].all()
}

// reaches reports whether a pattern of the user allows this use of a key. As in Redis, everybody
// who may use the key at all may ask whether it exists, and how long its value is.
func (u *User) reaches(key []byte, access command.Access) bool {
	return slices.ContainsFunc(u.keys, func(p pattern) bool {
		return (p.read || !access.Reads()) && (p.write || !access.Writes()) && p.matches(key, access.Prefix())
	})
}
