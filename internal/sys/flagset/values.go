// Package flagset has the values of flags, which check their text when they are set. It also sets
// flags from the environment and from a YAML file.
//
//	flags.Var(flagset.Size(&limit, 1<<10, 1<<30), "max-value-bytes", "longest value")
//	err := flagset.LoadSettings(flags, os.LookupEnv)
package flagset

import (
	"cmp"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/raftcask/raftcask/internal/sys/input"
	"github.com/raftcask/raftcask/internal/sys/network"
)

// value is a flag that checks its text when it is set. So a mistake is reported with the name of
// the flag, variable or line that contains it.
type value[T any] struct {
	to     *T
	kind   string // as the help shows it
	parse  func(text string) (T, error)
	format func(T) string
}

// New returns a value that parse sets. The help shows kind.
func New[T any](to *T, kind string, parse func(text string) (T, error), format func(T) string) pflag.Value {
	return value[T]{to, kind, parse, format}
}

func (v value[T]) String() string { return v.format(*v.to) }
func (v value[T]) Type() string   { return v.kind }

func (v value[T]) Set(text string) error {
	parsed, err := v.parse(text)
	if err == nil {
		*v.to = parsed
	}
	return err
}

// Checked is the value that plain makes, but it also refuses what check refuses.
func Checked[T any](to *T, plain func(*T) pflag.Value, check func(T) error) pflag.Value {
	parse := func(text string) (parsed T, err error) {
		if err = plain(&parsed).Set(text); err == nil {
			err = check(parsed)
		}
		return parsed, err
	}
	return value[T]{to, plain(to).Type(), parse, func(v T) string { return plain(&v).String() }}
}

func asItIs(text string) string { return text }

// HostPort is an address to listen on. A host alone gets the port of the default.
func HostPort(text *string) pflag.Value {
	port := portOf(*text)
	return value[string]{text, "host:port", func(text string) (string, error) { return input.HostPort(text, port) }, asItIs}
}

func portOf(addr string) string {
	_, port, _ := net.SplitHostPort(addr) // "" if there is no default
	return port
}

// OptionalHostPort is an address to listen on, or empty.
func OptionalHostPort(text *string) pflag.Value { return optionalHostPort(text, "") }

// HostPortOrSocket is OptionalHostPort, or a Unix socket.
func HostPortOrSocket(text *string) pflag.Value {
	return value[string]{text, "address", func(text string) (string, error) {
		if text = input.Trim(text); strings.HasPrefix(text, "/") {
			text = "unix://" + text
		}
		if network.IsUnix(text) {
			_, _, err := network.ParseUnix(text)
			return text, err
		}
		err := OptionalHostPort(&text).Set(text)
		return text, err
	}, asItIs}
}

// Advertised is an address to tell others, or empty. A host alone gets port 0, which stands for
// the port on which the node listens.
func Advertised(text *string) pflag.Value { return optionalHostPort(text, "0") }

func optionalHostPort(text *string, defaultPort string) pflag.Value {
	return value[string]{text, "host:port", func(text string) (string, error) {
		if input.Trim(text) == "" {
			return "", nil
		}
		return input.HostPort(text, defaultPort)
	}, asItIs}
}

// ListKind is the type of the flags that take several values.
const ListKind = "host:port,..."

// HostPorts is a list of addresses to dial, separated by commas or given repeatedly. The first
// value replaces the default, and sets *given. Further values are added to the list. A host alone
// gets the port of the default. Without a default, the list has gossip addresses, and may be empty.
func HostPorts(list *[]string, given *bool) pflag.Value {
	port, optional := input.GossipPort, len(*list) == 0
	if !optional {
		port = portOf((*list)[0])
	}
	return value[[]string]{list, ListKind, func(text string) ([]string, error) {
		parsed, err := input.Remotes(text, port)
		switch {
		case err != nil:
			return nil, err
		case len(parsed) == 0 && !optional:
			return nil, fmt.Errorf("must name at least one host:port")
		case *given:
			parsed = slices.Concat(*list, parsed)
		}
		*given = true
		return parsed, nil
	}, func(list []string) string { return strings.Join(list, ",") }}
}

// Path is the name of a file or a directory, in which ~ is the home directory.
func Path(path *string) pflag.Value {
	return pathValue{value[string]{path, "string", input.Path, asItIs}}
}

type pathValue struct{ value[string] }

// Same reports whether two values of a flag mean the same. Two names of one file do.
func Same(a, b pflag.Value) bool {
	if a.String() == b.String() {
		return true
	}
	_, isPath := a.(pathValue)
	return isPath && a.String() != "" && b.String() != "" && sameFile(a.String(), b.String())
}

