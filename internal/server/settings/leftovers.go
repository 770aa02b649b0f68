package settings

// A template that was not filled in leaves text that is a valid name, path or pattern. Only --check
// refuses it: a node that runs with such a value must survive its next restart, and so only warns.
// No flag holds a secret, in which any text is right.

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/spf13/pflag"

	"github.com/raftcask/raftcask/internal/sys/flagset"
)

var leftover = regexp.MustCompile(strings.Join([]string{
	`(^|[^\\])\$[{(A-Z_]|(^|[:/])\$[a-z]`,        // variables of shells, Compose and Kubernetes
	`\{\{|\{%|<%|[%#]\{|%\(\w+\)s|%!\w\(`,        // Go, Jinja, Ruby and Python
	`%[A-Z_]{2,}%|@[A-Z_]{2,}@|__[A-Z][A-Z_]+__`, // Windows, and markers for sed
	`<[\w -]+>`,                        // <no value>, <nil>, and the placeholders of manuals
	`^(null|nil|None|undefined|\{\})$`, // a missing value
	`^(map)?\[[^\]]*\]$`,               // a list as a program prints it
}, "|"))

const leftoverRemedy = "Write the value itself, and separate several values by commas, without brackets."

// noteLeftovers warns of each value of a flag that looks like a part of a template.
func (o *Options) noteLeftovers(f *pflag.Flag) {
	values := []string{f.Value.String()}
	if f.Value.Type() == flagset.ListKind {
		values = strings.Split(values[0], ",")
	}
	for _, value := range values {
		if leftover.MatchString(value) {
			text := fmt.Sprintf("--%s: %.300q looks like the leftover of a template, and is taken as it stands", f.Name, value)
			o.leftovers = append(o.leftovers, text)
			o.ignore(text, leftoverRemedy)
		}
	}
}

// CheckLeftovers returns an error if Complete has found leftovers of a template.
func (o *Options) CheckLeftovers() error {
	if len(o.leftovers) == 0 {
		return nil
	}
	return flagset.Usagef("%s. %s", strings.Join(o.leftovers, "; "), leftoverRemedy)
}
