// Package program is the raftcask program: one node (serve), a whole cluster on this machine (dev),
// and the clients that talk to either. cmd/raftcask and cmd/node both run it.
//
//	raftcask dev                                  three nodes on loopback
//	raftcask serve --id n1 --data /var/lib/rc     one node
//	raftcask set greeting hello                   a client
//	raftcask cluster status
//
// This package only lists the subcommands. Below it are serve (one node), kv (get, set, del, list
// and watch) and admin (cluster and doctor). Beside it are dev (a cluster on this machine), cask (a
// store's files), bulk (import, export and verify), shell (do), locked (lock), top, backup, bench
// and kubernetes (for the Helm chart). All subcommands share package cli, and follow four rules:
//
//   - Results go to stdout, everything else to stderr, so that output can be piped.
//   - The exit code is 0 for done, 1 for refused or failed, 2 for a mistake in the command line or
//     the configuration.
//   - An error is one line that names what was wrong and what to do. A mistake in a flag never
//     prints the whole usage text.
//   - Only Main uses os.Args, os.Stdin and os.Stdout, so that tests can call run.
//
// The node itself is internal/server.
package program

import (
	"context"
	"io"
	"os"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/raftcask/raftcask/cmd/internal/admin"
	"github.com/raftcask/raftcask/cmd/internal/backup"
	"github.com/raftcask/raftcask/cmd/internal/bench"
	"github.com/raftcask/raftcask/cmd/internal/bulk"
	"github.com/raftcask/raftcask/cmd/internal/cask"
	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/cmd/internal/dev"
	"github.com/raftcask/raftcask/cmd/internal/kubernetes"
	"github.com/raftcask/raftcask/cmd/internal/kv"
	"github.com/raftcask/raftcask/cmd/internal/locked"
	"github.com/raftcask/raftcask/cmd/internal/serve"
	"github.com/raftcask/raftcask/cmd/internal/shell"
	"github.com/raftcask/raftcask/cmd/internal/top"
)

// Main runs the command line of this process, and returns its exit code. If buildVersion is empty,
// the program has the version that the Go toolchain has recorded.
func Main(buildVersion string) int {
	version = buildVersion
	ctx, stop := signal.NotifyContext(locked.NoteIgnoredSignals(context.Background()), os.Interrupt, syscall.SIGTERM)
	// The first signal asks for a graceful stop. A second one ends the process immediately.
	context.AfterFunc(ctx, stop)
	return run(ctx, os.Args[1:], os.Stdin, os.Stdout, os.Stderr)
}

// run executes one command line and returns its exit code.
func run(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	return cli.Run(ctx, newRoot(), args, stdin, stdout, stderr)
}

// Commands returns all commands with their flags and help, for generated documents.
func Commands() *cobra.Command { return newRoot() }

func newRoot() *cobra.Command {
	root := cli.Group(
		&cobra.Command{
			Use:   "raftcask",
			Short: "A replicated key-value store with the protocols of Redis, etcd and Consul",
			Long: `A replicated key-value store with the protocols of Redis, etcd and Consul.
An OK means that a majority of the nodes has the write on disk.`,
			Version: versionText(), // for --version and -v
		},
		newVersion(), serve.NewPrepareUnit(), kubernetes.New(), locked.NewGuard(),
	)
	add := func(title string, commands ...*cobra.Command) {
		root.AddGroup(&cobra.Group{ID: title, Title: title})
		for _, c := range commands {
			c.GroupID = title
		}
		root.AddCommand(commands...)
	}
	add("Node Commands:", cli.LastFlagWins(serve.New(programVersion())), cli.LastFlagWins(dev.New()), serve.NewSecret(), serve.NewHealth())
	add("Data Commands:", kv.NewGet(), kv.NewSet(), kv.NewDel(), kv.NewList(), kv.NewWatch(), shell.New(), locked.New())
	add("Cluster Commands:", admin.NewCluster(), admin.NewDoctor(), top.New(), bench.New())
	add("Migration Commands:", bulk.NewImport(), bulk.NewExport(), bulk.NewVerify())
	add("Backup and Recovery Commands:", backup.New(), backup.NewInspect(), backup.NewRestore(), cask.New(), cask.NewRecover())
	root.SetVersionTemplate("raftcask {{.Version}}\n")
	return root
}
