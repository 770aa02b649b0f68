package backup

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/cmd/internal/backup/bucket"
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
		Short: "Make a new cluster from a backup, or bring keys back",
		Long: `Make DIR the data directory of the first node of a new cluster, with the data and
the users of a backup. SRC is what "raftcask backup" made: a directory,
s3://BUCKET/PREFIX, a file with an archive, or - for an archive on standard input.
An archive may be compressed with gzip, zstd or bzip2. An encrypted backup needs
--identity. DIR must be empty or not exist. Every checksum is verified. If the
restore fails, it leaves nothing behind.

Without DIR, the keys that --all, --db, --prefix or --key select are brought back
into the running cluster at --addr; with --to-db or --to-prefix, beside the live
ones. A key that exists there stays as it is, and is listed. --merge adds the lost
members to it, as a queue needs that has got new jobs, and --replace overwrites it.
--dry-run shows what would happen. The backup is unpacked in TMPDIR meanwhile.

If SRC is a bucket or was made with --follow, --until chooses the moment: a
revision, which is included, or a time, which is not. A time may be a date,
"2026-03-14 10:26", a Unix time, or "10m ago". Without a zone it is local.
"raftcask inspect" shows the moments that a backup has.

If only some nodes have lost their data, restore nothing: they get it from the
others. Otherwise stop all old nodes, and start them with empty directories once
the restored node runs.` + bucketHelp,
		RunE: func(cmd *cobra.Command, args []string) error {
			moment := latest
			src.name = args[0]
			if cmd.Flags().Changed("until") {
				var err error
				if moment, err = parseTarget(until, time.Now()); err != nil {
					return err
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
	case s3.IsAddress(src.name):
		return restoreBucket(cmd, src, dir, id, until)
	case src.name != stream && IsContinuous(on, src.name):
		h, err := readContinuous(on, src.name)
		if err != nil {
			return nil, err
		}
		return h.restore(ctx, dir, id, until, cmd.ErrOrStderr())
	case until != latest:
		return nil, errors.New(`--until needs the directory of "raftcask backup --follow", or a bucket; any other backup has only one moment`)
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

// restoreBucket goes back from a damaged base to an earlier one, if the log leads on from there.
func restoreBucket(cmd *cobra.Command, src origin, dir, id string, until target) (*datadir.Recovery, error) {
	var damaged []base
	var damage error // of the first base that was tried
	for {
		m, err := mountBucket(cmd, src, until, until != latest || damage != nil)
		if err != nil {
			return nil, err
		}
		h := m.backup
		if h.damaged = damaged; damage != nil && (len(h.logs) == 0 || h.baseFor(until.within(h)) < 0) {
			return nil, m.close(damage)
		}
		if damage != nil {
			cli.Say(cmd.ErrOrStderr(), "a whole copy is damaged, so the one before it is tried")
		} else if len(m.others) > 0 {
			cli.Say(cmd.ErrOrStderr(), "restoring %s; the bucket also has %s", h.dir, strings.Join(m.others, ", "))
		}
		r, err := h.restore(m.context(), dir, id, until, cmd.ErrOrStderr())
		if err = m.close(err); err == nil {
			return r, nil
		}
		if !errors.Is(m.failed, bucket.ErrDamaged) {
			return nil, errors.Join(damage, err)
		}
		damaged = append(damaged, h.bases[h.baseFor(until.within(h))])
		damage = cmp.Or(damage, fmt.Errorf(`%w; "raftcask inspect %s" shows the moments that --until can restore`, err, paths.ShellWord(h.dir)))
	}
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
