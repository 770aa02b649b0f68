package acl

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/sys/glob"
)

// User is one user. Several goroutines may use the exported methods at the same time.
type User struct {
	Name string
	// ID is random. A user gets an ID when it is created, and a new one when it is switched off. A
	// login is valid for one ID only, so it is not valid for a later user of the same name. The ID
	// is empty for the first user of a cluster. If a node of an earlier version changes any user,
	// all IDs are lost.
	ID string

	on        bool
	nopass    bool
	passwords []string // hashes; see password.go
	keys      []pattern
	channels  []pattern
	commands  []rule // the first one is +@all or -@all; the last one that matches a command decides
	etcd      etcdUser
	given     string // a hash, or ""; see Users.WithGiven
	// guard is the user whose passwords count instead of nopass, or nil; see Users.guardDefault.
	guard *User

	// These maps find a pattern that the user has already, so that adding n of them takes linear
	// time.
	keyAt      map[string]int // the index in keys
	hasChannel map[string]bool

	allowed func() map[*command.Spec]bool // the decision for each command that has no subcommands; nil until newUsers calls compile
}

// pattern describes keys or channels that a user may use.
type pattern struct {
	read, write bool
	glob        string
	matchers    *sync.Pool // of *glob.Pattern, which only one goroutine may use at a time; nil for a plain prefix or key
}

var errLongPattern = fmt.Errorf("the pattern is too long, the limit is %d bytes", glob.MaxBytes)

