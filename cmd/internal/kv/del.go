package kv

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/cmd/internal/cli"
)

// NewDel returns the command "del".
func NewDel() *cobra.Command {
	c := cli.Connection{OnKeys: true}
	var revision ifRevision
	prefix := false
	cmd := c.Command(false, "del KEY...", "Delete keys", `Delete keys and print how many of them existed. If none did, the exit code is 1. With
--prefix, up to 100,000 keys are deleted atomically; more keys are deleted in batches.`,
		func(cmd *cobra.Command, sdk *client.Client, args []string) error {
			remove := sdk.Delete
			switch {
			case revision.given && (prefix || len(args) > 1):
				return cli.Usagef("del: --if-revision takes one key, and no --prefix")
			case revision.given:
				remove = func(ctx context.Context, _ ...string) (int64, error) {
					err := sdk.DeleteIfRevision(ctx, args[0], revision.number)
					if errors.Is(err, client.ErrConditionFailed) {
						err = fmt.Errorf("%q does not have revision %d: not deleted", args[0], revision.number)
					}
					return 1, err
				}
			case prefix:
				remove = func(ctx context.Context, prefixes ...string) (int64, error) {
					return deletePrefixes(ctx, sdk, prefixes)
				}
			}
			n, err := remove(cmd.Context(), args...)
			if err != nil {
				return err
			}
			if _, err := fmt.Fprintln(cmd.OutOrStdout(), n); err != nil {
				return err
			}
			if n == 0 {
				return fmt.Errorf("not found")
			}
			return nil
		})
	cmd.ValidArgsFunction = completeKeys(&c)
	cmd.Flags().BoolVar(&prefix, "prefix", false, "delete all keys that begin with KEY")
	cmd.Flags().Var(&revision, "if-revision", "only if nobody has written the key since it had this revision")
	return cmd
}

func deletePrefixes(ctx context.Context, sdk *client.Client, prefixes []string) (total int64, err error) {
	const most = 100_000 // the limit of DELPREFIX
	if slices.Contains(prefixes, "") {
		return 0, errors.New("a prefix is empty, so nothing was deleted: FLUSHDB deletes all keys of a database")
	}
	for _, prefix := range prefixes {
		for n := int64(1); n > 0; total += n {
			n, err = sdk.DeletePrefix(ctx, prefix, most)
			if err != nil && total > 0 {
				return total, fmt.Errorf("after %d keys were deleted: %w", total, err)
			} else if err != nil {
				return 0, err
			}
		}
	}
	return total, nil
}
