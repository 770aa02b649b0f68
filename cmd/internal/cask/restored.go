package cask

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"

	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/internal/data/restored"
	"github.com/raftcask/raftcask/internal/sys/vfs"
)

func newMarkRestored() *cobra.Command {
	var members []string
	cmd := newCommand("mark-restored DIR", "Declare that a node's directory comes from a volume snapshot or a copy",
		`Declare that the data directory of a stopped node comes from a volume snapshot or a
copy. Run it for each restored directory, before its node starts. The nodes may then
start in any order. Give them all current members in --join: a snapshot does not know
the members that joined later.

The node waits for every address in --join. If the cluster has shrunk, and --join still
has removed nodes, name all current members in --members. It then waits for those.

A marked node neither votes nor serves with its old data. If the other nodes have a
leader, it copies their data. Otherwise it waits until all members answer, and the
cluster goes on with the newest data among them. Revisions and fencing tokens then
skip ahead, so that none is issued twice.

The command changes only identity.json, keeps its owner, and can be repeated.`,
		func(cmd *cobra.Command, _ *options, args []string) (cli.Result, bool, error) {
			if cmd.Flags().Changed("members") {
				if err := checkMembers(members); err != nil {
					return nil, false, err
				}
			}
			r, err := markRestored(cli.ComputerOf(cmd.Context()), args[0], members)
			return r, true, err
		})
	cmd.Flags().StringSliceVar(&members, "members", nil, fmt.Sprintf("the `names` of all current members, at most %d; the node waits for them instead of the addresses in --join", maxMembers))
	return cmd
}

// maxMembers limits --members, which each status of the node repeats.
const maxMembers = 256

func checkMembers(names []string) error {
	if len(names) == 0 || len(names) > maxMembers {
		return cli.Usagef("--members takes 1 to %d names", maxMembers)
	}
	for _, name := range names {
		if datadir.CheckName(name) != nil || datadir.NameOf(name) != name {
			return cli.Usagef("--members takes the names that the nodes have in --id, such as n1,n2,n3, not %.80q", name)
		}
	}
	return nil
}

// marked is the result of mark-restored.
type marked struct {
	Dir       string `json:"dir"`
	NodeID    string `json:"node_id"`
	ClusterID string `json:"cluster_id"`
}

func markRestored(on *cli.Computer, dir string, members []string) (r marked, err error) {
	_, err = vfs.ReadFile(on.Disk(), filepath.Join(dir, datadir.IdentityFile))
	if errors.Is(err, fs.ErrNotExist) {
		return r, fmt.Errorf("%s is not the data directory of a node: it has no %s; name the directory of --data, with its volume mounted", dir, datadir.IdentityFile)
	}
	if err != nil {
		return r, err
	}
	disk := asOwner(on, dir)
	lock, err := datadir.Lock(disk, dir)
	if err != nil {
		return r, fmt.Errorf("only the directory of a stopped node can be marked: %w", err)
	}
	defer func() { err = errors.Join(err, lock.Close()) }()
	identity, err := datadir.OpenIdentity(disk, dir, "")
	if err != nil {
		return r, err
	}
	err = identity.Update(func(id *datadir.Identity) error {
		if id.ClusterID == "" {
			return fmt.Errorf("node %s was in no cluster yet, so %s has no data: start the node with --join and an empty directory", id.Name, dir)
		}
		if len(members) > 0 && !slices.Contains(members, id.Name) {
			return fmt.Errorf("%s belongs to node %s, which --members lacks: name all current members", dir, id.Name)
		}
		r = marked{Dir: dir, NodeID: id.Name, ClusterID: id.ClusterID}
		if id.RolledBack == "" {
			id.KnownMembers = nil // members at the time of an earlier restore, which may have left
		}
		id.RolledBack = restored.Declare(members)
		return id.Refuse(dir)
	})
	return r, err
}

func (m marked) WriteText(w io.Writer) error {
	_, err := fmt.Fprintf(w, "marked %s (node %s) as restored\n"+
		"Mark every other restored directory, and start the nodes in any order, with all current members in --join:\n"+
		"a snapshot does not know those that joined later. \"raftcask cluster status\" says whom they wait for.\n", m.Dir, m.NodeID)
	return err
}
