package backup

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/cmd/internal/backup/s3"
	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/cmd/internal/paths"
)

// NewRestore is the subcommand restore.
func NewRestore() *cobra.Command {
	var id, until string
	var keys keysFlags
	var src origin
	var load func(*cobra.Command, []string) error
	c := new(cli.Connection)
	cmd := &cobra.Command{
		Use:   "restore SRC [DIR]",
		Short: "Restore a backup as a new cluster, or into a running one",
		Long: `Make DIR the data directory of the first node of a new cluster, with the data and
the users of a backup. SRC is what "raftcask backup" made: a directory,
s3://BUCKET/PREFIX, a file with an archive, or - for an archive on standard input.
An archive may be compressed with gzip, zstd or bzip2. An encrypted backup needs
--identity. DIR must be empty or not exist. Every checksum is verified. If the
restore fails, it leaves nothing behind.

SRC may also be a directory to which a bucket's prefix was copied. If several clusters
have backed up to a prefix, and none has claimed it, give PREFIX/CLUSTER-ID.

Without DIR, the keys that --all, --db, --prefix or --key select are restored into the
running cluster at --addr. --to-db and --to-prefix restore them under other names, and
leave the live keys alone. A key that the cluster has is not changed. If it differs,
it is listed, and the exit code is 1, unless --exclude names it. --merge adds the lost
members to such a key, for example to a queue that has received new jobs, and --replace
overwrites it. --dry-run shows what would happen. The backup is unpacked in TMPDIR
meanwhile.

If SRC is a directory or a bucket, --until chooses the moment: a revision, which is
included, or a time, which is not. A time may be a date, "2026-03-14 10:26", a Unix
time, or "10m ago". A time without a time zone is local time. Without the log of
--follow, a time selects the last generation before it. A time after the end of the
backup is refused. "raftcask inspect" shows the moments that a backup has.

If only some nodes have lost their data, restore nothing: they get it from the
others. Otherwise stop all old nodes, and start them with empty directories once
the restored node runs.` + bucketHelp,
		RunE: func(cmd *cobra.Command, args []string) error {
			moment := latest
			src.name = args[0]
			if cmd.Flags().Changed("until") {
				var err error
				if moment, err = parseTarget(until, time.Now()); err != nil {
					return cli.Usagef("--until: %v", err)
				}
			}
			selects := slices.ContainsFunc(selectingFlags, cmd.Flags().Changed)
			switch {
			case len(args) == 1 && selects && id == "":
				if err := load(cmd, args); err != nil {
					return err
				}
				return keys.bringBack(cmd, c, src, moment)
			case len(args) == 1 || selects || slices.ContainsFunc(placingFlags, cmd.Flags().Changed):
				return cli.Usagef("restore: give DIR to make a new cluster, or --all, --db, --prefix or --key to bring keys back into a running one")
			}
			return restoreUntil(cmd, src, args[1], id, moment, c.Output)
		},
	}
	cmd.Flags().StringVar(&until, "until", "", "`revision or time` to restore, such as 2026-03-14T09:26:00Z or 10m (default: the end of the backup)")
	cmd.Flags().StringVar(&id, "id", "", "`name` of the node (default: a generated one)")
	src.register(cmd)
	keys.register(cmd.Flags())
	c.Register(cmd, true)
	load, cmd.PreRunE = cmd.PreRunE, nil // a new cluster needs no address or login, so a wrong one must not stop it
	return cmd
}

// Restore makes the first node of a new cluster, and says how to start it.
func Restore(cmd *cobra.Command, src, dir, id string, output cli.Output) error {
	return restoreUntil(cmd, origin{name: src}, dir, id, latest, output)
}

func restoreUntil(cmd *cobra.Command, src origin, dir, id string, until target, output cli.Output) error {
	if err := src.check(cmd); err != nil {
		return err
	}
	if err := paths.CheckLocal("DIR", dir); err != nil {
		return err
	}
	if err := datadir.CheckName(id); id != "" && err != nil {
		return cli.Usagef("--id: %v", err)
	}
	r, err := restoreFrom(cmd, src, dir, id, until)
	if err != nil {
		return fmt.Errorf("nothing was restored from %s into %s: %w", src.name, dir, err)
	}
	return output.Print(cmd.OutOrStdout(), restoredNode{r})
}

func checkSource(src string, stdin io.Reader) error {
	if s3.IsAddress(src) {
		return checkBucket(src)
	}
	if src != stream {
		return paths.CheckLocal("SRC", src)
	}
	if f, ok := stdin.(*os.File); ok && cli.IsTerminal(f) {
		return cli.Usagef("standard input is a terminal: redirect an archive to it, and leave out -t with docker and kubectl")
	}
	return nil
}

func restoreFrom(cmd *cobra.Command, src origin, dir, id string, until target) (r *datadir.Recovery, err error) {
	ctx := cmd.Context()
	on := cli.ComputerOf(ctx)
	switch {
	case src.isBucket(ctx):
		return restoreBucket(cmd, src, dir, id, until)
	case HasGenerations(on, src.name):
		h, err := readContinuous(on, src.name)
		if err != nil {
			return nil, err
		}
		return h.restore(ctx, dir, id, until, sayTo(cmd))
	case until != latest:
		return nil, errors.New("this backup has only one moment: leave --until out")
	}
	dirs := datadir.Computer{Host: on.Host}
	if isDir, _ := on.IsDir(src.name); src.name != stream && isDir { // withArchive reports an error
		return dirs.Restore(ctx, src.name, dir, id)
	}
	err = withArchive(cmd, src, func(archive io.Reader) error {
		r, err = dirs.RestoreArchive(ctx, archive, dir, id)
		return err
	})
	return r, err
}

// restoredNode is the first node of a new cluster.
type restoredNode struct{ *datadir.Recovery }

func (r restoredNode) WriteText(w io.Writer) error {
	_, err := fmt.Fprintf(w, "%s holds %s, and is node %s, the only member of the new cluster %s.\n%s\n",
		r.Dir, cli.Counted(r.Keys, "key"), r.NodeID, r.ClusterID, StartAdvice(r.Recovery))
	if err == nil && os.Geteuid() == 0 {
		_, err = fmt.Fprintf(w, "The files belong to root: raftcask.service takes them over by itself. For another user of the node, run: chown -R USER %s\n", paths.ShellWord(r.Dir))
	}
	return err
}

// StartAdvice says how to start the first node of a new cluster, and what comes after that.
func StartAdvice(r *datadir.Recovery) string {
	return fmt.Sprintf(`Next: start all nodes with the settings that they had, including --join, and the others with empty directories.
Then restart the programs that use the SDK. To try this node alone, on this machine:
  raftcask serve --id %s --data %s --join localhost:10379`, r.NodeID, paths.ShellWord(r.Dir))
}
