// Package admin has the subcommands that look at a cluster and change its membership: "cluster"
// with its own subcommands, and "doctor". Each sends the command RAFTCASK to a node, and prints the
// answer.
package admin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/cmd/internal/cli"
)

// NewCluster returns the command "cluster".
func NewCluster() *cobra.Command {
	return cli.Group(&cobra.Command{
		Use:   "cluster",
		Short: "Look at a cluster, and change who is in it",
	}, newClusterInit(), newClusterStatus(), newClusterMembers(), newClusterRemove(), newClusterTransfer(), newClusterPrefer(), newClusterLeave(), newClusterReplace(), newClusterRotate(), newClusterFinalize())
}

// askJSON sends a subcommand of RAFTCASK and reads its answer into v.
func askJSON(ctx context.Context, sdk *client.Client, v any, args ...any) error {
	answer, err := sdk.Do(ctx, append([]any{"RAFTCASK"}, args...)...)
	if gaveUp := new(client.NotAppliedError); errors.As(err, &gaveUp) && ctx.Err() == nil {
		return fmt.Errorf(`%w; start the nodes that are down, or see "raftcask recover --help" if most are lost for good`, err)
	}
	if err != nil {
		return err
	}
	text, ok := answer.(string)
	if !ok {
		return fmt.Errorf("RAFTCASK %v was answered with %T, not with text: is this a node of the same version?", args[0], answer)
	}
	if err := json.Unmarshal([]byte(text), v); err != nil {
		return fmt.Errorf("RAFTCASK %v: %w", args[0], err)
	}
	return nil
}
