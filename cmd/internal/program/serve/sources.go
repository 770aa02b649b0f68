package serve

import (
	"fmt"
	"os"
	"strings"

	"github.com/spf13/pflag"

	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/internal/sys/flagset"
	"github.com/raftcask/raftcask/internal/sys/input"
	"github.com/raftcask/raftcask/internal/sys/vitals"
)

// noteSources tells the node where its settings come from, and warns of those that have no effect.
// It must see the values as they were given.
func (o *serveOptions) noteSources(flags *pflag.FlagSet) {
	o.Sources.File, o.Sources.PasswordFile = o.config, o.password.Path
	inFile := o.fileAlone()
	flags.VisitAll(func(f *pflag.Flag) {
		if !f.Changed || f.Name == flagset.ConfigFlag {
			return
		}
		o.Sources.Given = append(o.Sources.Given, f.Name)
		if other := inFile.Lookup(f.Name); other != nil && other.Changed && other.Value.String() != f.Value.String() {
			o.ignore(fmt.Sprintf("%s: %q in %s has no effect: a flag or a variable says %q", f.Name, other.Value, o.config, f.Value),
				"To apply it, start the node without --"+f.Name+" and without its variable.")
		}
		if strings.HasPrefix(f.Name, "etcd-") && f.Name != "etcd-addr" && f.Name != "etcd-history" && o.Etcd.Bind == "" && f.Value.String() != f.DefValue {
			o.ignore("--"+f.Name+" has no effect: the node has no port for etcd's API", "To apply it, set --etcd-addr.")
		}
	})
	for _, both := range [][3]string{{cli.SecretVariable, "--secret-file", o.Access.SecretFile}, {cli.PasswordVariable, "--password-file", o.password.Path}} {
		variable, flag, file := both[0], both[1], both[2]
		if os.Getenv(variable) == "" || file == "" || input.OnlyOnce(file) {
			continue
		}
		if text, err := input.ReadText(file); err == nil && input.Trim(text) != input.Trim(os.Getenv(variable)) {
			o.ignore(variable+" has no effect: "+flag+" has another value", "To apply it, start the node without "+flag+".")
		}
	}
}

// fileAlone returns the flags as the file of settings alone would set them.
func (o *serveOptions) fileAlone() *pflag.FlagSet {
	flags := pflag.NewFlagSet("file", pflag.ContinueOnError)
	if o.config == "" || input.OnlyOnce(o.config) {
		return flags
	}
	new(serveOptions).register(flags)
	_ = flags.Set(flagset.ConfigFlag, o.config) // it has passed before
	if err := flagset.LoadSettings(flags, func(string) (string, bool) { return "", false }); err != nil {
		o.ignore(err.Error()+"; a flag or a variable overrides it", "Correct the line, or take it out.")
	}
	return flags
}

func (o *serveOptions) ignore(text, remedy string) {
	o.warnf("%s. %s", text, remedy)
	o.Sources.Ignored = append(o.Sources.Ignored, vitals.Ignored{Text: text, Remedy: remedy, Logged: true})
}
