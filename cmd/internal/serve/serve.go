// Package serve has the subcommands that work with the settings of one node: "serve" runs the node,
// "health" probes it, and "secret" makes its secret. The node itself is internal/server.
package serve

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/raftcask/raftcask/cluster"
	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/cmd/internal/systemd"
	"github.com/raftcask/raftcask/internal/server"
	"github.com/raftcask/raftcask/internal/server/settings"
	"github.com/raftcask/raftcask/internal/sys/flagset"
	"github.com/raftcask/raftcask/internal/sys/logging"
	"github.com/raftcask/raftcask/internal/sys/network"
)

// serveOptions has the settings of a node, and what only this command needs.
type serveOptions struct {
	settings.Options
	check bool
	unit  *systemd.Unit // if this process checks or prepares a unit
}

// New returns the command "serve". The node reports the given version.
func New(version string) *cobra.Command {
	var o serveOptions
	cmd := &cobra.Command{
		Use:   "serve",
		Short: "Run one node",
		Long: `Run one node of a cluster. Start every node with --join and the gossip addresses of all
nodes, and run "raftcask cluster init" once. The same settings serve every later start.

Without --join, a node stands alone: it serves at once, and admits no other node. To let
others join it, restart it with --join.

Every flag can also be given by an environment variable (--max-value-bytes is
RAFTCASK_MAX_VALUE_BYTES) or a line in the YAML file that --config names
(max-value-bytes: 32MiB). Flags override the environment, which overrides the file.

Without a secret a node can be reached from this machine only. "raftcask secret" makes
one. Give the same secret to all nodes, with --secret-file or in the environment variable
RAFTCASK_SECRET. Nodes then encrypt what they tell each other, and let nobody else in.

Clients log in as users (ACL SETUSER, as in Redis), which all nodes know. A new cluster
has one user, "default", who may do everything. Set its password with --password-file or
RAFTCASK_PASSWORD. As long as there is no password, nodes refuse clients on other machines.

Nodes with the same --bootstrap-expect create a cluster without "cluster init". Remove
that flag once the cluster runs, and keep --join. Otherwise nodes that find their
directories empty, as when volumes are not mounted, may create a second cluster.`,
		RunE: cli.Daemon(func(cmd *cobra.Command, stderr *logging.Queue) error {
			if o.check {
				if err := o.adoptForCheck(cmd.Context(), cmd.Flags()); err != nil {
					return err
				}
			}
			if err := o.read(cmd.Flags()); err != nil {
				return err
			}
			if err := o.checkUnit(cmd.Context(), cmd.Flags()); err != nil {
				return err
			}
			if err := o.Complete(cmd.Flags(), os.Getenv); err != nil {
				return err
			}
			o.openLog(stderr)
			if o.check {
				return runCheck(cmd.Context(), o, cmd.Flags(), cmd.OutOrStdout())
			}
			o.Version = version
			return runServe(cmd.Context(), o)
		}),
	}
	o.Register(cmd.Flags())
	cmd.SetUsageFunc(printUsage)
	cmd.Flags().BoolVar(&o.check, flagset.CheckFlag, false, "check the settings and the files that they name, print the settings, and exit with 0 or 2")
	return cmd
}

// read sets the flags that are not on the command line.
func (o *serveOptions) read(flags *pflag.FlagSet) error {
	emptyFile, err := flagset.ReadSettings(flags, os.LookupEnv)
	if err != nil {
		return err
	}
	if emptyFile {
		o.Warnf("--config %s has no settings", o.File)
	}
	return o.useUnitDefaults(flags)
}

// openLog makes the logger, and gives it the warnings about the settings.
func (o *serveOptions) openLog(stderr *logging.Queue) {
	logger := settings.NewLogger(systemd.Journal(stderr), o.LogLevel, o.LogFormat)
	stderr.OnGap = func(lines uint64) {
		logger.Warn("lines of this log were dropped, because nobody read them", "lines", lines)
	}
	o.Logger, o.DroppedLogLines = logger, stderr.Dropped
	for _, warning := range o.Warnings {
		logger.Warn(warning)
	}
}

// runCheck is serve --check. It prints the given settings as the node understands them.
func runCheck(ctx context.Context, o serveOptions, flags *pflag.FlagSet, stdout io.Writer) error {
	if err := server.Check(ctx, o.Config); err != nil {
		return cli.Usagef("%s", strings.ReplaceAll(err.Error(), "\n", "; "))
	}
	if o.unit != nil {
		fmt.Fprintf(stdout, "# as %s runs it\n", o.unit.Name)
	}
	flags.VisitAll(func(f *pflag.Flag) {
		if (f.Changed || f.Name == "data") && f.Name != flagset.CheckFlag && f.Name != flagset.ConfigFlag {
			fmt.Fprintf(stdout, "%s: %q\n", f.Name, f.Value)
		}
	})
	_, err := fmt.Fprintln(stdout, "the settings are valid")
	return err
}

// runServe runs a node until ctx ends.
func runServe(ctx context.Context, o serveOptions) error {
	logger := o.Logger
	o.Engine.Now = clock
	go server.KeepHeapLimited(ctx)
	o.Host.NewVolume = o.hasNewClaim(ctx)
	sockets := network.Track(o.Host.Network)
	o.Host.Network = sockets
	exiting := cutOffBeforeExit(sockets, o.StopTimeout)
	defer exiting()
	node, err := startNotifying(ctx, o.Config)
	if ctx.Err() != nil && errors.Is(err, context.Cause(ctx)) { // told to stop while it waited for its name or network
		logger.Info("stopped")
		return nil
	}
	if err == nil {
		err = node.Wait(ctx)
	}
	if errors.Is(err, cluster.ErrConfig) || errors.Is(err, cluster.ErrOldMember) {
		return cli.Usagef("serve: %v", err)
	}
	if err != nil {
		return err // after an error of Wait, Stop must not be called
	}
	logger.Info("stopping")
	systemd.Notify("STOPPING=1\nSTATUS=")
	systemd.Allow(o.StopTimeout + time.Second)
	limit, cancel := context.WithTimeout(context.WithoutCancel(ctx), o.StopTimeout)
	defer cancel()
	stopped := make(chan error, 1)
	go func() { stopped <- node.Stop(limit) }()
	select {
	case err = <-stopped:
	case <-limit.Done():
		// Unsynced data was not acknowledged, so nothing is lost by leaving now.
		return fmt.Errorf("not stopped after %s (--stop-timeout): leaving as after a crash", o.StopTimeout)
	}
	if err != nil {
		return fmt.Errorf("stop: %w", err)
	}
	logger.Info("stopped")
	return nil
}
