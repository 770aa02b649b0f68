package flagset

// A template that was not filled in leaves text that is a valid name, path or pattern. No flag
// holds a secret, in which any text is right.

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/pflag"
)

var leftover = regexp.MustCompile(strings.Join([]string{
	`(^|[^\\])\$[{(A-Z_]|(^|[:/])\$[a-z]`,        // variables of shells, Compose and Kubernetes
	`\{\{|\{%|<%|[%#]\{|%\(\w+\)s|%!\w\(`,        // Go, Jinja, Ruby and Python
	`%[A-Z_]{2,}%|@[A-Z_]{2,}@|__[A-Z][A-Z_]+__`, // Windows, and markers for sed
	`<[\w -]+>`,                        // <no value>, <nil>, and the placeholders of manuals
	`^(null|nil|None|undefined|\{\})$`, // a missing value
	`^(map)?\[[^\]]*\]$`,               // a list as a program prints it
}, "|"))

// checkLeftovers refuses the values that look like a part of a template.
func checkLeftovers(flags *pflag.FlagSet) error {
	var found []string
	flags.VisitAll(func(f *pflag.Flag) {
		if !f.Changed {
			return
		}
		for _, value := range Leftovers(f.Value) {
			if leftover.MatchString(missingPart(value)) {
				found = append(found, fmt.Sprintf("--%s: %.300q looks like the leftover of a template", f.Name, value))
			}
		}
	})
	if len(found) == 0 {
		return nil
	}
	return Usagef("%s. Write the value itself, and separate several values by commas, without brackets. "+
		"If the text is meant, create the path first, or escape the pattern with backslashes.", strings.Join(found, "; "))
}

// Leftovers returns the value, or the elements of a list, that look like a part of a template.
func Leftovers(v pflag.Value) []string {
	values := []string{v.String()}
	if v.Type() == ListKind {
		values = strings.Split(values[0], ",")
	}
	return slices.DeleteFunc(values, func(value string) bool { return !leftover.MatchString(value) })
}

// missingPart returns the end of a path that does not exist. What exists may have any name: it may
// hold a node's data, which the node would lose if the operator corrected the name.
func missingPart(path string) string {
	for dir := path; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if _, err := os.Stat(dir); err == nil {
			return strings.TrimPrefix(path, dir)
		}
	}
	return path
}
