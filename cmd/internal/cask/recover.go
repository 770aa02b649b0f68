package cask

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/cmd/internal/backup"
	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/cmd/internal/paths"
)

// NewRecover is the subcommand recover.
func NewRecover() *cobra.Command {
	var yes bool
	var from, id string
	var output cli.Output
	cmd := &cobra.Command{
		Use:   "recover DIR...",
		Short: "Make a new cluster from what survived, when most nodes are lost for good",
		Long: `Make a new cluster of one node out of a data directory, when so many nodes are lost
for good that the rest cannot work. Name the data directories of all nodes that
survived, on this machine (copies will do); their processes must be stopped. The
directory with the newest log becomes the new cluster. Every byte of it is checked
first. Without --yes the command only says what it would do, and what may be lost.

A node that was down or lagging can be older than your last backup. So compare the
revision that this command shows with the last one that "raftcask inspect BACKUP" shows.
If the backup is newer, use "raftcask restore" instead.

After an unnoticed rollback, the directories may have two histories. The command then
shows what each would lose, changes nothing, and exits with 1. Choose one by naming only
its directories.

Writes that only the lost nodes had are lost, acknowledged ones too if a majority of the
nodes is gone. The new cluster has an id of its own, and refuses all other directories of
the old one. Start the other nodes with empty directories; they may keep their names. Never
start a majority of the old directories again beside the new cluster. Restart the programs
that use the SDK: they refuse nodes of another cluster than before. The backups of the new
cluster need a directory of their own, too.

When no directory survived, --backup makes the new cluster out of what "raftcask cask
backup" or "raftcask cask salvage" made. It takes one DIR, which must be empty or not
exist, and --id names the node. Every checksum is checked. It needs no --yes, because
it replaces nothing. Stop all other nodes first, and start them with other, empty
directories afterwards: nodes that lost their data may have created a new cluster
together, which would keep running beside this one.`,
		RunE: func(cmd *cobra.Command, dirs []string) error {
			if from != "" {
				if len(dirs) != 1 {
					return cli.Usagef("recover: --backup makes one directory, not %d", len(dirs))
				}
				if err := paths.CheckLocal("--backup", from); err != nil {
					return err
				}
				return backup.Restore(cmd, from, dirs[0], id, output)
			}
			if id != "" {
				return cli.Usagef("recover: --id works only with --backup: a directory that survived already has an id")
			}
			r, err := planRecovery(cmd.Context(), dirs)
			if fork, ok := errors.AsType[*forkError](err); ok {
				return errors.Join(err, output.Print(cmd.OutOrStdout(), fork))
			}
			if err != nil {
				return err
			}
			if yes {
				done, err := directories(cmd.Context()).Recover(r.Chosen.Dir)
				if err != nil {
					return fmt.Errorf("recover %s: %w", r.Chosen.Dir, err)
				}
				r.Done, r.NewClusterID = true, done.ClusterID
			}
			return output.Print(cmd.OutOrStdout(), r)
		},
	}
	cmd.Flags().BoolVar(&yes, "yes", false, "make the new cluster; without this, only say what would be done")
	cmd.Flags().StringVar(&from, "backup", "", "make the new cluster out of this backup or salvaged store")
	cmd.Flags().StringVar(&id, "id", "", "with --backup: id of the node (default: a generated one)")
	output.Register(cmd)
	return cmd
}

func directories(ctx context.Context) datadir.Computer {
	return datadir.Computer{Host: cli.ComputerOf(ctx).Host}
}

// recoveryResult is what was done, or what would be done.
type recoveryResult struct {
	Done         bool                `json:"done"`
	NewClusterID string              `json:"new_cluster_id,omitempty"`
	Chosen       *datadir.Recovery   `json:"chosen"`
	Moment       backup.Moment       `json:"moment"` // the last entry of Chosen
	Others       []*datadir.Recovery `json:"others"`
	Lost         []string            `json:"lost"` // voters whose directories were not given
}

