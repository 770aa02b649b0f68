package flagset

import (
	"errors"
	"strings"

	"github.com/spf13/pflag"

	"github.com/raftcask/raftcask/internal/sys/input"
)

// A setting of serve can be given in three places. The first one that has it wins:
//
//	the flag                    --max-value-bytes 16MiB
//	the environment             RAFTCASK_MAX_VALUE_BYTES=16MiB
//	the file (--config)         max-value-bytes: 16MiB
//
// The flag set is the only list of settings. For every flag there is an environment variable and a
// key in the file, with the same name and the same checks.

// ConfigFlag is the name of the flag for the configuration file. It cannot be a key in that file.
const ConfigFlag = "config"

// CheckFlag is the name of the flag that only checks the settings. It is no setting itself: in a
// file or a variable, it would end a service with exit code 0.
const CheckFlag = "check"

// These variables contain the secret and the password, for users who do not keep them in files. No
// flag contains them, because everybody on the machine can read a command line.
const (
	SecretVariable   = "RAFTCASK_SECRET"
	PasswordVariable = "RAFTCASK_PASSWORD"
)

// LoadSettings sets the flags that are not on the command line. It takes each value from the
// environment, or else from the file. A mistake is a usage error that names its place. The leftover
// of a template is a mistake too.
func LoadSettings(flags *pflag.FlagSet, getenv func(string) (string, bool)) error {
	_, err := load(flags, getenv)
	return err
}

// ReadSettings is LoadSettings for a process that has the node's command line. It also refuses
// misspelled variables, and reports whether a file without any settings was named.
func ReadSettings(flags *pflag.FlagSet, getenv func(string) (string, bool)) (emptyFile bool, err error) {
	settings := []string{SecretVariable, PasswordVariable}
	flags.VisitAll(func(f *pflag.Flag) {
		if isSetting(f) {
			settings = append(settings, Variable(f.Name))
		}
	})
	if err := input.CheckVariables(getenv, settings, Overridden(flags)); err != nil {
		return false, Usagef("%v", err)
	}
	return load(flags, getenv)
}

// Overridden returns the variables that have no effect, because the command line has their flags.
func Overridden(flags *pflag.FlagSet) (variables []string) {
	flags.Visit(func(f *pflag.Flag) { // --password-file also overrides RAFTCASK_PASSWORD
		variables = append(variables, Variable(f.Name), Variable(strings.TrimSuffix(f.Name, "-file")))
	})
	return variables
}

func load(flags *pflag.FlagSet, getenv func(string) (string, bool)) (emptyFile bool, err error) {
	if err := LoadEnvironment(flags, getenv); err != nil {
		return false, err
	}
	path, err := flags.GetString(ConfigFlag)
	if err != nil {
		return false, err
	}
	if path != "" {
		emptyFile, err = loadFile(flags, path)
		if err != nil {
			return false, err
		}
	}
	return emptyFile, checkLeftovers(flags)
}

func isSetting(f *pflag.Flag) bool { return f != nil && f.Name != "help" && f.Name != CheckFlag }

// LoadEnvironment sets the flags that are still unset from their variables.
func LoadEnvironment(flags *pflag.FlagSet, getenv func(string) (string, bool)) error {
	var failed error
	flags.VisitAll(func(f *pflag.Flag) {
		name := Variable(f.Name)
		text, found := getenv(name)
		if f.Changed || !found || !isSetting(f) || failed != nil {
			return
		}
		// Templates leave variables empty. That means "not set", unless "" is a value of the flag.
		empty := input.Trim(text) == ""
		if empty && f.Value.Type() == ListKind {
			return
		}
		if err := set(f, text); err != nil && !empty {
			failed = Usagef("environment variable %s=%s: %v", name, input.Quote(text), err)
		}
	})
	return failed
}

// Variable returns the name of the environment variable for a flag.
func Variable(flag string) string {
	return "RAFTCASK_" + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
}

// set sets a flag. It avoids flags.Set, whose errors speak of a flag even if the user wrote a
// variable or a line of the file.
func set(f *pflag.Flag, text string) error {
	if len(text) > input.MaxValueBytes {
		return errors.New("is longer than 64 KiB")
	}
	WidenSwitch(f)
	if err := f.Value.Set(text); err != nil {
		return err
	}
	f.Changed = true
	return nil
}
