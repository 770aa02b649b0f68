package bulk

// This file imports a file of users, as ACL SAVE writes it and ACL LIST prints it.

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/command/acl"
	"github.com/raftcask/raftcask/internal/sys/input"
)

// maxUsersBytes is more than all users of a cluster may take.
const maxUsersBytes = 4 << 20

// usersBeginning has no tab, which would make the line one of "raftcask list --values".
var usersBeginning = regexp.MustCompile(`^(\s|#.*\n)*user +[^\s,;|]+( [^\t\n]*)?\t*(\n|$)`)

// isUsers reports whether a file has users, and no table below a title such as "user settings".
func isUsers(data []byte) bool {
	text := input.Decode(data[:min(len(data), maxUsersBytes)])
	if !usersBeginning.MatchString(text) {
		return false
	}
	_, isTable := findHeader(text, csvSeparators)
	return !isTable
}

// userLine is one user of a file.
type userLine struct {
	number int
	name   string
	rules  []string // they begin with reset, so that the user has no other rights afterwards
	open   bool     // everybody may log in
}

// usersFile is a whole file, of which every user can be stored.
type usersFile struct {
	users       []userLine
	warnings    []string
	channelless []string // users who may log in, and have no rule about channels
}

// parseUsers checks all of a file, as a node would check each user. Its error names every line that
// is wrong, and never has a password.
func parseUsers(data []byte) (f usersFile, _ error) {
	if len(data) > maxUsersBytes {
		return f, fmt.Errorf("a file of users has at most %s", cli.FormatSize(maxUsersBytes))
	}
	var wrong []string
	lineOf := map[string]int{}
	for i, line := range strings.Split(input.Decode(data), "\n") {
		words := strings.FieldsFunc(strings.Trim(line, " \t\ufeff"), func(r rune) bool { return r == ' ' })
		var err error
		switch {
		case len(words) == 0 || words[0][0] == '#':
		case len(words) < 2 || words[0] != "user":
			err = errors.New(`it does not begin with "user" and a name`)
		case lineOf[words[1]] != 0:
			err = fmt.Errorf("user %.100q is at line %d too", words[1], lineOf[words[1]])
		default:
			lineOf[words[1]] = i + 1
			err = f.add(userLine{number: i + 1, name: words[1]}, words[2:])
		}
		if err != nil {
			wrong = append(wrong, fmt.Sprintf("line %d: %v", i+1, err))
		}
		if len(wrong) == maxWarnings {
			break
		}
	}
	if f.channelless != nil {
		f.warnings = append(f.warnings, fmt.Sprintf("these users have no rule about channels, so they get none; in Redis 6 they had all, which allchannels gives: %.1000q", strings.Join(f.channelless, " ")))
	}
	if wrong != nil {
		return f, errors.New(strings.Join(wrong, "; "))
	}
	return f, nil
}

// add leaves out the rules that have no meaning here, if the user gets no more rights by that.
func (f *usersFile) add(u userLine, rules []string) error {
	var unknown []string
	u.rules = []string{"reset"}
	for _, rule := range rules {
		switch {
		case rule == "alldbs": // of Valkey; here every user has all databases
		case rule[0] == '+' && !isRule(rule):
			unknown = append(unknown, rule)
		default:
			u.rules = append(u.rules, rule)
		}
	}
	if unknown != nil {
		f.warnings = append(f.warnings, fmt.Sprintf("line %d: user %.100q: left out, because raftcask lacks the commands: %.1000q", u.number, u.name, strings.Join(unknown, " ")))
	}
	checked, err := acl.New("").Set(u.name, withoutPasswords(u.rules))
	if err != nil {
		return fmt.Errorf("user %.100q: %w", u.name, explainRules(u.rules, err))
	}
	u.open = checked.Find(u.name).Open()
	f.users = append(f.users, u)
	if checked.Find(u.name).On() && !slices.ContainsFunc(rules, isAboutChannels) {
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
			return fmt.Errorf("the word after %s is no rule of ACL SETUSER, nor a valid hash (quotes have no meaning)", describeRule(rules[i-1], i == 1))
		}
	}
	return err
}

func describeRule(rule string, isReset bool) string {
	switch {
	case isReset:
		return "the name"
	case strings.ContainsAny(rule[:1], "><#!"):
		return "a password"
	}
	return fmt.Sprintf("%.100q", rule)
}

// importUsers creates or replaces the users of a file, and deletes none.
func (o *options) importUsers(cmd *cobra.Command, sdk *client.Client, source string, data []byte) error {
	if o.prefix != "" || cmd.Flags().Changed("db") {
		return cli.Usagef("import: %s has users, to which --prefix and --db do not apply", sourceName(source))
	}
	f, err := parseUsers(data)
	if err == nil {
		err = f.arrange(cmd.Context(), sdk)
	}
	if err != nil {
		return fmt.Errorf("no user is imported from %s: %w", sourceName(source), err)
	}
	cli.Say(cmd.ErrOrStderr(), "%s is read as the users of Redis", sourceName(source))
	for _, warning := range f.warnings {
		cli.Say(cmd.ErrOrStderr(), "warning: %s", warning)
	}
	for i, u := range f.users {
		if err := u.store(cmd.Context(), sdk); err != nil {
			return fmt.Errorf("import stopped after %d of %d users; run it again: line %d: user %.100q: %w", i, len(f.users), u.number, u.name, err)
		}
	}
	return o.Output.Print(cmd.OutOrStdout(), importedUsers{len(f.users)})
}

// arrange puts the user who runs the import last, because the change may take that user's rights
// away. Most files have an open default user, which must not remove the protection of a cluster.
func (f *usersFile) arrange(ctx context.Context, sdk *client.Client) error {
	me, err := sdk.Do(ctx, "ACL", "WHOAMI")
	if err != nil {
		return err
	}
	if i := f.find(fmt.Sprint(me)); i >= 0 {
		own := f.users[i]
		f.users = append(slices.Delete(f.users, i, i+1), own)
	}
	i := f.find(acl.Default)
	if i < 0 {
		return nil
	}
	if !f.users[i].open {
		f.warnings = append(f.warnings, fmt.Sprintf("line %d: the user %q changes too, so clients that log in as that user need what the file says", f.users[i].number, acl.Default))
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
	f.warnings = append(f.warnings, fmt.Sprintf("line %d is left out: it %s, as the user %q", f.users[i].number, danger, acl.Default))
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