// planRecovery examines all directories and chooses the one with the newest log.
func planRecovery(ctx context.Context, dirs []string) (*recoveryResult, error) {
	r := &recoveryResult{Others: []*datadir.Recovery{}, Lost: []string{}}
	here := make(map[string]string)
	for _, dir := range dirs {
		found, err := directories(ctx).Inspect(dir)
		if errors.Is(err, engine.ErrCorrupt) {
			return nil, fmt.Errorf("recover %s: %w. %s", dir, err, damageAdvice(dir))
		}
		if err != nil {
			return nil, fmt.Errorf("recover %s: %w", dir, err)
		}
		if twin, twice := here[found.RaftID]; twice {
			return nil, cli.Usagef("recover: %s and %s are both of node %s", twin, dir, found.NodeID)
		}
		here[found.RaftID] = dir
		switch {
		case r.Chosen == nil:
			r.Chosen = found
		case r.Chosen.ClusterID != found.ClusterID:
			return nil, differentClusters(r.Chosen, found)
		case found.NewerThan(r.Chosen):
			r.Others, r.Chosen = append(r.Others, r.Chosen), found
		default:
			r.Others = append(r.Others, found)
		}
	}
	all := append([]*datadir.Recovery{r.Chosen}, r.Others...)
	if err := refuseFork(ctx, all); err != nil {
		return nil, err
	}
	survivors, lost := countVoters(all)
	r.Lost = append(r.Lost, lost...)
	if voters := len(r.Chosen.Voters); survivors > voters/2 && !r.Chosen.Interrupted {
		return nil, fmt.Errorf("recover: %d of the %d voters are here, which is a majority: start them, and nothing is lost; a recovery would lose data for nothing", survivors, voters)
	}
	if err := refuseDamage(ctx, r.Chosen.Dir); err != nil {
		return nil, err
	}
	return r, withStore(ctx, r.Chosen.Dir, func(s *engine.Store) (err error) {
		r.Moment, err = backup.MomentOf(s, r.Chosen.Last)
		return err
	})
}

// countVoters looks for the voters of the first directory among all. It returns how many of them
// would vote, and the names of those that are missing.
func countVoters(dirs []*datadir.Recovery) (survivors int, lost []string) {
	for _, id := range dirs[0].VoterIDs {
		switch i := slices.IndexFunc(dirs, func(r *datadir.Recovery) bool { return r.RaftID == id }); {
		case i < 0:
			lost = append(lost, datadir.NameOf(id))
		case !dirs[i].Removed && !dirs[i].Quarantined:
			survivors++
		}
	}
	return survivors, lost
}

// differentClusters refuses two directories of different clusters. Often both were of one cluster,
// and an earlier run of recover has made a new cluster out of the directory with the newer log.
// Then the other directory must not be recovered, because it may lack acknowledged writes.
func differentClusters(a, b *datadir.Recovery) error {
	for _, r := range []*datadir.Recovery{a, b} {
		if r.Interrupted {
			return fmt.Errorf("recover: %s was chosen before, and its recovery was interrupted: finish that with \"raftcask recover --yes %s\"", r.Dir, r.Dir)
		}
	}
	for _, r := range []*datadir.Recovery{a, b} {
		if slices.Equal(r.VoterIDs, []string{r.RaftID}) {
			return fmt.Errorf("recover: %s is the only voter of cluster %s, as after a recovery; if an earlier recovery chose it, start it: nothing else is needed", r.Dir, r.ClusterID)
		}
	}
	return fmt.Errorf("recover: %s is of cluster %s, and %s of cluster %s: recover one cluster at a time", a.Dir, a.ClusterID, b.Dir, b.ClusterID)
}

// refuseDamage reads everything that a node has stored, and returns an error if something is
// damaged. A node that starts does not read everything. So the new cluster would notice the damage
// later, when no node has the missing data any more.
func refuseDamage(ctx context.Context, dir string) error {
	cask, err := find(ctx, dir)
	if err != nil {
		return err
	}
	report, err := engine.Verify(ctx, cask, &engine.Options{FS: cli.ComputerOf(ctx).FS})
	if err != nil {
		return err
	}
	lost := slices.DeleteFunc(report.Damage, func(d engine.Damage) bool { return filepath.Ext(d.File) == ".hint" }) // hint files can be made again
	if len(lost) == 0 {
		return nil
	}
	return fmt.Errorf("recover: %s has %s, the first in %s; nothing was changed. %s", dir, places(len(lost)), lost[0], damageAdvice(dir))
}

