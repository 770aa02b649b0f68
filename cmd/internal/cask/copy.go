package cask

import (
	"cmp"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/cmd/internal/backup"
	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/cmd/internal/paths"
	"github.com/raftcask/raftcask/internal/sys/flagset"
	"github.com/raftcask/raftcask/internal/sys/lastbackup"
	"github.com/raftcask/raftcask/internal/sys/vfs"
)

func newBackup() *cobra.Command {
	var keep time.Duration
	cmd := newCommand("backup SRC DST", "Copy a store as it is now", `Add a store, as it is at one moment, to the backups in DST, while it may be in use. Each run
adds a generation, and copies only what is new. After that, the generations that --keep does
not need are removed. A store that was restored from a backup needs a DST of its own. DST is
a local directory. A backup of a node contains only the writes that have reached that node:
if the node is stopped, a warning says how old its data is. If the node does not know
whether its last entries are committed, they are left out, and the exit code is 1.`, func(cmd *cobra.Command, o *options, args []string) (cli.Result, bool, error) {
		if err := paths.CheckLocal("DST", args[1]); err != nil {
			return nil, false, err
		}
		if cmd.Flags().Changed("keep") && keep <= 0 {
			return nil, false, cli.Usagef("--keep must be longer than 0")
		}
		o.keep = keep
		return onStore(backUp)(cmd, o, args)
	})
	cmd.Flags().Var(flagset.Duration(&keep), "keep", "how far back a restore must reach; what is older is removed. DST remembers it (default: the last value, at first 7d)")
	return cmd
}

func backUp(cmd *cobra.Command, src string, s *engine.Store, args []string) (cli.Result, error) {
	dst, stderr := args[1], cmd.ErrOrStderr()
	report, err := s.Backup(cmd.Context(), dst)
	if err != nil {
		return nil, err
	}
	c := copied{verb: "backed up", Src: src, Dst: dst, BackupReport: report}
	backup.SayDamage(func(format string, args ...any) { cli.Say(stderr, format, args...) }, dst, report)
	if file := vfs.Protect(dst, ".seg"); file != "" {
		fmt.Fprintf(stderr, "warning: other users of this machine can read %s: run chmod -R go= %s\n", file, paths.ShellWord(dst))
	}
	node := nodeOf(src)
	if node == "" {
		return c, nil
	}
	if c.LastWrite, err = lastWrite(s); err != nil {
		return nil, err
	}
	if c.NodeStopped = isStopped(src); c.NodeStopped {
		fmt.Fprintf(stderr, "warning: the node in %s is not running, so the backup lacks all that its cluster has written since the node stopped; the last write in the backup: %s\n",
			node, cmp.Or(c.LastWrite, "none"))
	}
	if err := lastbackup.Record(vfs.OS(), node); err != nil {
		cli.Say(stderr, "the backup is complete, but the node's metrics won't show its age: %v", err)
	}
	return c, nil
}

// lastWrite returns the time of day of the last entry in a node's store, or "" if it has none.
func lastWrite(s *engine.Store) (string, error) {
	ms := s.LoggedTime()
	if ms <= 0 {
		return "", nil
	}
	correction, err := backup.ClockCorrection(s)
	return time.UnixMilli(ms + correction).UTC().Format(time.RFC3339), err
}

