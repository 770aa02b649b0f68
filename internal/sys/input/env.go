package input

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
)

const (
	prefix           = "RAFTCASK_"
	passwordVariable = prefix + "PASSWORD"
)

// clientSettings are the variables of a client, without their prefix.
var clientSettings = []string{"addr", "user", "password", "password_file", "tls", "tls_ca", "tls_cert", "tls_key"}

// otherWords are what other programs call these settings.
var otherWords = map[string]string{
	"address": "addr", "addresses": "addr", "host": "addr", "hosts": "addr", "url": "addr", "server": "addr", "endpoint": "addr", "endpoints": "addr",
	"username": "user", "pass": "password", "auth": "password", "ssl": "tls", "ca": "tls_ca", "cacert": "tls_ca",
}

// Env has the variables of a client: those of the process, and below them those of its file.
type Env struct {
	file map[string]assignment
	// Unused has a sentence for each part of the file that has no effect.
	Unused []string
}

type assignment struct {
	value    string
	verbatim string // all that follows the =
	line     int
}

// ClientEnv reads the file that RAFTCASK_CLIENT_FILE names. The default is .raftcask in the home
// directory, if there is such a file.
func ClientEnv() (Env, error) {
	path, err := Path(os.Getenv(prefix + "CLIENT_FILE"))
	if err != nil {
		return Env{}, fmt.Errorf("RAFTCASK_CLIENT_FILE: %w", err)
	}
	named := path != ""
	if !named {
		home, err := os.UserHomeDir()
		if err != nil {
			return Env{}, nil //nolint:nilerr // a service has no home
		}
		path = filepath.Join(home, ".raftcask")
	}
	text, err := ReadText(path)
	absent := []error{fs.ErrNotExist, fs.ErrPermission, syscall.ENOTDIR, syscall.EISDIR}
	if !named && slices.ContainsFunc(absent, func(target error) bool { return errors.Is(err, target) }) {
		if info, _ := os.Stat(path); info != nil && !info.IsDir() {
			return Env{Unused: []string{fmt.Sprintf("%v, so the file has no effect", err)}}, nil
		}
		return Env{}, nil
	}
	if err != nil {
		return Env{}, fmt.Errorf("RAFTCASK_CLIENT_FILE: %w", err)
	}
	env, err := parseEnv(path, text)
	// RAFTCASK_PASSWORD in the environment also replaces RAFTCASK_PASSWORD_FILE in the file, and
	// vice versa.
	for name, other := range map[string]string{passwordVariable: passwordVariable + "_FILE", passwordVariable + "_FILE": passwordVariable} {
		if _, given := os.LookupEnv(name); given {
			delete(env.file, other)
		}
	}
	return env, err
}

var (
	assignmentForm = regexp.MustCompile(`^(?:export\s+)?(RAFTCASK_\w{1,64})\s*=(.*)$`)
	quotedForm     = regexp.MustCompile(`^(?:"((?:[^"\\]|\\.)*)"|'([^']*)')(?:\s+#.*)?$`)
	escapeForm     = regexp.MustCompile("\\\\([\"\\\\$`])")
	commentForm    = regexp.MustCompile(`\s+#.*`)
)

func parseEnv(path, text string) (Env, error) {
	env := Env{file: map[string]assignment{}}
	for i, line := range strings.Split(text, "\n") {
		if line = Trim(line); line == "" || line[0] == '#' {
			continue
		}
		place := fmt.Sprintf("%s: line %d", path, i+1)
		parts := assignmentForm.FindStringSubmatch(line)
		if parts == nil {
			return Env{}, fmt.Errorf("%s is not RAFTCASK_NAME=value", place)
		}
		name := parts[1]
		setting := strings.ToLower(strings.TrimPrefix(name, prefix))
		if meant := prefix + strings.ToUpper(cmp.Or(otherWords[setting], Nearest(setting, clientSettings))); meant == prefix {
			env.Unused = append(env.Unused, fmt.Sprintf("%s: %s is no setting of a client, and has no effect", place, name))
		} else if meant != name {
			env.Unused = append(env.Unused, fmt.Sprintf("%s: unknown name %s has no effect: did you mean %s?", place, name, meant))
		}
		if earlier, twice := env.file[name]; twice {
			env.Unused = append(env.Unused, fmt.Sprintf("%s sets %s again, so line %d has no effect", place, name, earlier.line))
		}
		env.file[name] = assignment{unquote(name, parts[2]), parts[2], i + 1}
	}
	return env, nil
}

// unquote drops the quotes around a value and a comment after it, as a shell does. A # in a
// password without quotes is part of the password.
func unquote(name, value string) string {
	if parts := quotedForm.FindStringSubmatch(Trim(value)); parts != nil {
		return escapeForm.ReplaceAllString(parts[1], "$1") + parts[2]
	}
	if name == passwordVariable {
		return Trim(value)
	}
	return Trim(commentForm.ReplaceAllString(value, ""))
}

// Lookup is like os.LookupEnv.
func (e Env) Lookup(name string) (string, bool) {
	if value, found := os.LookupEnv(name); found {
		return value, true
	}
	a, found := e.file[name]
	return a.value, found
}

// Password returns the password in the file at path, or else that in RAFTCASK_PASSWORD.
func (e Env) Password(path string) (Password, error) {
	variable, found := os.LookupEnv(passwordVariable)
	if path != "" || found {
		return ReadPassword(path, variable)
	}
	a := e.file[passwordVariable]
	if a.verbatim == a.value || a.value == "" {
		return Password{Text: a.value}, nil
	}
	return Password{Text: a.value, Verbatim: a.verbatim}, nil
}
