// Package backup has the subcommands backup, inspect and restore.
//
//	raftcask backup /backups/prod --addr host1:7379     a directory; each run adds a generation
//	raftcask backup s3://backups/prod --encrypt-to age1…
//	raftcask backup prod.tar                            one archive; - is standard output
//	raftcask restore /backups/prod /var/lib/raftcask --id n1
//
// The node holds a checkpoint and serves its bytes (internal/server/admin/backups). The engine
// copies and verifies them with the code of a local backup. This package joins the two, and lets
// the copy yield to writers (cli.Yielder).
//
// With --follow it also copies the log (follow.go) into a continuous backup (continuous.go), from
// which restore replays it (replay.go). inspect.go shows what a backup holds, and keys.go brings
// keys back into a running cluster.
//
// A directory (directory.go) and a bucket (destination.go) always hold a continuous backup, with or
// without a log. A bucket is read as a directory (mount.go). Package bucket has its format, s3 its
// requests, and seal the encryption.
package backup

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/cmd/internal/backup/bucket"
	"github.com/raftcask/raftcask/cmd/internal/backup/s3"
	"github.com/raftcask/raftcask/cmd/internal/backup/seal"
	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/cmd/internal/paths"
	"github.com/raftcask/raftcask/internal/sys/flagset"
	"github.com/raftcask/raftcask/internal/sys/vfs"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// stream stands for standard output or standard input.
const stream = "-"

var errInterrupted = errors.New("interrupted")

// New is the subcommand backup.
func New() *cobra.Command {
	c := &cli.Connection{Timeout: defaultTimeout}
	j := &job{Connection: c}
	var encryptTo []string
	cmd := &cobra.Command{
		Use:   "backup DEST",
		Short: "Back up a running cluster, through any node",
		Long: `Back up a running cluster, through any node. The backup has every write that was
acknowledged before the command began, and every checksum in it is verified.

DEST is a directory, or s3://BUCKET/PREFIX. Each run adds a generation, and copies only
what is new. After a successful run, the generations that --keep does not need are
removed. The node that served the last run is tried first, because a backup from
another node copies everything again.

A directory takes the backups of one cluster. A restored cluster may back up to the
same prefix of a bucket. A restore then refuses the prefix until one cluster claims it
with --owner.

If DEST ends with .tar, it is a new file with one archive; with --encrypt-to, it ends
with .age. With - as DEST, the archive goes to standard output, and the result to
standard error. "raftcask restore" accepts all these forms. With --encrypt-to, a bucket
or an archive can be read only with the private key.

While clients write to the cluster, the backup is throttled, so that it hardly slows
them. --full-speed turns throttling off.

With --follow, the command runs until it is interrupted, and copies every write as it
happens. "raftcask restore --until" can then restore any moment. DEST must be a
directory or a bucket; the next run with --follow resumes there.` + bucketHelp,
		RunE: func(cmd *cobra.Command, args []string) error {
			if slices.Contains([]string{"list", "ls", "show", "info", "status", "verify", "inspect", "restore"}, args[0]) {
				return cli.Usagef(`backup: %q is no subcommand: "raftcask inspect BACKUP" shows what a backup holds, and ./%[1]s is a directory of that name`, args[0])
			}
			var err error
			if j.to, err = seal.ParseRecipients(encryptTo); err != nil {
				return cli.Usagef("--encrypt-to: %v", err)
			}
			j.dest = args[0]
			return j.run(cmd)
		},
	}
	c.Register(cmd, true)
	j.register(cmd)
	cmd.Flags().BoolVar(&j.follow, "follow", false, "run a continuous backup, for point-in-time recovery")
	cmd.Flags().BoolVar(&j.fullSpeed, "full-speed", false, "do not throttle the backup while clients write")
	j.keep = bucket.DefaultKeep
	cmd.Flags().Var(flagset.Duration(&j.keep), "keep", "how far back a restore must reach; what is older is removed. The directory or bucket remembers it")
	cmd.Flags().StringArrayVar(&encryptTo, "encrypt-to", nil, "encrypt to this public `key` of age, or to those in a file; may be repeated")
	cmd.Flags().StringVar(&j.owner, "owner", "", "claim the bucket's prefix for the cluster with this `id`, so that restores select it; ignored in backups of other clusters")
	cmd.Flags().StringVar(&j.options.ServerSide.Algorithm, "s3-sse", "", "ask the store for server-side encryption with this `algorithm`: AES256, aws:kms or aws:kms:dsse")
	cmd.Flags().StringVar(&j.options.ServerSide.KeyID, "s3-sse-kms-key-id", "", "ask the store for SSE-KMS with this `key`: an id, an alias or an ARN")
	return cmd
}

