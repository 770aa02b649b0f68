package acl

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// etcdError is a refusal with etcd's own text, which its clients compare.
type etcdError string

func (e etcdError) Error() string { return "etcdserver: " + string(e) }

const (
	errNoRootUser   = etcdError("root user does not exist")
	errNoRootRole   = etcdError("root user does not have root role")
	errUserExists   = etcdError("user name already exists")
	errUserEmpty    = etcdError("user name is empty")
	errNoUser       = etcdError("user name not found")
	errRoleExists   = etcdError("role name already exists")
	errNoRole       = etcdError("role name not found")
	errRoleEmpty    = etcdError("role name is empty")
	errNotGranted   = etcdError("role is not granted to the user")
	errNotPermitted = etcdError("permission is not granted to the role")
	errManagement   = etcdError("invalid auth management")
	errNotYours     = etcdError("permission denied")
)

// maxRoles limits the roles of one user, whose rights each node works out after each change.
const maxRoles = 1024

// etcdChange is a copy of the users that one ETCD AUTH edits.
type etcdChange struct {
	users *Users // not complete before newUsers
	all   bool   // ScopeAll
}

// etcdChanges has the changes of ETCD AUTH, with the number of their arguments.
var etcdChanges = map[string]struct {
	args  int
	apply func(c *etcdChange, args []string) error
}{
	"ENABLE":   {0, (*etcdChange).enable},
	"DISABLE":  {0, (*etcdChange).disable},
	"ADDUSER":  {2, (*etcdChange).addUser},     // user, and ">password" or ""
	"PASSWORD": {2, (*etcdChange).setPassword}, // user, ">password"
	"DELUSER":  {1, (*etcdChange).deleteUser},
	"GRANT":    {2, (*etcdChange).grant},  // user, role
	"REVOKE":   {2, (*etcdChange).revoke}, // user, role
	"ADDROLE":  {1, (*etcdChange).addRole},
	"DELROLE":  {1, (*etcdChange).deleteRole},
	"PERMIT":   {4, (*etcdChange).permit}, // role, key, end, access
	"FORBID":   {3, (*etcdChange).forbid}, // role, key, end
}

// errUnchanged ends a change that has nothing to do.
var errUnchanged = errors.New("unchanged")

// ChangeEtcd applies the arguments of ETCD AUTH: a scope, a change, and the arguments of that.
func (u *Users) ChangeEtcd(args []string) (*Users, error) {
	if len(args) < 2 {
		return nil, errSyntax
	}
	scope, name := strings.ToUpper(args[0]), strings.ToUpper(args[1])
	change, known := etcdChanges[name]
	if !known || len(args)-2 != change.args || scope != ScopeAll && scope != ScopeEtcd {
		return nil, errSyntax
	}
	c := etcdChange{&Users{byName: maps.Clone(u.byName), etcd: u.etcd}, scope == ScopeAll}
	c.users.etcd.roles = map[string][]Permission{}
	maps.Copy(c.users.etcd.roles, u.etcd.roles)
	err := change.apply(&c, args[2:])
	if errors.Is(err, errUnchanged) {
		return u, nil
	}
	if name != "ENABLE" { // as in etcd
		c.users.etcd.changes++
	}
	if err == nil {
		u, err = u.checked(newUsers(c.users.byName, c.users.etcd))
	}
	if err != nil && !errors.As(err, new(etcdError)) {
		err = fmt.Errorf("raftcask: %w", err)
	}
	return u, err
}

func (c *etcdChange) enable([]string) error {
	switch {
	case c.users.Find(root) == nil:
		return errNoRootUser
	case !c.users.Etcd().IsRoot(root):
		return errNoRootRole
	}
	c.users.etcd.enabled = true
	return nil
}

func (c *etcdChange) disable([]string) error {
	switch {
	case !c.users.Find(Default).NoPassword():
		return errors.New(`logins stay required while the user "default" has a password or is off`)
	case !c.users.etcd.enabled:
		return errUnchanged
	}
	c.users.etcd.enabled = false
	return nil
}

// set applies rules of ACL SETUSER.
func (c *etcdChange) set(name string, rules ...string) error {
	next, err := c.users.Set(name, rules)
	if err == nil {
		c.users.byName[name] = next.Find(name)
	}
	return err
}

// edit returns a user's etcdUser, which the caller may change.
func (c *etcdChange) edit(name string) *etcdUser {
	user := *c.users.byName[name]
	user.etcd = etcdUser{made: user.etcd.made, roles: slices.Clone(user.etcd.roles)}
	c.users.byName[name] = &user
	return &user.etcd
}

