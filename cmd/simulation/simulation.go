//go:build simulation

// Package simulation lets tests/sim run the subcommands for backups and for disaster recovery on a
// simulated computer. Only the simulation builds it.
package simulation

import (
	"context"
	"io"

	"github.com/spf13/cobra"

	"github.com/raftcask/raftcask/cmd/internal/backup"
	"github.com/raftcask/raftcask/cmd/internal/cask"
	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/internal/sys/host"
)

// Run runs a command line, and returns its exit code. These commands use nothing but the given
// computer: backup, inspect of a directory, restore into a directory, recover, and cask salvage.
// An archive must come from stdin.
func Run(ctx context.Context, on host.Host, args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	root := cli.Group(&cobra.Command{Use: "raftcask"}, backup.New(), backup.NewInspect(), backup.NewRestore(), cask.New(), cask.NewRecover())
	return cli.Run(cli.On(ctx, cli.Computer{Host: on}), root, args, stdin, stdout, stderr)
}