// job is one run of the subcommand backup.
type job struct {
	*cli.Connection
	access
	dest, owner       string
	follow, fullSpeed bool
	keep              time.Duration // 0 while it runs without --keep
	to                *seal.Recipients
}

func (j *job) run(cmd *cobra.Command) error {
	on, isBucket := cli.ComputerOf(cmd.Context()), s3.IsAddress(j.dest)
	isDir, _ := on.IsDir(j.dest) // the backup meets the error again
	isFile := !isBucket && !isDir && archiveName.MatchString(j.dest)
	isArchive, encrypts := isFile || j.dest == stream, j.to.Fingerprint() != ""
	switch keeps := cmd.Flags().Changed("keep"); {
	case j.follow && isArchive:
		return cli.Usagef("backup: --follow needs a directory or a bucket")
	case encrypts && !isBucket && !isArchive:
		return cli.Usagef("backup: --encrypt-to needs a bucket or an archive; a directory is not encrypted")
	case !keeps:
		j.keep = 0
	case isArchive:
		return cli.Usagef("backup: --keep needs a directory or a bucket; an archive has one moment")
	case j.keep <= 0:
		return cli.Usagef("backup: --keep must be longer than 0")
	}
	if err := j.checkBucketFlags(isBucket); err != nil {
		return err
	}
	if err := checkDest(on, j.dest, isFile, encrypts, cmd.OutOrStdout()); err != nil {
		return err
	}
	options, err := j.Options()
	if err != nil {
		return err
	}
	switch {
	case j.follow:
		if err := j.runFollow(cmd, options); err != nil {
			return fmt.Errorf("back up into %s: %w", j.dest, err)
		}
		return nil
	case j.dest == stream:
		if err := cli.ProtectOutput(cmd); err != nil {
			return err
		}
		return j.runOnce(cmd, options, func(ctx context.Context, s *source) (result, error) { return s.archive(ctx, cmd.OutOrStdout(), j.to) })
	case isFile:
		return j.runOnce(cmd, options, func(ctx context.Context, s *source) (result, error) { return s.archiveInto(ctx, j.dest, j.to) })
	}
	return j.addGeneration(cmd, options)
}

// checkBucketFlags also fills in the algorithm that a key of KMS implies.
func (j *job) checkBucketFlags(isBucket bool) error {
	sse := &j.options.ServerSide
	if sse.KeyID != "" {
		sse.Algorithm = cmp.Or(sse.Algorithm, "aws:kms")
	}
	switch {
	case !isBucket && j.owner+sse.Algorithm != "":
		return cli.Usagef("backup: --owner, --s3-sse and --s3-sse-kms-key-id need a bucket")
	case j.owner != "" && !bucket.IsClusterID(j.owner):
		return cli.Usagef(`--owner: %.80q is not the id of a cluster, which "raftcask cluster status" shows`, j.owner)
	case !slices.Contains([]string{"", "AES256", "aws:kms", "aws:kms:dsse"}, sse.Algorithm):
		return cli.Usagef("--s3-sse: %.40q is not AES256, aws:kms or aws:kms:dsse", sse.Algorithm)
	case sse.KeyID != "" && sse.Algorithm == "AES256":
		return cli.Usagef("backup: --s3-sse AES256 takes no key of KMS")
	case len(sse.KeyID) > 2048 || strings.ContainsFunc(sse.KeyID, func(r rune) bool { return r <= ' ' || r > '~' }):
		return cli.Usagef("--s3-sse-kms-key-id: a key has up to 2,048 characters of ASCII, and no spaces")
	}
	return nil
}

func (j *job) runFollow(cmd *cobra.Command, options client.Options) error {
	f := &follower{name: j.dest, fullSpeed: j.fullSpeed, options: options, output: j.Output, stdout: cmd.OutOrStdout(), stderr: cmd.ErrOrStderr()}
	var err error
	if s3.IsAddress(j.dest) {
		f.dest, err = j.openBucket(cmd, &f.options)
	} else {
		d := j.directory(cmd, &f.options)
		f.dest, err = d, d.open()
	}
	if err != nil {
		return err
	}
	return errors.Join(f.run(cmd.Context()), f.dest.close(cmd.Context()))
}