func newRestore() *cobra.Command {
	var until string
	cmd := newCommand("restore SRC DST", "Make a store from a backup", `Make a store in DST from the newest generation of the backup in SRC, or from the one that
--until selects, with every checksum checked. DST must be empty or not exist.
It becomes the directory of an embedded store. For a cluster there is
"raftcask restore". If only one of several nodes has lost its data, restore
nothing: the node gets its data from the others.`, func(cmd *cobra.Command, o *options, args []string) (cli.Result, bool, error) {
		if err := cmp.Or(paths.CheckLocal("SRC", args[0]), paths.CheckLocal("DST", args[1])); err != nil {
			return nil, false, err
		}
		src := args[0]
		if cmd.Flags().Changed("until") {
			var err error
			if src, err = backup.GenerationAt(cmd.Context(), src, until); err != nil {
				return nil, false, err
			}
		}
		report, err := engine.Restore(cmd.Context(), src, args[1], o.engine(cmd))
		if err == nil && report.Term > 0 {
			fmt.Fprintf(cmd.ErrOrStderr(), "warning: this is the backup of a node, but %s is now an embedded store, from which no node starts; to make a node, run: raftcask restore %s NEW-DIR\n",
				args[1], paths.ShellWord(args[0]))
		}
		return copied{verb: "restored", Src: src, Dst: args[1], BackupReport: report}, true, err
	})
	cmd.Flags().StringVar(&until, "until", "", "restore the generation with this `revision`, or the last one before this time (default: the newest)")
	return cmd
}

// copied is the result of backup and restore.
type copied struct {
	verb string
	Src  string `json:"src"`
	Dst  string `json:"dst"`
	engine.BackupReport
	// The following are set only by the backup of a node.
	LastWrite   string `json:"last_write,omitempty"`
	NodeStopped bool   `json:"node_stopped,omitempty"`
}

func (c copied) WriteText(w io.Writer) error {
	age := ""
	if c.LastWrite != "" {
		age = "; last write " + c.LastWrite
	}
	_, err := fmt.Fprintf(w, "%s %s to %s up to entry %d: %s, %s; %d of them copied, %s%s\n",
		c.verb, c.Src, c.Dst, c.Index, cli.Counted(c.Segments, "segment"), cli.HumanSize(c.Bytes), c.CopiedSegments, cli.HumanSize(c.CopiedBytes), age)
	return err
}

func newSalvage() *cobra.Command {
	return newCommand("salvage SRC DST", "Copy what can still be read from a damaged store", `Copy what can still be read from a damaged store into a new one in DST, which must be empty
or not exist: the newest value of each key, unless it was deleted later. The last entries of
a node's log may not be committed: their values are copied and their deletes are left out,
with a warning. Damage is listed with file and offset, and lost keys where they are known.
If anything was lost, or is in doubt, the exit code is 1. SRC is not changed.
"raftcask recover --backup" makes a new cluster out of DST.`, func(cmd *cobra.Command, o *options, args []string) (cli.Result, bool, error) {
		if err := paths.CheckLocal("DST", args[1]); err != nil {
			return nil, false, err
		}
		src, err := find(cmd.Context(), args[0])
		if err != nil {
			return nil, false, err
		}
		report, err := engine.Salvage(cmd.Context(), src, args[1], o.engine(cmd))
		return salvaged{src, args[1], report}, report.Whole(), err
	})
}

type salvaged struct {
	Src string `json:"src"`
	Dst string `json:"dst"`
	engine.SalvageReport
}

func (s salvaged) WriteText(w io.Writer) error {
	if err := printDamage(w, s.Damage); err != nil {
		return err
	}
	for _, l := range s.Lost {
		instead := "no older value can be read"
		if l.Older != 0 {
			instead = fmt.Sprintf("the older value of entry %d was saved instead", l.Older)
		}
		if _, err := fmt.Fprintf(w, "lost: %q, written by entry %d, in %s at offset %d: %s\n", l.Key, l.Index, l.File, l.Offset, instead); err != nil {
			return err
		}
	}
	for _, warning := range s.Warnings {
		if _, err := fmt.Fprintf(w, "warning: %s\n", warning); err != nil {
			return err
		}
	}
	_, err := fmt.Fprintf(w, "saved %s, %s, of %s in %s, up to entry %d of term %d: %s, %s known to be lost\n",
		cli.Counted(s.Keys, "key"), cli.HumanSize(s.Bytes), s.Src, s.Dst, s.Last, s.LastTerm, places(len(s.Damage)), cli.Counted(len(s.Lost), "key"))
	return err
}
