package input

import (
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
	fileVariable     = prefix + "CLIENT_FILE"
)

// clientVariables are the settings of a client.
var clientVariables = []string{
	prefix + "ADDR", prefix + "USER", passwordVariable, passwordVariable + "_FILE",
	prefix + "TLS", prefix + "TLS_CA", prefix + "TLS_CERT", prefix + "TLS_KEY",
}

// Env has the variables of a client: those of the process, and below them those of its file.
type Env struct {
	file map[string]assignment
}

type assignment struct {
	value    string
	verbatim string // all that follows the =
	line     int
}

// ClientEnv reads the file that RAFTCASK_CLIENT_FILE names. The default is .raftcask in the home
// directory, if there is such a file. It refuses a line that would have no effect, and a misspelled
// variable of the process; see CheckVariables for overridden.
func ClientEnv(overridden ...string) (Env, error) {
	env, err := readClientFile()
	if err != nil {
		return Env{}, err
	}
	return env, CheckVariables(env.Lookup, append([]string{fileVariable}, clientVariables...), overridden)
}

func readClientFile() (Env, error) {
	path, err := Path(os.Getenv(fileVariable))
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
			return Env{}, fmt.Errorf("%w: make the file readable, or name another one in RAFTCASK_CLIENT_FILE", err)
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
		name, value := parts[1], unquote(parts[1], parts[2])
		if !slices.Contains(clientVariables, name) {
			return Env{}, fmt.Errorf("%s: %w", place, unknownName(name))
		}
		if earlier, twice := env.file[name]; twice && earlier.value != value {
			return Env{}, fmt.Errorf("%s gives %s another value than line %d: delete one of them", place, name, earlier.line)
		}
		env.file[name] = assignment{value, parts[2], i + 1}
	}
	return env, nil
}

func unknownName(name string) error {
	if meant := nearMiss(strings.ToUpper(name), clientVariables); meant != "" {
		return fmt.Errorf("unknown name %s: did you mean %s?", name, meant)
	}
	return fmt.Errorf("%s is no setting of a client: delete the line, or use one of %s", name, strings.Join(clientVariables, ", "))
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
