// Package acl says who may do what: users, their passwords, and the commands and keys that they may
// use, in the language of Redis's ACL SETUSER.
//
//	users, err := acl.Parse(text)           // the value of command.UsersKey
//	user := users.Find("alice")             // nil: no such user
//	ok := user.Accepts(password)            // slow on purpose
//	refused := user.Check(spec, args)       // nil: the user may run the command
//	users, err = users.Set("alice", rules)  // a new value; the old one is not modified
//
// The text has a line for each user, in the format of ACL LIST and of Redis's ACL files:
//
//	user alice on #pbkdf2$c2FsdA$aGFzaA ~orders:* %R~prices:* resetchannels -@all +@read +set
//
// If the user has an ID, the words "&id:ID reset" stand before the rules. ACL LIST leaves them out.
// Earlier versions, which know no IDs, take the first word for a channel, which the second word
// removes. In the same way, "&rule:-debug" before "resetchannels" stands for a rule that they do
// not know. Otherwise they would switch the user off. "&given:HASH" may stand before "reset" too;
// see Users.WithGiven.
package acl

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/raftcask/raftcask/internal/command"
)

// Default is the user of a connection that has not named a user.
const Default = "default"

// Users has all users as they were at one time. It never changes.
type Users struct {
	byName map[string]*User
	etcd   etcdState
	text   []byte
}

// New returns the users of a new cluster: "default", who may do everything. An empty password lets
// everybody in as this user.
func New(password string) *Users {
	u := newUser(Default, "")
	rules := []string{"on", "nopass", "~*", "&*", "+@all"}
	if password != "" {
		rules[1] = ">" + password
	}
	for _, rule := range rules {
		if err := u.apply(rule); err != nil {
			panic("BUG: " + err.Error())
		}
	}
	return newUsers(map[string]*User{Default: u}, etcdState{})
}

func newUsers(byName map[string]*User, etcd etcdState) *Users {
	u := &Users{byName: byName, etcd: etcd}
	for _, name := range u.Names() {
		user := byName[name]
		if user.allowed == nil { // the user or its rules are new
			user.compile()
		}
		if len(user.etcd.roles) > 0 {
			byName[name] = u.withGrants(user)
		}
		u.text = append(append(u.text, user.stored()...), '\n')
	}
	u.text = u.appendEtcdText(u.text)
	u.guardDefault()
	return u
}

// Parse reads the result of Text. A later version may have stored rules that this one does not
// know. Then Parse returns both the users and an error. Users with such rules are switched off.
func Parse(text []byte) (users *Users, unknown error) {
	byName, etcd := map[string]*User{}, etcdState{roles: map[string][]Permission{}}
	for line := range bytes.Lines(text) {
		fields := strings.Split(strings.TrimSuffix(string(line), "\n"), " ")
		if fields[0] == etcdWord {
			if err := etcd.parseLine(fields[1:], byName); err != nil {
				return nil, err
			}
			continue
		}
		if len(fields) < 2 || fields[0] != "user" {
			return nil, errors.New("the users cannot be read: a line does not begin with a user")
		}
		id, rules := "", fields[2:]
		if len(rules) > 0 && strings.HasPrefix(rules[0], idWord) {
			id, rules = rules[0][len(idWord):], rules[1:]
		}
		u := newUser(fields[1], id)
		if len(rules) > 0 && strings.HasPrefix(rules[0], givenWord) {
			u.given, rules = rules[0][len(givenWord):], rules[1:]
		}
		channels := slices.Index(rules, "resetchannels") // real channels come after it
		for i, rule := range rules {
			if i < channels {
				rule = strings.TrimPrefix(rule, ruleWord)
			}
			if err := u.apply(rule); err != nil {
				unknown = fmt.Errorf("user %s cannot be read: %w", u.Name, err)
				u = newUser(u.Name, id)
				break
			}
		}
		byName[u.Name] = u
	}
	if byName[Default] == nil {
		return nil, errors.New("the users cannot be read: there is no " + Default)
	}
	return newUsers(byName, etcd), unknown
}

// Text returns the users in the form that Parse reads.
func (u *Users) Text() []byte { return u.text }

// Find returns a user, or nil.
func (u *Users) Find(name string) *User { return u.byName[name] }

// Caller returns the user who runs a script, or nil if that user was deleted. It compares the IDs
// too: there may be a new user of the same name, of which the client's node does not know yet.
func (u *Users) Caller(who command.Caller) *User {
	user := u.Find(who.User)
	if user != nil && who.ID != "" && who.ID != user.ID {
		return nil
	}
	return user
}

// Names lists the users in order.
func (u *Users) Names() []string { return slices.Sorted(maps.Keys(u.byName)) }

// Set applies rules of ACL SETUSER to a user, either all of them or none. If the user does not
// exist, Set first creates it. A new user is off, has no password and may do nothing. If nothing
// changed, the result is u itself.
func (u *Users) Set(name string, rules []string) (*Users, error) {
	if name == "" || strings.ContainsAny(name, " \x00\r\n") {
		return nil, errors.New("Usernames can't contain spaces or null characters") //nolint:staticcheck // Redis's text
	}
	user := newUser(name, rand.Text())
	old := u.byName[name]
	if old != nil {
		user = old.clone()
	}
	if err := u.checkRequest(name, rules); err != nil {
		return nil, err
	}
	before := user.sizes()
	for _, rule := range rules {
		if err := user.apply(rule); err != nil {
			return nil, fmt.Errorf("Error in ACL SETUSER modifier '%.1024s': %w", rule, err) // Redis's text
		}
		if err := user.checkGrowth(before); err != nil {
			return nil, err
		}
	}
	if old.On() && !user.On() {
		user.ID = rand.Text()
	}
	return u.checked(u.With(user))
}

// With returns a copy of the users that includes the given user, who replaces a user of the same
// name.
func (u *Users) With(user *User) *Users {
	byName := maps.Clone(u.byName)
	byName[user.Name] = user
	return newUsers(byName, u.etcd)
}

// Delete removes users, and returns how many of them existed.
func (u *Users) Delete(names []string) (*Users, int, error) {
	byName := maps.Clone(u.byName)
	for _, name := range names {
		if name == Default {
			return nil, 0, errors.New("The 'default' user cannot be removed") //nolint:staticcheck // Redis's text
		}
		delete(byName, name)
	}
	next, err := u.checked(newUsers(byName, u.etcd))
	return next, len(u.byName) - len(byName), err
}

func (u *Users) checked(next *Users) (*Users, error) {
	switch {
	case bytes.Equal(next.text, u.text):
		return u, nil
	case len(next.text) > maxBytes:
		return nil, fmt.Errorf("all users together would take more than %d bytes", maxBytes)
	}
	return next, nil
}