// damageAdvice says what to do if a damaged directory may have the newest log. The directory of
// another node may be intact and lack acknowledged writes.
func damageAdvice(dir string) string {
	return fmt.Sprintf("\"raftcask cask salvage %s SAVED\" copies what can be read, and says up to which entry and term. "+
		"If the log of another directory has a higher term, or the same term and goes at least as far, name that directory without this one. "+
		"Otherwise \"raftcask recover --backup SAVED NEW-DIR\" makes a cluster of the copy, which has later writes", dir)
}

// compareAdvice says how to find out whether a backup is newer than a directory. Revisions decide
// that, except among entries that may not be committed: a later leader may have replaced those.
func compareAdvice(c *datadir.Recovery) string {
	advice := fmt.Sprintf(`Compare with your newest backup: if "raftcask inspect BACKUP" shows a revision above %d, restore that backup instead.`, c.Last)
	if c.Last > c.Applied {
		advice += fmt.Sprintf(" Do so too if it shows a revision above %d with a later time.", c.Applied)
	}
	return advice
}

func (r *recoveryResult) WriteText(w io.Writer) error {
	c := r.Chosen
	var b strings.Builder
	say := func(format string, a ...any) { fmt.Fprintf(&b, format+"\n", a...) }
	if r.Done {
		say("%s is now the only member of the new cluster %s.", c.Dir, r.NewClusterID)
	} else {
		say("Would make %s the only member of a new cluster.", c.Dir)
	}
	say("")
	say("node %s of cluster %s, voters %s", c.NodeID, c.ClusterID, strings.Join(c.Voters, ", "))
	say("moment    %s", r.Moment)
	say("log       entries %d to %d (term %d), snapshot at %d, Raft's term %d", c.First, c.Last, c.LastTerm, c.Snapshot, c.Term)
	say("applied   entry %d (term %d), %s", c.Applied, c.AppliedTerm, cli.Counted(c.Keys, "key"))
	for _, o := range r.Others {
		say("not used  %s: node %s, log to entry %d (term %d)", o.Dir, o.NodeID, o.Last, o.LastTerm)
	}
	say("")
	rolledBack := c.Quarantined || slices.ContainsFunc(r.Others, func(o *datadir.Recovery) bool { return o.Quarantined })
	if rolledBack {
		say("Directories were rolled back. Lost: every write after entry %d. Keep the other directories.", c.Last)
	}
	if len(r.Lost) > 0 {
		say("Lost: every write after entry %d that only %s had, acknowledged ones among them.", c.Last, strings.Join(r.Lost, ", "))
	}
	if c.Last > c.Applied {
		say("Kept: entries %d to %d, which this node does not know to be committed. Their writes may have been reported as failed or unknown, but the new cluster has them.", c.Applied+1, c.Last)
	}
	if c.Removed {
		say("Node %s was removed from its cluster: everything written after that is lost.", c.NodeID)
	}
	if c.Interrupted {
		say("An earlier recovery of this directory was interrupted; this one finishes it.")
	}
	say("")
	if r.Done {
		say("%s", backup.StartAdvice(c))
	} else {
		say("Nothing was changed. Next:")
		say("- %s", compareAdvice(c))
		if len(r.Lost) > 0 {
			say("- If the directory of %s survived after all, copy it here and name it too: it may have later writes.", strings.Join(r.Lost, " or "))
		}
		if len(r.Lost) == 0 && rolledBack {
			say("- No voter is lost. Start all nodes first: they need a recovery only if their status asks for it.")
		}
		say("- Make sure that the lost nodes stay lost.")
		say("- Repeat the command with --yes.")
	}
	_, err := io.WriteString(w, b.String())
	return err
}
