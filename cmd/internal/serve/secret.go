package serve

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/internal/server"
	"github.com/raftcask/raftcask/internal/sys/flagset"
	"github.com/raftcask/raftcask/transport"
)

// NewSecret returns the command "secret".
func NewSecret() *cobra.Command {
	data := ""
	cmd := &cobra.Command{
		Use:   "secret",
		Short: "Make the secret that the nodes of a cluster share",
		Long: `Make the secret that the nodes of a cluster share.

  raftcask secret > secret   then start every node with --secret-file secret

Only its owner can read that file.

"raftcask cluster rotate-secret" changes the secret while the cluster runs. Nodes keep the new one
in their data directories; --data prints it, for the configuration and for new nodes.`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			text := transport.NewSecret().Text()
			if data != "" {
				var err error
				if text, err = server.RotatedSecret(data); err != nil {
					return err
				}
			}
			if err := cli.ProtectOutput(cmd); err != nil {
				return err
			}
			_, err := fmt.Fprintln(cmd.OutOrStdout(), text)
			return err
		},
	}
	cmd.Flags().Var(flagset.Path(&data), "data", "print the secret that \"rotate-secret\" has saved in this data `directory` of a node")
	return cmd
}
