package bulk

// This file finds the users in a text. Redis reads them from two kinds of file. In an ACL file, as
// in the output of ACL LIST, only spaces separate words, and quotes are plain characters. In
// redis.conf, tabs separate words too, quotes enclose them, and "user" may be in any case.

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/raftcask/raftcask/internal/command/acl"
	"github.com/raftcask/raftcask/internal/sys/input"
)

var (
	// usersBeginning has no tab, which would make the line one of "raftcask list --values".
	usersBeginning = regexp.MustCompile(`^(\s|#.*\n)*user +[^\s,;|]+( [^\t\n]*)?\t*(\n|$)`)
	userDirective  = regexp.MustCompile(`(?i)^(user\s+\S+\s|requirepass +(\S+|["'].+["'])$)`)
	// A grant is a rule that prose and numbers do not look like. ruleForm matches the others too.
	grant    = regexp.MustCompile(`(?i)^["'(]?(nopass|all(keys|channels|commands)|reset(pass|keys|channels)|[-+]@\w|\+[a-z]|[>~&]\S|%[rw]+~|#\S{64})`)
	ruleForm = regexp.MustCompile(`(?i)^["']?(on|off|no(pass|commands)|reset\w*|all(keys|channels|commands)|\S*sanitize-payload|[-+>~&%#(]\S+)["']?$`)
	// denial matches a rule that denies a plain name.
	denial = regexp.MustCompile(`^-@?\w+([.|_-]\w+)*$`)
	// redisSetting matches a line by which redis.conf and sentinel.conf are known.
	redisSetting = regexp.MustCompile(`(?im)^[ \t]*((port|tls-port|databases|maxmemory)[ \t]+\d+\w*|(appendonly|protected-mode|daemonize)[ \t]+(yes|no)|` +
		`(bind|dir|save|include|loglevel|aclfile|requirepass|dbfilename|acl-pubsub-default|rename-command|sentinel) .+)[ \t]*$`)
)

// isUsers reports whether a file has users, and no table below a title such as "user settings".
func isUsers(data []byte) bool {
	text := input.Decode(data[:min(len(data), maxUsersBytes)])
	if !usersBeginning.MatchString(text) && !hasUserLine(text) {
		return false
	}
	_, isTable := findHeader(text, csvSeparators)
	return !isTable
}

// hasUserLine reports whether any line gives a user rules, or the default user a password. A line
// of prose such as "user logs on and off" does not count.
func hasUserLine(text string) bool {
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		if !userDirective.MatchString(line) {
			continue
		}
		words := strings.Fields(line)
		if strings.EqualFold(words[0], "requirepass") {
			return true
		}
		if len(words) < 3 || !ruleForm.MatchString(words[2]) {
			continue
		}
		if words[1] == acl.Default || slices.ContainsFunc(words[3:], ruleForm.MatchString) && slices.ContainsFunc(words[2:], grant.MatchString) {
			return true
		}
	}
	return false
}

// readUsers reads a text as the kind of file that it is. If it may be either, and the two readings
// give different users, the name of the file decides.
func readUsers(text, name string) (usersFile, error) {
	if redisSetting.MatchString(text) || strings.Contains(name, ".conf") {
		return parseUsers(text, true)
	}
	asACL, err := parseUsers(text, false)
	asSettings, settingsErr := parseUsers(text, true)
	sameUser := func(a, b userLine) bool { return a.name == b.name && slices.Equal(a.rules, b.rules) }
	switch {
	case settingsErr != nil, asSettings.hasSettings:
	case err != nil:
		return asSettings, settingsErr
	case !strings.Contains(name, ".acl") && !slices.EqualFunc(asACL.users, asSettings.users, sameUser):
		err = errors.New("it has quotes or tabs, which redis.conf and an ACL file read differently: give a file whose name ends in .conf or .acl")
	}
	return asACL, err
}

// parseUsers checks all of a file, as a node would check each user. Its error names every line that
// is wrong, and never has a password.
func parseUsers(text string, asSettings bool) (f usersFile, _ error) {
	wrong := map[int]error{}
	var lines []userLine
	for i, line := range strings.Split(text, "\n") {
		words, err := splitLine(line, asSettings)
		switch {
		case err != nil || len(words) == 0:
		case len(words) > 1 && words[0] == "user":
			lines = append(lines, userLine{number: i + 1, name: words[1], rules: words[2:]})
		case asSettings && words[0] != "user":
			err = f.noteSetting(i+1, words)
		default:
			err = errors.New(`it does not begin with "user" and a name`)
		}
		if err != nil {
			wrong[i+1] = err
		}
	}
	if f.requirePass.rules != nil && !slices.ContainsFunc(lines, func(u userLine) bool { return u.name == acl.Default }) {
		lines = append(lines, f.requirePass)
	}
	lineOf := map[string]int{}
	for _, u := range lines {
		if first := lineOf[u.name]; first != 0 {
			wrong[u.number] = fmt.Errorf("user %.100q is at line %d too", u.name, first)
		} else if err := f.add(u); err != nil {
			wrong[u.number] = err
		}
		lineOf[u.name] = u.number
	}
	var said []string
	for _, number := range slices.Sorted(maps.Keys(wrong))[:min(len(wrong), maxWarnings)] {
		said = append(said, fmt.Sprintf("line %d: %v", number, wrong[number]))
	}
	switch {
	case said != nil:
		return f, errors.New(strings.Join(said, "; "))
	case lines == nil:
		return f, errors.New("it has no users")
	}
	return f, nil
}

// splitLine returns no words for a comment.
func splitLine(line string, asSettings bool) (words []string, _ error) {
	line = strings.Trim(line, " \t\ufeff")
	if line == "" || line[0] == '#' {
		return nil, nil
	}
	if !asSettings {
		for word := range strings.SplitSeq(line, " ") {
			words = append(words, strings.Trim(word, "\t"))
		}
		return slices.DeleteFunc(words, func(word string) bool { return word == "" }), nil
	}
	parts, ok := input.SplitWords([]byte(line))
	if !ok || len(parts) == 0 || strings.Contains(line, "\x00") { // Redis would ignore the rules after it
		return nil, errors.New("its quotes do not match, or it has a zero byte")
	}
	for _, part := range parts {
		words = append(words, string(part))
	}
	words[0] = strings.ToLower(words[0])
	return words, nil
}

// noteSetting takes the settings of Redis that change what its users may do.
func (f *usersFile) noteSetting(line int, words []string) error {
	f.hasSettings = true
	if len(words) < 2 {
		return errors.New("it is neither a user nor a setting")
	}
	switch words[0] {
	case "requirepass":
		f.requirePass = userLine{}
		if words[1] != "" {
			f.requirePass = userLine{number: line, name: acl.Default, rules: []string{"on", ">" + words[1], "~*", "&*", "+@all"}}
		}
	case "acl-pubsub-default":
		f.allChannels = strings.EqualFold(words[1], "allchannels")
	case "rename-command":
		f.renamed = append(f.renamed, "-"+words[1])
	case "aclfile":
		if words[1] != "" {
			return fmt.Errorf("the users are in %.200q: import that file", words[1])
		}
	case "include":
		f.problems = append(f.problems, fmt.Sprintf("line %d: %.200q is not read, so users may be missing: put its text in place of that line", line, words[1]))
	}
	return nil
}
