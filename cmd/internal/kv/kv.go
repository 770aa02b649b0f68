// Package kv has the subcommands on keys: get, set, del, list and watch. They are clients of a
// cluster, and use it through the SDK.
package kv

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/cmd/internal/cli"
)

// completeKeys lets a shell complete the names of keys.
func completeKeys(c *cli.Connection) cobra.CompletionFunc {
	return c.Complete(func(ctx context.Context, sdk *client.Client, begun string) (names []string) {
		page, _ := sdk.Range(ctx, begun, client.RangeOptions{Count: 200, NoValues: true, Separator: "/"}) // after an error, nothing is offered
		for _, e := range page.Entries {
			names = append(names, e.Key)
		}
		return names
	})
}
