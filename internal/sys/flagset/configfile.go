package flagset

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/pflag"
	"go.yaml.in/yaml/v3"

	"github.com/raftcask/raftcask/internal/sys/input"
)

// maxKeys is far more than there are settings. The search for repeated keys takes their square.
const maxKeys = 1000

// loadFile sets the flags that are still unset from a YAML file.
func loadFile(flags *pflag.FlagSet, path string) (empty bool, err error) {
	text, err := input.ReadText(path)
	if err != nil {
		return false, Usagef("--config: %v", err)
	}
	values, err := parseYAML(text)
	if err != nil {
		if at := noBreakSpace.FindStringIndex(text); at != nil { // from a web page
			err = fmt.Errorf("line %d has a no-break space, which is no space in YAML; %w", lineAt(text, at[0]), err)
		}
		return false, Usagef("--config %s: %v", path, err)
	}
	for _, key := range slices.Sorted(maps.Keys(values)) {
		value := values[key]
		if err := loadKey(flags, key, &value); err != nil {
			return false, Usagef("%s:%d: %v", path, value.Line, err)
		}
	}
	return len(values) == 0, nil
}

const (
	nullTag = "!!null"
	form    = `the file must have lines of the form "key: value", with the names of the flags of serve as keys`
)

func parseYAML(text string) (values map[string]yaml.Node, _ error) {
	for decoder := yaml.NewDecoder(strings.NewReader(text)); ; {
		var document yaml.Node
		if err := decoder.Decode(&document); errors.Is(err, io.EOF) {
			return values, nil
		} else if err != nil {
			return nil, syntaxError(text, err)
		}
		switch top := document.Content[0]; {
		case top.Tag == nullTag: // only --- and comments
		case values != nil:
			return nil, fmt.Errorf("line %d: only one document is allowed: remove the line ---", document.Line)
		case top.Kind != yaml.MappingNode:
			return nil, fmt.Errorf("line %d: %s", top.Line, form)
		case len(top.Content) > 2*maxKeys:
			return nil, fmt.Errorf("more than %d keys", maxKeys)
		default:
			if err := top.Decode(&values); err != nil {
				return nil, syntaxError("", err)
			}
		}
	}
}

var (
	leadingTab   = regexp.MustCompile(`(?m)^ *\t[ \t]*[^\s#]`)
	noBreakSpace = regexp.MustCompile(`(?m)^[^#\n]*\x{a0}`)
	// unquoted matches values such as [::1]:7379 and *:7379, whose first character has a meaning in
	// YAML.
	unquoted = regexp.MustCompile(`(?m)^[^#"'\n]*(?:\[[\w:.%]*\]:\d|\*:\d)`)
	// excerpt matches where the library repeats a part of the file, which may be a password.
	excerpt = regexp.MustCompile("(?s) `.*`|(anchor) '.*'|(invalid map key):.*")
	keyForm = regexp.MustCompile(`^[\w-]{1,40}$`)
)

func syntaxError(text string, err error) error {
	if at := leadingTab.FindStringIndex(text); at != nil {
		return fmt.Errorf("line %d is indented with a tab: YAML allows only spaces", lineAt(text, at[0]))
	}
	if at := unquoted.FindStringIndex(text); at != nil {
		return fmt.Errorf("line %d: in YAML, an address that begins with [ or * needs quotes", lineAt(text, at[0]))
	}
	return fmt.Errorf("%s: %.300s", form, excerpt.ReplaceAllString(err.Error(), "$1$2"))
}

func lineAt(text string, offset int) int { return 1 + strings.Count(text[:offset], "\n") }

func loadKey(flags *pflag.FlagSet, key string, value *yaml.Node) error {
	f := flags.Lookup(key)
	if !isSetting(f) || key == ConfigFlag {
		return unknownKey(flags, key)
	}
	several := f.Value.Type() == ListKind || f.Value.Type() == AddressesKind
	var list []string
	var err error
	if value.Alias != nil {
		value = value.Alias
	}
	if value.Kind == yaml.ScalarNode && value.Tag != nullTag {
		list = []string{value.Value}
	} else {
		err = value.Decode(&list)
	}
	switch {
	case err != nil && several, f.Value.Type() == AddressesKind && value.Tag == nullTag:
		return fmt.Errorf("%s needs one value or a list of values", key)
	case !several && (err != nil || len(list) > 1 || value.Tag == nullTag):
		return fmt.Errorf("%s takes one value", key)
	case f.Changed:
		return nil // the command line or the environment has set the flag
	}
	return Set(flags, key, strings.Join(list, ","))
}

// Set sets a flag by its key in the file. It also takes ConfigFlag.
func Set(flags *pflag.FlagSet, key, text string) error {
	f := flags.Lookup(key)
	if !isSetting(f) {
		return unknownKey(flags, key)
	}
	if err := set(f, text); err != nil {
		return fmt.Errorf("%s: %s: %w", key, input.Quote(text), err)
	}
	return nil
}

func unknownKey(flags *pflag.FlagSet, key string) error {
	const keys = `the keys are the names of the flags of "raftcask serve", without dashes in front`
	switch {
	case !keyForm.MatchString(key): // such as password=…
		return errors.New("unknown key: " + keys)
	case key == "password" || key == "secret":
		return fmt.Errorf("unknown key %q: put it into a file of its own, and name that file in %s-file", key, key)
	}
	// People follow suggestions without reading them, and one setting replaces a user.
	if near := Nearest(flags, key); near != ConfigFlag && near != "reset-default-user" && isSetting(flags.Lookup(near)) {
		return fmt.Errorf("unknown key %q: did you mean %q?", key, near)
	}
	return fmt.Errorf("unknown key %q: %s", key, keys)
}
