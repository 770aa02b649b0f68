package cli

import (
	"context"
	"regexp"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/raftcask/raftcask/client"
)

// completeTimeout limits the request behind a completion: the user waits at the prompt.
const completeTimeout = time.Second

// Complete lets a shell complete a word with the names that ask gets from the cluster.
func (c *Connection) Complete(ask func(ctx context.Context, sdk *client.Client, begun string) []string) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, begun string) (names []string, _ cobra.ShellCompDirective) {
		directive := cobra.ShellCompDirectiveNoFileComp
		if cmd.PreRunE(cmd, args) != nil {
			return nil, directive
		}
		sdk, err := c.Dial("")
		if err != nil {
			return nil, directive
		}
		defer func() { _ = sdk.Close() }() // it has only read
		ctx, cancel := context.WithTimeout(cmd.Context(), completeTimeout)
		defer cancel()
		for _, name := range ask(ctx, sdk, begun) {
			// Cobra's script for bash expands what it is offered, so only plain names go there.
			if plainName.MatchString(name) {
				names = append(names, name)
			}
			if strings.HasSuffix(name, "/") {
				directive |= cobra.ShellCompDirectiveNoSpace
			}
		}
		return names, directive
	}
}

var plainName = regexp.MustCompile(`^[\pL\pN_./@+,][\pL\pN_./@+,:=-]*$`)