// owns returns an error unless the change may take a user over.
func (c *etcdChange) owns(name string) error {
	switch user := c.users.Find(name); {
	case user == nil:
		return errNoUser
	case !c.all && (name == Default || slices.ContainsFunc(user.commands, func(r rule) bool { return r.allow && !r.aboutEtcd() })):
		return errNotYours
	}
	return nil
}

func (c *etcdChange) addUser(args []string) error {
	switch name, password := args[0], args[1]; {
	case name == "":
		return errUserEmpty
	case c.users.Find(name) != nil:
		return errUserExists
	case password != "" && password[0] != '>':
		return errSyntax
	}
	if err := c.set(args[0], "on", args[1]); err != nil {
		return err
	}
	c.edit(args[0]).made = true
	return nil
}

func (c *etcdChange) setPassword(args []string) error {
	if err := c.owns(args[0]); err != nil {
		return err
	}
	switch user := c.users.Find(args[0]); {
	case !strings.HasPrefix(args[1], ">"):
		return errSyntax
	case !user.nopass && len(user.passwords) == 0: // as in etcd, only a certificate ever names this user
		return nil
	}
	return c.set(args[0], "resetpass", args[1])
}

func (c *etcdChange) deleteUser(args []string) error {
	if err := c.owns(args[0]); err != nil {
		return err
	}
	if args[0] == Default || args[0] == root && c.users.etcd.enabled {
		return errManagement
	}
	delete(c.users.byName, args[0])
	return nil
}

func (c *etcdChange) grant(args []string) error {
	name, role := args[0], args[1]
	roles, exists := c.users.Etcd().RolesOf(name)
	at, has := slices.BinarySearch(roles, role)
	switch _, defined := c.users.etcd.roles[role]; {
	case !exists:
		return errNoUser
	case !defined && role != root:
		return errNoRole
	case has:
		return errUnchanged
	case len(roles) >= maxRoles:
		return fmt.Errorf("too many roles for one user, the limit is %d", maxRoles)
	}
	user := c.edit(name)
	user.roles = slices.Insert(user.roles, at, role)
	return nil
}

func (c *etcdChange) revoke(args []string) error {
	name, role := args[0], args[1]
	roles, exists := c.users.Etcd().RolesOf(name)
	switch {
	case name == root && role == root && c.users.etcd.enabled:
		return errManagement
	case !exists:
		return errNoUser
	case !slices.Contains(roles, role):
		return errNotGranted
	}
	user := c.edit(name)
	user.roles = slices.DeleteFunc(user.roles, func(other string) bool { return other == role })
	return nil
}

func (c *etcdChange) addRole(args []string) error {
	switch _, exists := c.users.etcd.roles[args[0]]; {
	case args[0] == "":
		return errRoleEmpty
	case exists:
		return errRoleExists
	}
	c.users.etcd.roles[args[0]] = nil
	return nil
}

func (c *etcdChange) deleteRole(args []string) error {
	switch _, exists := c.users.etcd.roles[args[0]]; {
	case args[0] == root && c.users.etcd.enabled:
		return errManagement
	case !exists:
		return errNoRole
	}
	delete(c.users.etcd.roles, args[0])
	for _, name := range c.users.Names() {
		_ = c.revoke([]string{name, args[0]}) // most users lack the role
	}
	return nil
}

func (c *etcdChange) permit(args []string) error {
	p := Permission{args[1], args[2], strings.ToUpper(args[3])}
	if p.Key == "" || p.End != "" && p.End != "\x00" && p.End <= p.Key || !slices.Contains([]string{"READ", "WRITE", "READWRITE"}, p.Access) {
		return errManagement
	}
	permissions, exists := c.users.etcd.roles[args[0]]
	if !exists {
		return errNoRole
	}
	permissions = append(without(permissions, p.Key, p.End), p)
	slices.SortFunc(permissions, func(a, b Permission) int { return cmp.Or(cmp.Compare(a.Key, b.Key), cmp.Compare(a.End, b.End)) })
	c.users.etcd.roles[args[0]] = permissions
	return nil
}

func (c *etcdChange) forbid(args []string) error {
	permissions, exists := c.users.etcd.roles[args[0]]
	if !exists {
		return errNoRole
	}
	left := without(permissions, args[1], args[2])
	if len(left) == len(permissions) {
		return errNotPermitted
	}
	c.users.etcd.roles[args[0]] = left
	return nil
}

// without returns a copy.
func without(permissions []Permission, key, end string) []Permission {
	return slices.DeleteFunc(slices.Clone(permissions), func(p Permission) bool { return p.Key == key && p.End == end })
}
