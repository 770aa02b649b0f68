package program

import (
	"context"
	"regexp"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/cmd/internal/cli"
)

// hintTime limits the questions whose answers are only a help.
const hintTime = time.Second

// completeKeys lets a shell complete the names of keys.
func completeKeys(c *cli.Connection) cobra.CompletionFunc {
	return completeFrom(c, func(ctx context.Context, sdk *client.Client, begun string) (names []string) {
		page, _ := sdk.Range(ctx, begun, client.RangeOptions{Count: 200, NoValues: true, Separator: "/"}) // after an error, nothing is offered
		for _, e := range page.Entries {
			names = append(names, e.Key)
		}
		return names
	})
}

// completeNodes lets a shell complete the names of nodes.
func completeNodes(c *cli.Connection) cobra.CompletionFunc {
	return completeFrom(c, func(ctx context.Context, sdk *client.Client, _ string) (names []string) {
		answer, _ := askMembers(ctx, sdk) // after an error, nothing is offered
		for _, m := range answer.Members.Members {
			names = append(names, m.ID)
		}
		return names
	})
}

func completeFrom(c *cli.Connection, ask func(ctx context.Context, sdk *client.Client, begun string) []string) cobra.CompletionFunc {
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
		ctx, cancel := context.WithTimeout(cmd.Context(), hintTime)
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
