// Package dev keeps the names that releases 0.2 and 0.3 offered under this path.
//
// This package is a part of the server, and is not meant for applications. They use the packages
// client, bitcask and node.
//
// Deprecated: Run the raftcask program, or use package client.
package dev

import (
	"github.com/spf13/cobra"

	"github.com/raftcask/raftcask/cmd/internal/dev"
)

// New forwards to the function of that name in cmd/internal/dev.
func New() *cobra.Command { return dev.New() }