// sameFile also compares files that do not exist yet, such as a new data directory.
func sameFile(a, b string) bool {
	infoA, errA := os.Stat(a)
	infoB, errB := os.Stat(b)
	if errA == nil || errB == nil {
		return os.SameFile(infoA, infoB)
	}
	a, errA = filepath.Abs(a)
	b, errB = filepath.Abs(b)
	if errA != nil || errB != nil {
		return false
	}
	return a == b || filepath.Base(a) == filepath.Base(b) && sameFile(filepath.Dir(a), filepath.Dir(b))
}

// Name is a word, without the spaces and line ends around it.
func Name(name *string) pflag.Value {
	return value[string]{name, "string", func(text string) (string, error) { return input.Trim(text), nil }, asItIs}
}

// boolean lets one of pflag's switches take yes, no, on and off too.
type boolean struct{ pflag.Value }

func (boolean) IsBoolFlag() bool { return true }

func (b boolean) Set(text string) error {
	on, err := input.Bool(text)
	if err != nil {
		return err
	}
	return b.Value.Set(strconv.FormatBool(on))
}

// WidenSwitch makes f a boolean if it is a switch.
func WidenSwitch(f *pflag.Flag) {
	if _, done := f.Value.(boolean); !done && f.Value.Type() == "bool" {
		f.Value = boolean{f.Value}
	}
}

// Size is a number of bytes, with or without a unit: 1048576, 512KiB, 8mb, 512Mi, 1.5GiB.
func Size[T int | int64](bytes *T, least, most int64) pflag.Value {
	return value[T]{bytes, "size", func(text string) (T, error) {
		n, err := input.Size(text)
		if err == nil && (n < least || n > most) {
			err = fmt.Errorf("must be from %s to %s", FormatSize(least), FormatSize(most))
		}
		return T(n), err
	}, func(n T) string { return FormatSize(int64(n)) }}
}

// Count is a whole number within bounds.
func Count(n *int, least, most int) pflag.Value {
	return value[int]{n, "int", func(text string) (int, error) {
		n, err := strconv.Atoi(input.Trim(text))
		if err != nil || n < least || n > most {
			err = fmt.Errorf("must be a whole number from %d to %d", least, most)
		}
		return n, err
	}, strconv.Itoa}
}

// Duration is a positive duration.
func Duration(d *time.Duration) pflag.Value {
	return value[time.Duration]{d, "duration", func(text string) (time.Duration, error) {
		d, err := ParseDuration(text)
		if err != nil || d <= 0 {
			err = fmt.Errorf("must be a positive duration, such as 500ms, 5s, 1m or 30d")
		}
		return d, err
	}, time.Duration.String}
}

// daysAndRest matches a duration that begins with days.
var daysAndRest = regexp.MustCompile(`^(\d*\.?\d+)d(?:ays?)?(\d.*)?$`)

// ParseDuration is time.ParseDuration that also takes days of 24 hours, spaces and capitals.
func ParseDuration(text string) (time.Duration, error) {
	text = strings.ToLower(strings.ReplaceAll(input.Trim(text), " ", ""))
	if match := daysAndRest.FindStringSubmatch(text); match != nil {
		text = strings.Repeat(match[1]+"h", 24) + match[2] // time.ParseDuration adds them up, and notices an overflow
	}
	return time.ParseDuration(text)
}

// Choice is one of a few words, in upper or lower case. Its Type method lists them, so that a
// shell can complete them.
func Choice(text *string, choices ...string) pflag.Value {
	return value[string]{text, strings.Join(choices, "|"), func(text string) (string, error) {
		i := slices.IndexFunc(choices, func(choice string) bool { return strings.EqualFold(choice, input.Trim(text)) })
		if i < 0 {
			return "", fmt.Errorf("must be one of %s", strings.Join(choices, ", "))
		}
		return choices[i], nil
	}, asItIs}
}

// LogLevel is the lowest level of messages that are written.
func LogLevel(level *string) pflag.Value {
	return logLevel{Choice(level, "debug", "info", "warn", "error")}
}

// logLevel also takes the words of redis.conf, which people copy into their settings.
type logLevel struct{ pflag.Value }

func (l logLevel) Set(text string) error {
	ofRedis := map[string]string{"warning": "warn", "notice": "info", "verbose": "debug"}
	return l.Value.Set(cmp.Or(ofRedis[strings.ToLower(input.Trim(text))], text))
}

// FormatSize returns n exactly, in the largest unit that divides it.
func FormatSize(n int64) string {
	unit := "B"
	for _, larger := range []string{"KiB", "MiB", "GiB", "TiB"} {
		if n == 0 || n%1024 != 0 {
			break
		}
		n, unit = n/1024, larger
	}
	return strconv.FormatInt(n, 10) + unit
}
