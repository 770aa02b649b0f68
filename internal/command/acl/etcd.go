package acl

// etcd's API has roles, which give rights on etcd's keys and on nothing else. They count besides
// the rules of a user, unless a rule such as -etcd forbids the command by name. Their lines follow
// those of the users. Names of roles and keys are escaped as in a URL:
//
//	etcd auth on 7                       whether logins are enabled, and the number of changes
//	etcd role app READ,%2Fa%2F,%2Fa0     a role with its permissions: access, key, end
//	etcd user alice made app root        a user's roles; "made" if etcd's API has made the user

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"sort"
	"strconv"
	"strings"

	"github.com/raftcask/raftcask/internal/command"
)

// root is both the role that may do everything in etcd's API, and the user who must have it.
const root = "root"

// The scopes of ETCD AUTH.
const (
	// ScopeAll changes any user. It needs the rights to ACL SETUSER and ACL DELUSER.
	ScopeAll = "ALL"
	// ScopeEtcd neither deletes nor takes over a user who has rights beyond etcd's keys. The role root
	// may use it.
	ScopeEtcd = "ETCD"
)

// Permission is a right on the keys from Key up to End, with an End as in etcd's requests.
type Permission struct {
	Key, End string
	Access   string // READ, WRITE or READWRITE
}

// etcdState is what etcd's API has set for all users. Its map and lists never change.
type etcdState struct {
	enabled bool
	changes uint64
	roles   map[string][]Permission // sorted by Key
}

// etcdUser is what it has set for one.
type etcdUser struct {
	made  bool
	roles []string // sorted

	readable, writable intervals // by these roles; set by newUsers
}

// Etcd is the users as etcd's API sees them.
type Etcd struct{ users *Users }

// Etcd returns the users as etcd's API sees them.
func (u *Users) Etcd() Etcd { return Etcd{u} }

// Enabled reports whether "auth enable" was run.
func (e Etcd) Enabled() bool { return e.users.etcd.enabled }

// Required reports whether etcd's clients must log in.
func (e Etcd) Required() bool { return e.users.etcd.enabled || !e.users.Find(Default).Open() }

// Ignores reports whether a login as a user counts as none. As in etcd, the users that its API has
// made do not count before logins are required.
func (e Etcd) Ignores(name string) bool {
	user := e.users.Find(name)
	return user != nil && user.etcd.made && !e.Required()
}

// guardDefault makes a "default" without a password need root's while logins are enabled. That user
// can reach etcd's keys through the other ports too: by a backup, or by creating a user.
func (u *Users) guardDefault() {
	var guard *User
	if u.etcd.enabled && u.byName[Default].nopass {
		guard = cmp.Or(u.byName[root], new(User)) // ACL DELUSER can delete root
	}
	if user := *u.byName[Default]; user.guard != guard {
		user.guard = guard
		u.byName[Default] = &user
	}
}

// Bans reports whether a user has the rule -etcd.
func (e Etcd) Bans(name string) bool {
	user := e.users.Find(name)
	return user != nil && slices.Contains(user.commands, rule{false, "etcd"})
}

// IsRoot reports whether a user has the role root.
func (e Etcd) IsRoot(name string) bool {
	roles, _ := e.RolesOf(name)
	return slices.Contains(roles, root)
}

// Revision begins at 1, and counts the changes.
func (e Etcd) Revision() uint64 { return 1 + e.users.etcd.changes }

// UserNames lists the users that have roles or a rule for ETCD, or that etcd's API has made.
func (e Etcd) UserNames() []string {
	return slices.DeleteFunc(e.users.Names(), func(name string) bool {
		user := e.users.Find(name)
		return !user.etcd.known() && !slices.ContainsFunc(user.commands, func(r rule) bool { return r.allow && r.aboutEtcd() })
	})
}

// RoleNames lists the roles in order.
func (e Etcd) RoleNames() []string { return slices.Sorted(maps.Keys(e.users.etcd.roles)) }

// RolesOf returns the roles of a user, which the caller must not modify.
func (e Etcd) RolesOf(name string) (roles []string, exists bool) {
	if user := e.users.Find(name); user != nil {
		return user.etcd.roles, true
	}
	return nil, false
}

// Permissions returns those of a role, which the caller must not modify.
func (e Etcd) Permissions(role string) (permissions []Permission, exists bool) {
	if permissions, exists = e.users.etcd.roles[role]; role == root {
		permissions = []Permission{{End: "\x00", Access: "READWRITE"}}
	}
	return permissions, exists
}

func (r rule) aboutEtcd() bool { return r.what == "etcd" || strings.HasPrefix(r.what, "etcd|") }

func (e *etcdUser) known() bool { return e.made || len(e.roles) > 0 }

// deniesEtcd is Denies for a subcommand of ETCD. byRule says whether the user's rules allow that.
func (u *User) deniesEtcd(spec *command.Spec, args [][]byte, byRule bool) (what string, key []byte) {
	switch {
	case u.bans(spec):
		return spec.Name, nil
	case spec.Name == "etcd|auth":
		if u.managesUsers() || slices.Contains(u.etcd.roles, root) && command.IsWord(args[2], ScopeEtcd) {
			return "", nil
		}
		return spec.Name, nil
	case !byRule && !u.etcd.known():
		return spec.Name, nil
	case byRule && len(u.keys) == 1 && u.keys[0].all():
		return "", nil
	}
	return "", spec.DeniedSpan(args, u.etcd.grants, func(key []byte, a command.Access) bool { return byRule && u.reaches(key, a) })
}

