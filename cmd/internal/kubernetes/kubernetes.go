// Package kubernetes has what the Helm chart needs from the program, because the image has nothing
// else. The chart's hooks run the subcommands, and no person does:
//
//	raftcask kubernetes shrink raftcask --replicas 3    before Helm lowers the replicas
//	raftcask kubernetes stop raftcask                   before a restored directory takes over
//	raftcask kubernetes set-aside DIR ASIDE [NEW]       on each volume, after that
//
// Each runs once and ends; this is no operator. A node asks IsNewClaim at its first start.
package kubernetes

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/internal/sys/vfs"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// pause is the time between two looks at a condition.
const pause = 500 * time.Millisecond

// New returns the command "kubernetes".
func New() *cobra.Command {
	return cli.Group(&cobra.Command{Use: "kubernetes", Short: "Take the steps of the Helm chart's hooks", Hidden: true},
		newShrink(),
		&cobra.Command{
			Use: "stop STATEFULSET", Short: "Delete a StatefulSet and its pods, and keep its claims",
			RunE: func(cmd *cobra.Command, args []string) error {
				api, err := inPod()
				if err != nil {
					return err
				}
				return stop(cmd.Context(), api, args[0])
			},
		},
		&cobra.Command{
			Use: "set-aside DIR ASIDE [NEW]", Short: "Rename a directory, and put another one in its place",
			RunE: func(_ *cobra.Command, args []string) error { return setAside(args[0], args[1], args[2:]) },
		})
}

// stop returns when all pods are gone. Helm makes the StatefulSet again. To scale it to 0 instead
// would take the field away from Helm, whose next change of it would be a conflict.
func stop(ctx context.Context, api *api, name string) error {
	for {
		set, err := api.statefulSet(ctx, name)
		if errors.Is(err, errNotFound) {
			return nil
		}
		if err != nil {
			return err
		}
		if set.Spec.Retention.WhenDeleted == "Delete" {
			return fmt.Errorf("%s was not stopped, because its persistentVolumeClaimRetentionPolicy would delete the data: set whenDeleted to Retain", name)
		}
		err = api.do(ctx, http.MethodDelete, statefulSets, name+"?propagationPolicy=Foreground", nil)
		if err != nil && !errors.Is(err, errNotFound) {
			return err
		}
		if !wait.For(ctx, pause) {
			return fmt.Errorf("the pods of %s have not all ended: %w", name, context.Cause(ctx))
		}
	}
}

// setAside renames dir, if it exists, and then gives its name to the directory in next, if there is
// one. It refuses a directory in which a node runs.
func setAside(dir, aside string, next []string) error {
	for _, name := range next {
		if _, err := os.Stat(name); err != nil {
			return err
		}
	}
	lock := filepath.Join(dir, "LOCK")
	if _, err := os.Stat(lock); err == nil {
		held, err := vfs.OS().Lock(lock, "raftcask kubernetes set-aside")
		if err != nil {
			return fmt.Errorf("%s was not set aside: %w", dir, err)
		}
		defer func() { _ = held.Close() }() // it holds no data
	}
	if err := os.Rename(dir, aside); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, name := range next {
		if err := os.Rename(name, dir); err != nil {
			return err
		}
	}
	return vfs.OS().SyncDir(filepath.Dir(dir))
}