func newPattern(read, write bool, text string) (pattern, error) {
	p := pattern{read: read, write: write, glob: text}
	if !strings.ContainsAny(strings.TrimSuffix(text, "*"), `*?[\`) {
		return p, nil
	}
	if len(text) > glob.MaxBytes {
		return p, errLongPattern
	}
	p.matchers = &sync.Pool{New: func() any {
		g, _ := glob.New([]byte(text))
		return g
	}}
	return p, nil
}

// matches reports whether the pattern matches a key, or with asPrefix, all keys that begin with it.
func (p pattern) matches(key []byte, asPrefix bool) bool {
	if p.matchers == nil {
		text, isPrefix := strings.CutSuffix(p.glob, "*")
		if isPrefix && len(key) > len(text) {
			key = key[:len(text)]
		}
		return string(key) == text && (isPrefix || !asPrefix)
	}
	g, ok := p.matchers.Get().(*glob.Pattern)
	defer p.matchers.Put(g)
	return ok && g.Match(key) && (!asPrefix || g.EndsOpen())
}

// all reports whether every key may be used in every way.
func (p pattern) all() bool { return p.read && p.write && p.glob == "*" }

func newUser(name, id string) *User {
	return &User{Name: name, ID: id, commands: []rule{{false, "@all"}}, keyAt: map[string]int{}, hasChannel: map[string]bool{}}
}

func (u *User) clone() *User {
	c := *u
	c.passwords, c.keys = slices.Clone(u.passwords), slices.Clone(u.keys)
	c.channels, c.commands = slices.Clone(u.channels), slices.Clone(u.commands)
	c.keyAt, c.hasChannel = maps.Clone(u.keyAt), maps.Clone(u.hasChannel)
	return &c
}

// On reports whether the user may log in.
func (u *User) On() bool { return u != nil && u.on }

// Open reports whether everybody may log in as this user, with any password.
func (u *User) Open() bool { return u.NoPassword() && u.guard == nil }

// NoPassword reports whether the user is on, and has the rule nopass.
func (u *User) NoPassword() bool { return u.On() && u.nopass }

// These are Redis's texts, except for errSelector.
var (
	errSyntax     = errors.New("Syntax error")                                                                                              //nolint:staticcheck // Redis's text
	errNoCommand  = errors.New("Unknown command or category name in ACL")                                                                   //nolint:staticcheck // Redis's text
	errNoPassword = errors.New("The password you are trying to remove from the user does not exist")                                        //nolint:staticcheck // Redis's text
	errBadHash    = errors.New("The password hash must be exactly 64 characters and contain only lowercase hexadecimal characters")         //nolint:staticcheck // Redis's text
	errAfterAll   = errors.New("Adding a pattern after the * pattern (or the 'allkeys' flag) is not valid and does not have any effect. " + //nolint:staticcheck // Redis's text
		"Try 'resetkeys' to start with an empty list of patterns")
	errChannelAfterAll = errors.New("Adding a pattern after the * pattern (or the 'allchannels' flag) is not valid and does not have any effect. " + //nolint:staticcheck // Redis's text
		"Try 'resetchannels' to start with an empty list of channels")
	errSelector = errors.New("selectors in parentheses are not supported")
)

// aliases are other words for the same rules.
var aliases = map[string]string{"allkeys": "~*", "allchannels": "&*", "allcommands": "+@all", "nocommands": "-@all"}

// apply applies one word of ACL SETUSER to the user.
func (u *User) apply(word string) error {
	if word == "" {
		return nil
	}
	if word[0] != '>' && word[0] != '<' && strings.ContainsAny(word, " \x00\r\n") {
		return errSyntax
	}
	if full := aliases[strings.ToLower(word)]; full != "" {
		word = full
	}
	switch strings.ToLower(word) {
	case "on", "off":
		u.on = len(word) == len("on")
	case "nopass":
		u.nopass, u.passwords = true, nil
	case "resetpass":
		u.nopass, u.passwords = false, nil
	case "resetkeys":
		u.keys, u.keyAt = nil, map[string]int{}
	case "resetchannels":
		u.channels, u.hasChannel = nil, map[string]bool{}
	case "reset":
		given := u.given
		*u = *newUser(u.Name, u.ID)
		u.given = given
	case "sanitize-payload", "skip-sanitize-payload", "clearselectors": // payloads are always checked, and there are no selectors
	default:
		return u.applySigned(word[0], word[1:])
	}
	return nil
}

// applySigned handles the words that begin with a sign.
func (u *User) applySigned(sign byte, rest string) error {
	switch sign {
	case '>', '<', '#', '!':
		return u.changePassword(sign, rest)
	case '~', '%':
		return u.addKeys(sign, rest)
	case '&':
		switch {
		case rest != "*" && u.hasChannel["*"]:
			return errChannelAfterAll
		case rest == "*":
			u.channels, u.hasChannel = []pattern{channelPattern("*")}, map[string]bool{"*": true}
		case !u.hasChannel[rest]:
			u.channels, u.hasChannel[rest] = append(u.channels, channelPattern(rest)), true
		}
		return nil
	case '+', '-':
		return u.allow(sign == '+', strings.ToLower(rest))
	case '(':
		return errSelector
	}
	return errSyntax
}

// addKeys reads ~pattern, %R~pattern, %W~pattern or %RW~pattern, without the sign.
func (u *User) addKeys(sign byte, rest string) error {
	access, glob := "RW", rest
	if sign == '%' {
		var ok bool
		access, glob, ok = strings.Cut(rest, "~")
		if access = strings.ToUpper(access); !ok || access == "" || strings.Trim(access, "RW") != "" {
			return errSyntax
		}
	}
	p, err := newPattern(strings.Contains(access, "R"), strings.Contains(access, "W"), glob)
	if err != nil {
		return err
	}
	if i, ok := u.keyAt["*"]; ok && u.keys[i].all() && !p.all() {
		return errAfterAll
	}
	if p.all() {
		u.keys, u.keyAt = nil, map[string]int{}
	}
	i, ok := u.keyAt[p.glob]
	if !ok {
		u.keyAt[p.glob] = len(u.keys)
		u.keys = append(u.keys, p)
		return nil
	}
	u.keys[i].read, u.keys[i].write = u.keys[i].read || p.read, u.keys[i].write || p.write
	return nil
}

func (p pattern) String() string {
	switch {
	case !p.write:
		return "%R~" + p.glob
	case !p.read:
		return "%W~" + p.glob
	}
	return "~" + p.glob
}

// These begin the words that contain a user's ID, or a rule that earlier versions do not know; see
// the package comment.
const (
	idWord    = "&id:"
	givenWord = "&given:"
	ruleWord  = "&rule:"
)

// stored returns the user's line in Users.Text.
func (u *User) stored() string {
	line := u.String()
	if slices.ContainsFunc(u.commands, rule.isNew) {
		commands := join(u.commands, func(r rule) string {
			if r.isNew() {
				return ruleWord + r.String()
			}
			return r.String()
		})
		line = strings.Join(u.withChannels(append(u.firstWords(), commands, "resetchannels")), " ")
	}
	marks := ""
	if u.ID != "" {
		marks += " " + idWord + u.ID
	}
	if u.given != "" {
		marks += " " + givenWord + u.given
	}
	if marks == "" {
		return line
	}
	name := len("user ") + len(u.Name)
	return line[:name] + marks + " reset" + line[name:]
}

// String returns the user's line in ACL LIST.
func (u *User) String() string {
	words := u.firstWords()
	if !u.AllChannels() {
		words = append(words, "resetchannels")
	}
	return strings.Join(append(u.withChannels(words), u.commandText()), " ")
}

// firstWords returns the user's line up to the patterns of keys.
func (u *User) firstWords() []string {
	words := append([]string{"user", u.Name}, u.flags()...)
	for _, p := range u.passwords {
		words = append(words, "#"+p)
	}
	if len(u.keys) > 0 {
		words = append(words, u.keyText())
	}
	return words
}

func (u *User) withChannels(words []string) []string {
	if len(u.channels) > 0 {
		words = append(words, u.channelText())
	}
	return words
}

func (u *User) flags() []string {
	flags := []string{"off"}
	if u.on {
		flags[0] = "on"
	}
	if u.nopass {
		flags = append(flags, "nopass")
	}
	return flags
}

func (u *User) keyText() string { return join(u.keys, pattern.String) }

func (u *User) channelText() string {
	return join(u.channels, func(p pattern) string { return "&" + p.glob })
}

func (u *User) commandText() string { return join(u.commands, rule.String) }

func join[T any](list []T, text func(T) string) string {
	words := make([]string, len(list))
	for i := range list {
		words[i] = text(list[i])
	}
	return strings.Join(words, " ")
}
