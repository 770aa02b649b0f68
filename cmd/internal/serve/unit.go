package serve

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/cmd/internal/systemd"
	"github.com/raftcask/raftcask/internal/server"
	"github.com/raftcask/raftcask/internal/server/settings"
	"github.com/raftcask/raftcask/internal/sys/network"
)

// unitVariable is set by the unit for systemd, which has defaults of its own.
const unitVariable = "RAFTCASK_UNIT"

// NewPrepareUnit returns the command that the unit runs as root, before a start and for a reload.
func NewPrepareUnit() *cobra.Command {
	return &cobra.Command{
		Use:    "prepare-unit UNIT",
		Short:  "Prepare the directories and files of a unit for systemd",
		Hidden: true,
		RunE: func(cmd *cobra.Command, args []string) error {
			unit, err := systemd.Load(cmd.Context(), args[0])
			if err != nil {
				return err
			}
			var o serveOptions
			flags := pflag.NewFlagSet("serve", pflag.ContinueOnError)
			o.Register(flags)
			mistake := o.adopt(unit, flags)
			if mistake == nil {
				mistake = o.read(flags)
			}
			log := settings.NewLogger(systemd.Journal(cmd.ErrOrStderr()), "info", o.LogFormat)
			for _, f := range o.filesRead(flags) {
				if err := unit.Share(settings.Absolute(f.Value.String()), log); err != nil {
					log.Warn(err.Error()) // the node may be able to read it all the same
				}
			}
			reloads := os.Getenv("MAINPID") != ""
			if reloads {
				return mistake
			}
			if mistake != nil {
				return nil //nolint:nilerr // the node reports it, with the exit code that prevents a restart
			}
			return unit.Prepare(cmd.Context(), o.places(), log)
		},
	}
}

// adoptForCheck makes --check validate what the unit would run, if the unit has the same --config.
func (o *serveOptions) adoptForCheck(ctx context.Context, flags *pflag.FlagSet) error {
	if o.File == "" {
		return nil
	}
	unit, err := systemd.Load(ctx, systemd.Service)
	if err != nil {
		return nil //nolint:nilerr // there is no unit
	}
	o.File = settings.Absolute(o.File)
	for _, arg := range unit.Args {
		if filepath.Clean(strings.TrimPrefix(arg, "--config=")) == filepath.Clean(o.File) {
			return o.adopt(unit, flags)
		}
	}
	return nil
}

// adopt gives this process the variables, flags and working directory of a unit. Flags that are set
// already stay.
func (o *serveOptions) adopt(unit *systemd.Unit, flags *pflag.FlagSet) error {
	o.unit = unit
	errs := []error{os.Chdir(unit.WorkingDirectory())}
	for _, entry := range os.Environ() {
		if name, _, _ := strings.Cut(entry, "="); strings.HasPrefix(name, "RAFTCASK_") {
			errs = append(errs, os.Unsetenv(name))
		}
	}
	for name, value := range unit.Env {
		if strings.HasPrefix(name, "RAFTCASK_") {
			errs = append(errs, os.Setenv(name, value))
		}
	}
	given := map[string]bool{}
	flags.Visit(func(f *pflag.Flag) { given[f.Name] = true })
	err := flags.ParseAll(unit.Args, func(f *pflag.Flag, value string) error {
		if given[f.Name] {
			return nil
		}
		return flags.Set(f.Name, value)
	})
	if err != nil {
		return cli.Usagef("ExecStart of %s: %v", unit.Name, err)
	}
	return errors.Join(errs...)
}

// useUnitDefaults fills in what the unit of release 0.7 has set, and its file of settings lacks.
func (o *serveOptions) useUnitDefaults(flags *pflag.FlagSet) error {
	name := os.Getenv(unitVariable)
	if name == "" {
		return nil
	}
	file := func(credential, usual string) (path string, exists bool) {
		path = filepath.Join("/run/credentials", name, credential)
		_, err := os.Stat(path)
		if err == nil || o.unit != nil && o.unit.Source(path) != "" {
			return path, true
		}
		_, err = os.Stat(usual)
		return usual, err == nil
	}
	defaults := map[string]string{"data": systemd.DataDir}
	if path, exists := file("secret", systemd.SecretFile); os.Getenv(cli.SecretVariable) == "" && (exists || !o.Access.AlsoOpen) {
		defaults["secret-file"] = path
	}
	if path, exists := file("password", systemd.PasswordFile); os.Getenv(cli.PasswordVariable) == "" && exists {
		defaults["password-file"] = path
	}
	var errs []error
	for flag, value := range defaults {
		if !flags.Changed(flag) {
			errs = append(errs, flags.Set(flag, value))
		}
	}
	return errors.Join(errs...)
}

// checkUnit checks what only the unit's user and sandbox would refuse. It replaces each credential
// by the file from which systemd copies it.
func (o *serveOptions) checkUnit(ctx context.Context, flags *pflag.FlagSet) error {
	if o.unit == nil {
		return nil
	}
	if err := o.unit.CheckPlaces(o.places()); err != nil {
		return cli.Usagef("%v", err)
	}
	for _, f := range o.filesRead(flags) {
		path := settings.Absolute(f.Value.String())
		var err error
		if source := o.unit.Source(path); source != "" {
			err = f.Value.Set(source)
		} else if _, missing := os.Stat(path); missing == nil {
			err = o.unit.CheckReadable(ctx, path)
		}
		if err != nil {
			return cli.Usagef("--%s %s: %v", f.Name, path, err)
		}
	}
	return nil
}

// filesRead returns the settings that name a file which the node reads.
func (o *serveOptions) filesRead(flags *pflag.FlagSet) (files []*pflag.Flag) {
	flags.VisitAll(func(f *pflag.Flag) {
		if kind, _ := pflag.UnquoteUsage(f); kind == "file" && f.Name != "audit-log" && f.Value.String() != "" {
			files = append(files, f)
		}
	})
	return files
}

func (o *serveOptions) places() systemd.Places {
	p := systemd.Places{Data: settings.Absolute(o.DataDir)}
	if o.AuditLog != "" {
		p.AuditLog = settings.Absolute(o.AuditLog)
	}
	for _, addr := range network.Split(o.ClientTLS.PlainAddr) {
		if network.IsUnix(addr) {
			p.Socket, _, _ = network.ParseUnix(addr) // the flag has checked it
		}
	}
	return p
}

// startNotifying is server.Start for a unit of Type=notify. A node has started when its ports are
// open, even without a quorum, because the other nodes may be started only afterwards.
func startNotifying(ctx context.Context, cfg server.Config) (*server.Server, error) {
	var loading atomic.Bool
	cfg.OnStage = func(stage server.Stage) {
		loading.Store(stage == server.Loading)
		state := fmt.Sprintf("STATUS=%s", stage)
		if stage != server.Loading {
			state += "\nREADY=1"
		}
		systemd.Notify(state)
	}
	starting, started := context.WithCancel(ctx)
	defer started()
	go systemd.Prolong(starting, loading.Load)
	return server.Start(ctx, cfg)
}