// bans reports whether the last rule that names a subcommand of ETCD, or all of them, forbids it.
func (u *User) bans(spec *command.Spec) bool {
	for _, r := range slices.Backward(u.commands) {
		if r.what == "etcd" || r.what == spec.Name {
			return !r.allow
		}
	}
	return false
}

// managesUsers reports whether the user may change all users.
func (u *User) managesUsers() bool {
	container, _ := command.Find([]byte("acl"))
	return !slices.ContainsFunc(container.Subs, func(sub *command.Spec) bool {
		return (sub.Name == "acl|setuser" || sub.Name == "acl|deluser") && !u.decide(sub, nil)
	})
}

func (e *etcdUser) grants(key, end []byte, read, write bool) bool {
	if !e.known() {
		return false
	}
	wanted := intervalOf(string(key), string(end))
	return (!read || e.readable.cover(wanted)) && (!write || e.writable.cover(wanted))
}

// interval is the keys from one up to another. An empty end means none.
type interval struct{ from, end string }

func intervalOf(key, end string) interval {
	switch {
	case end == "\x00":
		return interval{key, ""}
	case end <= key: // one key, or none
		return interval{key, key + "\x00"}
	}
	return interval{key, end}
}

func (i interval) reaches(end string) bool { return i.end == "" || end != "" && end <= i.end }

// intervals are sorted, and have gaps between them.
type intervals []interval

func merged(all intervals) (out intervals) {
	slices.SortFunc(all, func(a, b interval) int { return cmp.Compare(a.from, b.from) })
	for _, next := range all {
		switch last := len(out) - 1; {
		case last < 0 || out[last].end != "" && out[last].end < next.from:
			out = append(out, next)
		case !out[last].reaches(next.end):
			out[last].end = next.end
		}
	}
	return out
}

func (all intervals) cover(wanted interval) bool {
	i := sort.Search(len(all), func(i int) bool { return all[i].from > wanted.from })
	return i > 0 && all[i-1].reaches(wanted.end)
}

// withGrants returns a copy of a user with what its roles allow now.
func (u *Users) withGrants(user *User) *User {
	var readable, writable intervals
	for _, role := range user.etcd.roles {
		permissions, _ := u.Etcd().Permissions(role)
		for _, p := range permissions {
			if p.Access != "WRITE" {
				readable = append(readable, intervalOf(p.Key, p.End))
			}
			if p.Access != "READ" {
				writable = append(writable, intervalOf(p.Key, p.End))
			}
		}
	}
	granted := *user
	granted.etcd.readable, granted.etcd.writable = merged(readable), merged(writable)
	return &granted
}

// etcdWord begins the lines of this file.
const etcdWord = "etcd"

func (u *Users) appendEtcdText(text []byte) []byte {
	if u.etcd.changes == 0 {
		return text
	}
	text = fmt.Appendf(text, "%s auth %s %d\n", etcdWord, map[bool]string{true: "on", false: "off"}[u.etcd.enabled], u.etcd.changes)
	for _, role := range u.Etcd().RoleNames() {
		text = fmt.Appendf(text, "%s role %s", etcdWord, url.QueryEscape(role))
		for _, p := range u.etcd.roles[role] {
			text = fmt.Appendf(text, " %s,%s,%s", p.Access, url.QueryEscape(p.Key), url.QueryEscape(p.End))
		}
		text = append(text, '\n')
	}
	for _, name := range u.Names() {
		if user := &u.byName[name].etcd; user.known() {
			text = fmt.Appendf(text, "%s user %s %s", etcdWord, name, map[bool]string{true: "made", false: "found"}[user.made])
			for _, role := range user.roles {
				text = append(append(text, ' '), url.QueryEscape(role)...)
			}
			text = append(text, '\n')
		}
	}
	return text
}

var errEtcdLine = errors.New("the users cannot be read: a line about etcd's roles is malformed")

// parseLine reads the fields of a line after etcdWord. Nobody else has the users yet.
func (s *etcdState) parseLine(fields []string, users map[string]*User) (err error) {
	unescape := func(text string) string {
		plain, failure := url.QueryUnescape(text)
		err = cmp.Or(err, failure)
		return plain
	}
	switch {
	case len(fields) == 3 && fields[0] == "auth":
		s.enabled = fields[1] == "on"
		s.changes, err = strconv.ParseUint(fields[2], 10, 64)
	case len(fields) >= 2 && fields[0] == "role":
		var permissions []Permission
		for _, field := range fields[2:] {
			parts := strings.Split(field, ",")
			if len(parts) != 3 {
				return errEtcdLine
			}
			permissions = append(permissions, Permission{unescape(parts[1]), unescape(parts[2]), parts[0]})
		}
		s.roles[unescape(fields[1])] = permissions
	case len(fields) >= 3 && fields[0] == "user" && users[fields[1]] != nil:
		user := &users[fields[1]].etcd
		user.made = fields[2] == "made"
		for _, role := range fields[3:] {
			user.roles = append(user.roles, unescape(role))
		}
	default:
		return errEtcdLine
	}
	if err != nil {
		return errEtcdLine
	}
	return nil
}