// addGeneration makes one whole copy, and prunes only if that has succeeded.
func (j *job) addGeneration(cmd *cobra.Command, options client.Options) (err error) {
	var dest destination
	if !s3.IsAddress(j.dest) {
		dest = j.directory(cmd, &options)
	} else if dest, err = j.openBucket(cmd, &options); err != nil {
		return fmt.Errorf("no backup was made: %w", err)
	}
	defer func() { _ = dest.close(cmd.Context()) }() // it only releases the lock
	if err := j.runOnce(cmd, options, dest.backUpOnce); err != nil {
		return err
	}
	if err := dest.prune(cmd.Context()); err != nil {
		return fmt.Errorf("the backup is complete, but what is too old was not removed: %w", err)
	}
	return nil
}

// directory also puts the node of the last whole copy first, because the directory has its files.
func (j *job) directory(cmd *cobra.Command, options *client.Options) *directory {
	on := cli.ComputerOf(cmd.Context())
	options.Addrs = withFirst(options.Addrs, engine.OriginOfBackup(on.Disk(), j.dest).Addr)
	return &directory{on: on, dir: j.dest, keep: j.keep, follow: j.follow, say: sayTo(cmd)}
}

// openBucket also puts the node of the last whole copy first, because the bucket has its files.
func (j *job) openBucket(cmd *cobra.Command, options *client.Options) (*inBucket, error) {
	store, err := j.open(cmd, j.dest)
	if err != nil {
		return nil, err
	}
	how := "not encrypted (there is no --encrypt-to)"
	if j.to.Fingerprint() != "" {
		how = "encrypted with age"
	}
	if algorithm := j.options.ServerSide.Algorithm; algorithm != "" {
		how += "; the store is asked for " + algorithm
	}
	cli.Say(cmd.ErrOrStderr(), "backing up to %s at %s, %s", j.dest, store.Endpoint(), how)
	debug.SetGCPercent(bucketGCPercent)
	writer, err := bucket.NewWriter(cmd.Context(), store, j.to, bucket.Options{Keep: j.keep, Owner: j.owner, Say: sayTo(cmd)})
	if err != nil {
		return nil, err
	}
	for _, addr := range writer.LastNodes(cmd.Context()) {
		options.Addrs = withFirst(options.Addrs, addr)
	}
	return &inBucket{store: store, writer: writer, follow: j.follow, say: sayTo(cmd)}, nil
}

// runOnce makes one backup with save, through the first node that lets it succeed.
func (j *job) runOnce(cmd *cobra.Command, options client.Options, save func(context.Context, *source) (result, error)) (err error) {
	ctx, dest, stdout, stderr := cmd.Context(), j.dest, cmd.OutOrStdout(), cmd.ErrOrStderr()
	var s *source
	var r result
	for {
		if s, err = beginAtAny(ctx, &options); err != nil {
			return fmt.Errorf("no backup was made: %w", err)
		}
		how := ""
		if dest == stream {
			how = ", " + encryption(j.to.Fingerprint() != "")
		}
		cli.Say(stderr, "backing up node %s at %s%s", s.Node, s.addr, how)
		s.fullSpeed, s.stderr = j.fullSpeed, stderr
		r, err = save(ctx, s)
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
	case errors.Is(err, syscall.ENOSPC) && HasGenerations(cli.ComputerOf(ctx), dest):
		return fmt.Errorf("back up into %s: %w; no earlier backup was harmed: to make room, delete its oldest base-… directories, and lower --keep", dest, err)
	case err != nil:
		return fmt.Errorf("back up into %s: %w; no earlier backup was harmed", dest, err)
	}
	if rested := s.yielder.Rested; rested > 0 {
		cli.Say(stderr, "the backup yielded to writers for %v; with --full-speed it does not", rested.Round(time.Millisecond))
	}
	if dest == stream && isDiscarded(stdout) {
		cli.Say(stderr, "the archive went to %s, so it does not count as the last backup", os.DevNull)
	} else if _, err := s.call("RAFTCASK", "BACKUP-DONE"); err != nil {
		cli.Say(stderr, "the backup is complete, but the node's metrics won't show its age: %v", err)
	}
	if dest == stream {
		stdout = stderr
	} else if cli.ComputerOf(ctx).IsReal() && !s3.IsAddress(dest) {
		if file := vfs.Protect(dest, ".seg"); file != "" {
			cli.Say(stderr, "other users of this machine can read %s: run chmod -R go= %s", file, paths.ShellWord(dest))
		}
	}
	r.Dest = dest
	return j.Print(stdout, r)
}

