// Package backup has the subcommands backup, inspect and restore.
//
//	raftcask backup /backups/prod --addr host1:7379     a directory; the next run copies what is new
//	raftcask backup - | gzip > prod.tar.gz              one archive
//	raftcask restore /backups/prod /var/lib/raftcask --id n1
//
// The node holds a checkpoint and serves its bytes (internal/server/admin/backups). The engine
// copies and verifies them with the code of a local backup. This package joins the two, and lets
// the copy yield to writers (yield.go).
//
// With --follow it also copies the log (follow.go) into a continuous backup (continuous.go), from
// which restore replays it (replay.go). inspect.go shows what a backup holds, and keys.go brings
// keys back into a running cluster.
package backup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/raftcask/raftcask/bitcask"
	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/cmd/internal/paths"
	"github.com/raftcask/raftcask/internal/sys/vfs"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// stream stands for standard output or standard input.
const stream = "-"

var errInterrupted = errors.New("interrupted")

// New is the subcommand backup.
func New() *cobra.Command {
	c := &cli.Connection{Timeout: 30 * time.Second}
	follow, fullSpeed, keep := false, false, 7*24*time.Hour
	cmd := &cobra.Command{
		Use:   "backup DEST",
		Short: "Back up a running cluster, through any node",
		Long: `Back up a running cluster, through any node. The backup has every write that was
acknowledged before the command began, and every checksum in it is verified.

DEST is a directory. If it holds an older backup of the cluster, only what is new
is copied, and the older backup stays whole until the new one is complete. Of
several addresses, the one of the last run is tried first: through another node,
everything is copied again.

With - as DEST, a tar archive goes to standard output, and the result to standard
error. "raftcask restore" takes both forms.

While the cluster takes writes, the backup rests for most of the time, so that
writers hardly notice it. With --full-speed it does not.

With --follow, the command goes on until it is interrupted, and copies every write
as it happens. "raftcask restore --until" can then restore any moment. DEST must
be a directory of its own; the next run with --follow goes on in it.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if slices.Contains([]string{"list", "ls", "show", "info", "status", "verify", "inspect", "restore"}, args[0]) {
				cli.Say(cmd.ErrOrStderr(), `this makes a backup in the directory %q; "raftcask inspect BACKUP" shows what one holds`, args[0])
			}
			switch {
			case follow:
				return runFollow(cmd, c, args[0], keep, fullSpeed)
			case cmd.Flags().Changed("keep"):
				return cli.Usagef("backup: --keep needs --follow")
			case IsContinuous(cli.ComputerOf(cmd.Context()), args[0]):
				return fmt.Errorf("%s was made with --follow: give that flag, or back up into another directory", args[0])
			}
			return run(cmd, c, args[0], fullSpeed)
		},
	}
	c.Register(cmd, true)
	cmd.Flags().BoolVar(&follow, "follow", false, "keep the backup current, and keep its earlier states")
	cmd.Flags().BoolVar(&fullSpeed, "full-speed", false, "do not yield to writers")
	cmd.Flags().Var(cli.Duration(&keep), "keep", "with --follow: how far back a restore must reach; what is older is removed")
	return cmd
}

func runFollow(cmd *cobra.Command, c *cli.Connection, dest string, keep time.Duration, fullSpeed bool) error {
	if dest == stream {
		return cli.Usagef("backup: --follow needs a directory")
	}
	on := cli.ComputerOf(cmd.Context())
	if err := checkDest(on, dest, nil); err != nil {
		return err
	}
	options, err := c.Options()
	if err != nil {
		return err
	}
	f := &follower{on: on, dir: dest, keep: keep, fullSpeed: fullSpeed, options: options, output: c.Output, stdout: cmd.OutOrStdout(), stderr: cmd.ErrOrStderr()}
	if err := f.run(cmd.Context()); err != nil {
		return fmt.Errorf("back up into %s: %w", dest, err)
	}
	return nil
}

func run(cmd *cobra.Command, c *cli.Connection, dest string, fullSpeed bool) error {
	ctx, stdout, stderr := cmd.Context(), cmd.OutOrStdout(), cmd.ErrOrStderr()
	on := cli.ComputerOf(ctx)
	if err := checkDest(on, dest, stdout); err != nil {
		return err
	}
	options, err := c.Options()
	if err != nil {
		return err
	}
	if dest != stream {
		options.Addrs = withFirst(options.Addrs, bitcask.OriginOfBackupOn(on.Disk(), dest).Addr)
	}
	var s *source
	var report bitcask.BackupReport
	for {
		if s, err = beginAtAny(ctx, &options); err != nil {
			return fmt.Errorf("no backup was made: %w", err)
		}
		cli.Say(stderr, "backing up node %s at %s", s.Node, s.addr)
		report, err = s.copyTo(ctx, dest, fullSpeed, stdout, stderr)
		options.Addrs = slices.DeleteFunc(slices.Clone(options.Addrs), func(addr string) bool { return addr == s.addr })
		// An archive cannot begin again, because its first bytes have gone out.
		if !s.isToBlame(err) || dest == stream || len(options.Addrs) == 0 || ctx.Err() != nil {
			break
		}
		s.close()
		cli.Say(stderr, "node %s has failed, so the next address is tried: %v", s.Node, err)
	}
	defer s.close()
	if ctx.Err() != nil && err != nil {
		err = errInterrupted
	}
	switch {
	case err != nil && dest == stream:
		return fmt.Errorf("the archive is incomplete: %w", err)
	case err != nil:
		return fmt.Errorf("back up into %s: %w; no earlier backup was harmed", dest, err)
	}
	if rested := s.yielder.rested; rested > 0 {
		cli.Say(stderr, "the backup yielded to writers for %v; with --full-speed it does not", rested.Round(time.Millisecond))
	}
	if dest == stream && isDiscarded(stdout) {
		cli.Say(stderr, "the archive went to %s, so it does not count as the node's last backup", os.DevNull)
	} else if _, err := s.call("RAFTCASK", "BACKUP-DONE"); err != nil {
		cli.Say(stderr, "the backup is complete, but the node's metrics won't show its age: %v", err)
	}
	if dest == stream {
		stdout = stderr
	} else if on.IsReal() {
		if file := vfs.Exposed(dest, ".seg"); file != "" {
			cli.Say(stderr, "other users of this machine can read %s: run chmod -R go= %s", file, paths.ShellWord(dest))
		}
	}
	return c.Print(stdout, result{Dest: dest, Node: s.Node, ClusterID: s.ClusterID, BackupReport: report})
}

// checkDest refuses a DEST whose author cannot have meant what would happen.
func checkDest(on *cli.Computer, dest string, stdout io.Writer) error {
	if dest == stream {
		if cli.IsTerminal(stdout) {
			return cli.Usagef("backup: standard output is a terminal: redirect the archive to a file or a pipe, and leave out -t with docker and kubectl")
		}
		return nil
	}
	if err := paths.CheckLocal("DEST", dest); err != nil {
		return cli.Usagef(`%v; "raftcask backup -" writes an archive that you can pipe anywhere`, err)
	}
	isDir, err := on.IsDir(dest)
	switch {
	case isDir:
	case paths.IsAddress(dest):
		return cli.Usagef("backup: DEST is a directory, and %s looks like the address of a node: give that with --addr", dest)
	case err == nil, strings.HasSuffix(dest, ".tar"), strings.HasSuffix(dest, ".tgz"), strings.Contains(dest[strings.LastIndex(dest, "/")+1:], ".tar."):
		return cli.Usagef("backup: DEST is a directory; for an archive in a file, run: raftcask backup - > %s", paths.ShellWord(dest))
	}
	return nil
}

// withFirst moves an address to the front, if the list has it.
func withFirst(addrs []string, first string) []string {
	i := slices.Index(addrs, first)
	if i < 0 {
		return addrs
	}
	return slices.Concat(addrs[i:], addrs[:i])
}

// source is a node that holds a checkpoint for this process.
type source struct {
	*conn      `json:"-"`
	addr       string
	failed     bool            // a read has failed
	Node       string          `json:"node"`
	ClusterID  string          `json:"cluster_id"`
	Checkpoint json.RawMessage `json:"checkpoint"`
	TellsIndex bool            `json:"with_index"`
}

// isToBlame reports whether the error of a copy comes from the node, so that another node may
// succeed.
func (s *source) isToBlame(err error) bool {
	damage, damaged := errors.AsType[*bitcask.CorruptError](err)
	return err != nil && s.failed || damaged && filepath.Dir(damage.File) == s.addr
}

// beginAtAny tries the addresses in order. While a node has no leader, it goes on until the
// timeout.
func beginAtAny(ctx context.Context, o *client.Options) (*source, error) {
	for deadline := time.Now().Add(o.Timeout); ; {
		var reasons []string
		electing := false
		for _, addr := range o.Addrs {
			s, err := begin(ctx, addr, o)
			if err == nil {
				return s, nil
			}
			electing = electing || isRefusal(err, "CLUSTERDOWN") || isRefusal(err, "TRYAGAIN")
			reasons = append(reasons, fmt.Sprintf("%s: %v%s", addr, err, advice(err)))
		}
		again := electing && time.Now().Before(deadline) && wait.For(ctx, 250*time.Millisecond)
		if ctx.Err() != nil {
			return nil, errInterrupted
		}
		if !again {
			return nil, errors.New(strings.Join(reasons, "; "))
		}
	}
}

func begin(ctx context.Context, addr string, o *client.Options) (*source, error) {
	c, err := dial(ctx, addr, o)
	if err != nil {
		return nil, err
	}
	s := &source{conn: c, addr: addr}
	reply, err := c.call("RAFTCASK", "BACKUP")
	if err == nil && (json.Unmarshal(reply, s) != nil || s.ClusterID == "") {
		err = errProtocol
	}
	if err != nil {
		c.close()
		return nil, err
	}
	return s, nil
}

// advice returns what to add to the reason why a backup could not begin.
func advice(err error) string {
	switch {
	case isRefusal(err, "ERR unknown subcommand"):
		return ` (the node runs a version without backups over the network: upgrade it, use another node, or run "raftcask cask backup" on its machine)`
	case isRefusal(err, "CLUSTERDOWN"):
		return ` (without a leader, "raftcask cask backup" on the node's machine copies what that node has)`
	case isRefusal(err, "NOAUTH"):
		return " (give the password with --password-file or " + cli.PasswordVariable + ")"
	}
	return ""
}

// copyTo makes the backup, and shows its progress.
func (s *source) copyTo(ctx context.Context, dest string, fullSpeed bool, stdout, stderr io.Writer) (bitcask.BackupReport, error) {
	s.withIndex = s.TellsIndex && !fullSpeed
	var done, total atomic.Int64
	remote := &bitcask.RemoteCheckpoint{
		Origin: bitcask.BackupOrigin{Cluster: s.ClusterID, Addr: s.addr}, Description: s.Checkpoint, FS: cli.ComputerOf(ctx).FS,
		Read: func(segment uint32, p []byte, offset int64) error {
			err := s.read(segment, p, offset)
			s.failed = err != nil
			return err
		},
		Progress: func(d, t int64) {
			done.Store(d)
			total.Store(t)
			s.yielder.rest(ctx)
		},
	}
	progress := cli.ShowProgress(stderr, func() string {
		return fmt.Sprintf("%s of %s (%d%%)", cli.HumanSize(done.Load()), cli.HumanSize(total.Load()), 100*done.Load()/max(total.Load(), 1))
	})
	defer progress.Stop()
	if dest != stream {
		return remote.Backup(ctx, dest)
	}
	if _, isFile := stdout.(*os.File); isFile { // a closed pipe would end the process without a word
		broken := make(chan os.Signal, 1)
		signal.Notify(broken, syscall.SIGPIPE)
		defer signal.Stop(broken)
	}
	report, err := remote.Archive(ctx, interruptible{ctx, stdout.Write})
	if err == nil {
		err = syncIfFile(stdout)
	}
	return report, err
}

// syncIfFile makes an archive durable. Some file systems report a full disk only now.
func syncIfFile(w io.Writer) error {
	if f, ok := w.(*os.File); ok {
		if info, err := f.Stat(); err != nil || info.Mode().IsRegular() {
			return errors.Join(err, f.Sync())
		}
	}
	return nil
}

func isDiscarded(w io.Writer) bool {
	f, ok := w.(*os.File)
	if !ok {
		return false
	}
	info, err := f.Stat()
	null, nullErr := os.Stat(os.DevNull)
	return err == nil && nullErr == nil && os.SameFile(info, null)
}

// interruptible lets a signal end a read or write on a stalled pipe, which has no deadlines. The
// call itself goes on until the process exits.
type interruptible struct {
	ctx  context.Context
	call func([]byte) (int, error)
}

func (i interruptible) Write(p []byte) (int, error) { return i.Read(p) }

func (i interruptible) Read(p []byte) (int, error) {
	var n int
	done := make(chan error, 1)
	go func() {
		var err error
		n, err = i.call(p)
		done <- err
	}()
	select {
	case err := <-done:
		return n, err
	case <-i.ctx.Done():
		return 0, context.Cause(i.ctx)
	}
}

// result describes a complete backup.
type result struct {
	Dest      string `json:"dest"`
	Node      string `json:"node"`
	ClusterID string `json:"cluster_id"`
	bitcask.BackupReport
}

func (r result) WriteText(w io.Writer) error {
	dest := r.Dest
	if dest == stream {
		dest = "standard output"
	}
	_, err := fmt.Fprintf(w, "backed up cluster %s to %s\nup to entry %d: %s verified, %s copied from node %s\n",
		r.ClusterID, dest, r.Index, cli.HumanSize(r.Bytes), cli.HumanSize(r.CopiedBytes), r.Node)
	return err
}
