// Package cask has the subcommands that work on files, without a node. "raftcask cask …" examines
// a store, backs it up, and saves what can be read of a damaged one. "raftcask recover" makes a new
// cluster from what is left of an old one.
//
// The commands that read a store also accept the data directory of a node, and look for the store
// in it (function find). Only recover changes the data that it is given. mark-restored changes a
// node's identity, and backup adds a file with the time of the backup to a node's directory.
package cask

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/internal/sys/vfs"
)

// New returns the commands that work on a store's files, without a node.
func New() *cobra.Command {
	return cli.Group(&cobra.Command{
		Use:   "cask",
		Short: "Look at the files of a store, back them up, and rescue data from damaged ones",
		Long: `Look at the files of a store, back them up, and rescue data from damaged ones.
DIR and SRC are the directory of an embedded store, the data directory of a node, or a
backup, of which verify checks all generations, and the others read the newest.
The store may be closed or in use: it is only read, without a lock. Only mark-restored
changes a directory, and needs its node to be stopped.`,
	},
		newVerify(), newDump(), newStats(), newDigest(),
		newBackup(), newRestore(), newSalvage(), newMarkRestored(),
	)
}

// options are the flags that all commands of "raftcask cask" share.
type options struct {
	cli.Output
	correction atomic.Int64  // of the cluster's clock, in ms; see command.Correction
	keep       time.Duration // of a backup; 0: what its directory remembers
	// incomplete says that open has left out entries for which clients may have got an OK.
	incomplete bool
}

// engine returns the options for reading a store.
func (o *options) engine(cmd *cobra.Command) *engine.Options {
	handler := slog.NewTextHandler(cmd.ErrOrStderr(), &slog.HandlerOptions{Level: slog.LevelWarn})
	now := func() time.Time { return time.Now().Add(-time.Duration(o.correction.Load()) * time.Millisecond) }
	return &engine.Options{FS: cli.ComputerOf(cmd.Context()).FS, Logger: slog.New(handler), Now: now, BackupKeep: o.keep}
}

// nodeNotes is how long open waits for a node to record that its newest entries are committed.
const nodeNotes = 2 * time.Second

// noteWait counts that time from the first look on, because the first opening may take long.
type noteWait struct {
	looked time.Time
	waited time.Duration
}

func (w *noteWait) over() bool {
	if !w.looked.IsZero() {
		w.waited += min(time.Since(w.looked), nodeNotes/4) // a pause of the whole machine gives the node no time
	}
	w.looked = time.Now()
	return w.waited >= nodeNotes
}

// open opens a store for reading. If a node uses the store, the files may not show yet that the
// newest entries are committed. open waits until they do. If they never do, because the node was
// killed or has no majority, open omits these entries, and the command exits with 1.
func (o *options) open(cmd *cobra.Command, dir string) (*engine.Store, error) {
	var wait noteWait
	for last := uint64(0); ; {
		s, err := engine.OpenReadOnly(dir, o.engine(cmd))
		if err != nil {
			return nil, err
		}
		committed, _ := s.Applied()
		beyond := s.Uncommitted()
		if wait.looked.IsZero() || committed+beyond < last { // the log was truncated
			last = committed + beyond
		}
		if committed >= last {
			return s, nil
		}
		if stopped := isStopped(dir); stopped || wait.over() {
			reason := "the node has not learned that they are committed, as happens without a majority"
			if stopped {
				reason = "the node stopped before it recorded that they are committed"
			}
			fmt.Fprintf(cmd.ErrOrStderr(), "the entries after entry %d (%d in all) are left out: %s; clients may have got an OK for them, and \"raftcask cask salvage\" copies their values\n", committed, beyond, reason)
			o.incomplete = true
			return s, nil
		}
		_ = s.Close() // the store was only read
		time.Sleep(nodeNotes / 20)
	}
}

// isStopped reports whether it is certain that no process has the store in dir open.
func isStopped(dir string) bool {
	locked, err := vfs.IsLocked(filepath.Join(dir, "LOCK"))
	return err == nil && !locked || errors.Is(err, fs.ErrNotExist)
}

// runner does the work of a command. It returns what to print, and whether all is well.
type runner func(cmd *cobra.Command, o *options, args []string) (r cli.Result, well bool, err error)

func newCommand(use, short, long string, run runner) *cobra.Command {
	var o options
	cmd := &cobra.Command{Use: use, Short: short, Long: long, RunE: func(cmd *cobra.Command, args []string) error {
		r, well, err := run(cmd, &o, args)
		if err != nil {
			return err
		}
		if err := o.Print(cmd.OutOrStdout(), r); err != nil || well {
			return err
		}
		return cli.ErrReported
	}}
	o.Register(cmd)
	return cmd
}

// onStore turns a function that reads a store into a runner. The first argument of the command
// names the store's directory.
func onStore(run func(cmd *cobra.Command, dir string, s *engine.Store, args []string) (cli.Result, error)) runner {
	return func(cmd *cobra.Command, o *options, args []string) (cli.Result, bool, error) {
		dir, err := find(cmd.Context(), args[0])
		if err != nil {
			return nil, false, err
		}
		s, err := o.open(cmd, dir)
		if err != nil {
			return nil, false, err
		}
		defer func() { _ = s.Close() }() // the store was only read
		r, err := run(cmd, dir, s, args)
		return r, !o.incomplete, err
	}
}

func printDamage(w io.Writer, list []engine.Damage) error {
	for _, d := range list {
		size := ""
		if d.Bytes > 0 {
			size = fmt.Sprintf(" (%d bytes)", d.Bytes)
		}
		if _, err := fmt.Fprintf(w, "damage: %s%s\n", d, size); err != nil {
			return err
		}
	}
	return nil
}

// places returns the number of damaged places in words.
func places(n int) string {
	switch n {
	case 0:
		return "no damage"
	case 1:
		return "1 damaged place"
	}
	return fmt.Sprintf("%d damaged places", n)
}
