package bulk

// This file imports the users of Redis. users_file.go reads them, and users_own.go limits them.

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/internal/command/acl"
	"github.com/raftcask/raftcask/internal/sys/flagset"
	"github.com/raftcask/raftcask/internal/sys/input"
)

// maxUsersBytes is more than all users of a cluster may take.
const maxUsersBytes = 4 << 20

// userLine is one user of a file.
type userLine struct {
	number int
	name   string
	rules  []string // after add, they begin with reset, so that the user has no other rights afterwards
	open   bool     // everybody may log in
}

// usersFile is a whole file, of which every user can be stored.
type usersFile struct {
	users       []userLine
	warnings    []string
	problems    []string // why a user of Redis is, or may be, left out
	channelless []string // users who may log in, and have no rule about channels
	equal       int      // users that the cluster has already; they are not in users

	// These come from the other lines of redis.conf.
	hasSettings, allChannels bool
	requirePass              userLine
	renamed                  []string // a rule that denies each such command
}

// add leaves out the rules that have no meaning here, if the user gets no more rights by that.
func (f *usersFile) add(u userLine) error {
	var unknown []string
	rules := slices.Concat([]string{"reset"}, u.rules, f.renamed)
	u.rules = nil
	for _, rule := range rules {
		switch {
		case rule == "" || strings.EqualFold(rule, "alldbs"): // of Valkey; here every user has all databases
		case strings.EqualFold(rule, "reset") && f.allChannels:
			u.rules = append(u.rules, rule, "allchannels")
		case rule[0] == '+' && !isRule(rule), rule[0] == '-' && !isRule(rule) && isLackedCommand(rule[1:]):
			unknown = append(unknown, rule)
		case denial.MatchString(rule) && !isRule(rule) && !isRule("+"+rule[1:]):
			const advice = "correct its spelling, or remove the rule if it is about a module"
			return fmt.Errorf("user %.100q: %.100q denies nothing that Redis or raftcask has: %s", u.name, rule, advice)
		default:
			u.rules = append(u.rules, rule)
		}
	}
	checked, err := acl.New("").Set(u.name, withoutPasswords(u.rules))
	if err != nil {
		return fmt.Errorf("user %.100q: %w", u.name, explainRules(u.rules, err))
	}
	if unknown != nil {
		f.warnings = append(f.warnings, fmt.Sprintf("line %d: user %.100q: left out, because raftcask lacks the commands: %.1000q", u.number, u.name, strings.Join(unknown, " ")))
	}
	user := checked.Find(u.name)
	// Only raftcask lists such a hash, and then the categories are meant as they are here.
	isOurs := slices.ContainsFunc(u.rules, func(rule string) bool { return strings.HasPrefix(rule, "#pbkdf2$") })
	if names := detours(u.name, strings.Split(user.String(), " ")[2:]); names != nil && !isOurs {
		denials := "-" + strings.Join(names, " -")
		u.rules = append(u.rules, strings.Fields(denials)...)
		f.warnings = append(f.warnings, fmt.Sprintf("line %d: user %.100q: added, because these commands do what the user must not do in Redis: %s", u.number, u.name, denials))
	}
	u.open = user.Open()
	f.users = append(f.users, u)
	if user.On() && !slices.ContainsFunc(u.rules, isAboutChannels) {
		f.channelless = append(f.channelless, u.name)
	}
	return nil
}

func isAboutChannels(rule string) bool {
	return rule[0] == '&' || strings.EqualFold(rule, "allchannels") || strings.EqualFold(rule, "resetchannels")
}

func isRule(word string) bool {
	_, err := acl.New("").Set("any", withoutPasswords([]string{word}))
	return err == nil
}

// withoutPasswords replaces each password with a plain hash, because stretching it takes long.
func withoutPasswords(rules []string) []string {
	replaced := slices.Clone(rules)
	for i, rule := range rules {
		if sign, isPassword := map[byte]string{'>': "#", '<': "!"}[rule[0]]; isPassword {
			replaced[i] = fmt.Sprintf("%s%x", sign, sha256.Sum256([]byte(rule[1:])))
		}
	}
	return replaced
}

// explainRules keeps a word that is no rule out of an error: it may be a password, or a part of one.
func explainRules(rules []string, err error) error {
	for i, rule := range rules {
		switch {
		case strings.HasPrefix(rule, "db="), rule == "resetdbs":
			return errors.New("a user cannot be limited to some databases")
		case !strings.ContainsAny(rule[:1], "+-~%&(<!") && !isRule(rule):
			before := fmt.Sprintf("%.100q", rules[i-1])
			if i == 1 {
				before = "the name"
			} else if strings.ContainsAny(rules[i-1][:1], "><#!") {
				before = "a password"
			}
			return fmt.Errorf("the word after %s is no rule of ACL SETUSER, nor a valid hash (in an ACL file, quotes have no meaning)", before)
		}
	}
	return err
}

