package flagset

import (
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/pflag"

	"github.com/raftcask/raftcask/internal/sys/input"
)

// usageError is a mistake in the command line or the configuration.
type usageError struct{ text string }

func (e *usageError) Error() string { return e.text }

// Usagef returns an error about a mistake in the command line or the configuration.
func Usagef(format string, args ...any) error {
	return &usageError{text: fmt.Sprintf(format, args...)}
}

// IsUsage reports whether err comes from Usagef.
func IsUsage(err error) bool {
	var usage *usageError
	return errors.As(err, &usage)
}

// Nearest returns the flag whose name is most like an unknown one, or "".
func Nearest(flags *pflag.FlagSet, name string) string {
	var names []string
	flags.VisitAll(func(f *pflag.Flag) { names = append(names, f.Name) })
	return input.Nearest(strings.ReplaceAll(name, "_", "-"), names)
}