// checkDest refuses a DEST whose author cannot have meant what would happen.
func checkDest(on *cli.Computer, dest string, isFile, encrypts bool, stdout io.Writer) error {
	if dest == stream {
		return checkStream(stdout)
	}
	if s3.IsAddress(dest) {
		return checkBucket(dest)
	}
	if err := paths.CheckLocal("DEST", dest); err != nil {
		return cli.Usagef(`%v; a bucket is s3://BUCKET/PREFIX, and "raftcask backup -" writes an archive that you can pipe anywhere`, err)
	}
	isDir, err := on.IsDir(dest)
	switch {
	case isDir:
	case isFile:
		return checkArchiveFile(dest, encrypts)
	case paths.IsAddress(dest):
		return cli.Usagef("backup: DEST is a directory, and %s looks like the address of a node: give that with --addr", dest)
	case err == nil:
		return cli.Usagef("backup: %s is a file, and a backup replaces none: give a directory, or a new name that ends with .tar", paths.ShellWord(dest))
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
	fullSpeed  bool
	stderr     io.Writer       // for the progress
	failed     bool            // a read has failed
	Node       string          `json:"node"`
	ClusterID  string          `json:"cluster_id"`
	Checkpoint json.RawMessage `json:"checkpoint"`

	SkippedFrom uint64 `json:"skipped_from"`
	SkippedTo   uint64 `json:"skipped_to"`
}

// isToBlame reports whether the error of a copy comes from the node, so that another node may
// succeed.
func (s *source) isToBlame(err error) bool {
	damage, damaged := errors.AsType[*engine.CorruptError](err)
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
	case isRefusal(err, "CLUSTERDOWN"):
		return ` (without a leader, "raftcask cask backup" on the node's machine copies what that node has)`
	case isRefusal(err, "NOAUTH"):
		return " (give the password with --password-file or " + cli.PasswordVariable + ")"
	}
	return ""
}

// copy makes the backup with save, and shows its progress.
func (s *source) copy(ctx context.Context, save func(*engine.RemoteCheckpoint) (engine.BackupReport, error)) (result, error) {
	s.withIndex = !s.fullSpeed
	var done, total atomic.Int64
	remote := &engine.RemoteCheckpoint{
		Origin:      engine.BackupOrigin{Cluster: s.ClusterID, Addr: s.addr, SkippedFrom: s.SkippedFrom, SkippedTo: s.SkippedTo},
		Description: s.Checkpoint, FS: cli.ComputerOf(ctx).FS,
		Read: func(segment uint32, p []byte, offset int64) error {
			err := s.read(segment, p, offset)
			s.failed = err != nil
			return err
		},
		Progress: func(d, t int64) {
			done.Store(d)
			total.Store(t)
			s.yielder.Rest(ctx)
		},
	}
	progress := cli.ShowProgress(s.stderr, func() string {
		return fmt.Sprintf("%s of %s (%d%%)", cli.HumanSize(done.Load()), cli.HumanSize(total.Load()), 100*done.Load()/max(total.Load(), 1))
	})
	defer progress.Stop()
	report, err := save(remote)
	return result{Node: s.Node, ClusterID: s.ClusterID, BackupReport: report}, err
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
	engine.BackupReport
	UploadedBytes int64 `json:"uploaded_bytes,omitempty"` // to a bucket, after compression
}

func (r result) WriteText(w io.Writer) error {
	dest := r.Dest
	if dest == stream {
		dest = "standard output"
	}
	copied := cli.HumanSize(r.CopiedBytes) + " copied"
	if r.UploadedBytes > 0 {
		copied = cli.HumanSize(r.UploadedBytes) + " uploaded"
	}
	if r.Generation != "" {
		dest = filepath.Join(dest, r.Generation)
	}
	shared := ""
	if r.Generation != "" && r.CopiedBytes < r.Bytes {
		shared = fmt.Sprintf("; %s shared with the generation before", cli.HumanSize(r.SharedBytes))
	}
	_, err := fmt.Fprintf(w, "backed up cluster %s to %s\nup to entry %d: %s verified, %s from node %s%s\n",
		r.ClusterID, dest, r.Index, cli.HumanSize(r.Bytes), copied, r.Node, shared)
	return err
}