// importUsers creates the users of a file, and deletes none.
func (o *options) importUsers(cmd *cobra.Command, sdk *client.Client, source string, data []byte) error {
	if o.prefix != "" || cmd.Flags().Changed("db") {
		return cli.Usagef("import: %s has users, to which --prefix and --db do not apply", sourceName(source))
	}
	if len(data) > maxUsersBytes {
		return fmt.Errorf("no user is imported from %s: a file of users has at most %s", sourceName(source), flagset.FormatSize(maxUsersBytes))
	}
	if err := input.CheckUTF16(data); err != nil {
		return fmt.Errorf("no user is imported from %s: %w", sourceName(source), err)
	}
	f, err := readUsers(input.Decode(data), strings.ToLower(filepath.Base(source)))
	if err == nil {
		f.users = slices.DeleteFunc(f.users, func(u userLine) bool { return o.exclude.Match(u.name) })
		err = f.arrange(cmd.Context(), sdk, o.replace)
	}
	if err != nil {
		return fmt.Errorf("no user is imported from %s: %w", sourceName(source), err)
	}
	cli.Say(cmd.ErrOrStderr(), "%s is read as the users of Redis", sourceName(source))
	if f.hasSettings {
		f.warnings = append(f.warnings, "the other settings in the file are left out")
	}
	if f.channelless != nil {
		f.warnings = append(f.warnings, fmt.Sprintf("these users have no rule about channels, so they get none; in Redis 6 they had all, which allchannels gives: %.1000q", strings.Join(f.channelless, " ")))
	}
	for _, warning := range f.warnings {
		cli.Say(cmd.ErrOrStderr(), "warning: %s", warning)
	}
	for i, u := range f.users {
		if err := u.store(cmd.Context(), sdk); err != nil {
			return fmt.Errorf("import stopped after %d of %d users; run it again: line %d: user %.100q: %w", i, len(f.users), u.number, u.name, err)
		}
	}
	for _, line := range f.problems {
		cli.Say(cmd.ErrOrStderr(), "%s", line)
	}
	if err := o.Output.Print(cmd.OutOrStdout(), importedUsers{len(f.users) + f.equal}); err != nil || f.problems == nil {
		return err
	}
	return cli.ErrReported
}

// arrange chooses the users to store. It puts the user who runs the import last, because the change
// may take that user's rights away.
func (f *usersFile) arrange(ctx context.Context, sdk *client.Client, replace bool) error {
	me, err := sdk.Do(ctx, "ACL", "WHOAMI")
	var existing map[string][]string
	if err == nil && !replace {
		existing, err = listUsers(ctx, sdk)
	}
	if err == nil {
		f.dropEqual(existing)
		err = f.keepProtection(ctx, sdk)
	}
	if err != nil {
		return err
	}
	f.dropDiffering(existing)
	if i := f.find(fmt.Sprint(me)); i >= 0 {
		own := f.users[i]
		f.users = append(slices.Delete(f.users, i, i+1), own)
	}
	if i := f.find(acl.Default); i >= 0 && !f.users[i].open {
		f.warnings = append(f.warnings, fmt.Sprintf("line %d: the user %q changes too, so clients that log in as that user need what the file says", f.users[i].number, acl.Default))
	}
	return nil
}

// keepProtection leaves out an open default user, which most files have, unless the cluster's is
// open too.
func (f *usersFile) keepProtection(ctx context.Context, sdk *client.Client) error {
	i := f.find(acl.Default)
	if i < 0 || !f.users[i].open {
		return nil
	}
	answer, err := sdk.Do(ctx, "ACL", "GETUSER", acl.Default)
	if err != nil {
		return err
	}
	present, _ := answer.(map[any]any)
	flags, _ := present["flags"].([]any)
	var danger string
	switch {
	case !slices.Contains(flags, any("on")) || !slices.Contains(flags, any("nopass")):
		danger = "would open the cluster to everybody"
	case present["commands"] != "+@all" || present["keys"] != "~*":
		danger = "could give everybody more rights"
	default:
		return nil
	}
	f.problems = append(f.problems, fmt.Sprintf("line %d is left out: it %s, as the user %q; give --exclude %[3]s", f.users[i].number, danger, acl.Default))
	f.users = slices.Delete(f.users, i, i+1)
	return nil
}

func (f *usersFile) find(name string) int {
	return slices.IndexFunc(f.users, func(u userLine) bool { return u.name == name })
}

func (u userLine) store(ctx context.Context, sdk *client.Client) error {
	args := []any{"ACL", "SETUSER", u.name}
	for _, rule := range u.rules {
		args = append(args, rule)
	}
	_, err := sdk.Do(ctx, args...)
	if errors.Is(err, client.ErrOutcomeUnknown) && ctx.Err() == nil { // twice does no harm
		_, err = sdk.Do(ctx, args...)
	}
	return err
}

// importedUsers is the result of import with a file of users.
type importedUsers struct {
	Users int `json:"users"`
}

func (r importedUsers) WriteText(w io.Writer) error {
	_, err := fmt.Fprintln(w, "imported", cli.Counted(r.Users, "user"))
	return err
}
