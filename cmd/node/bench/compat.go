// Package bench keeps the names that releases 0.2 and 0.3 offered under this path.
//
// This package is a part of the server, and is not meant for applications. They use the packages
// client, bitcask and node.
//
// Deprecated: Run the raftcask program, or use package client.
package bench

import (
	"github.com/spf13/cobra"

	"github.com/raftcask/raftcask/cmd/internal/bench"
)

// New forwards to the function of that name in cmd/internal/bench.
func New() *cobra.Command { return bench.New() }
