package settings

import (
	"fmt"
	"strings"

	"github.com/spf13/pflag"

	"github.com/raftcask/raftcask/internal/sys/flagset"
	"github.com/raftcask/raftcask/internal/sys/input"
	"github.com/raftcask/raftcask/internal/sys/vitals"
)

// noteSources tells the node where its settings come from, and warns of those that have no effect.
// It must see the values as they were given.
func (o *Options) noteSources(flags *pflag.FlagSet) {
	o.Sources.File, o.Sources.PasswordFile = o.File, o.passwordFile
	inFile := o.fileAlone()
	flags.VisitAll(func(f *pflag.Flag) {
		if !f.Changed || f.Name == flagset.ConfigFlag {
			return
		}
		o.Sources.Given = append(o.Sources.Given, f.Name)
		if other := inFile.Lookup(f.Name); other != nil && other.Changed && !flagset.Same(other.Value, f.Value) {
			o.ignore(fmt.Sprintf("%s: %q in %s has no effect: a flag or a variable says %q", f.Name, other.Value, o.File, f.Value),
				"To apply it, start the node without --"+f.Name+" and without its variable.")
		}
		if strings.HasPrefix(f.Name, "etcd-") && f.Name != "etcd-addr" && o.Policy.Find(f.Name) == nil && o.Etcd.Bind == "" && f.Value.String() != f.DefValue {
			o.ignore("--"+f.Name+" has no effect: the node has no port for etcd's API", "To apply it, set --etcd-addr.")
		}
	})
	for _, both := range [][3]string{{flagset.SecretVariable, "--secret-file", o.Access.SecretFile}, {flagset.PasswordVariable, "--password-file", o.passwordFile}} {
		variable, flag, file := both[0], both[1], both[2]
		if o.getenv(variable) == "" || file == "" || input.OnlyOnce(file) {
			continue
		}
		if text, err := input.ReadText(file); err == nil && input.Trim(text) != input.Trim(o.getenv(variable)) {
			o.ignore(variable+" has no effect: "+flag+" has another value", "To apply it, start the node without "+flag+".")
		}
	}
}

// fileAlone returns the flags as the file of settings alone would set them.
func (o *Options) fileAlone() *pflag.FlagSet {
	flags := pflag.NewFlagSet("file", pflag.ContinueOnError)
	if o.File == "" || input.OnlyOnce(o.File) {
		return flags
	}
	new(Options).Register(flags)
	_ = flags.Set(flagset.ConfigFlag, o.File) // it has passed before
	if err := flagset.LoadSettings(flags, func(string) (string, bool) { return "", false }); err != nil {
		o.ignore(err.Error()+"; a flag or a variable overrides it", "Correct the line, or take it out.")
	}
	return flags
}

func (o *Options) ignore(text, remedy string) {
	o.Warnf("%s. %s", text, remedy)
	o.Sources.Ignored = append(o.Sources.Ignored, vitals.Ignored{Text: text, Remedy: remedy, Logged: true})
}
