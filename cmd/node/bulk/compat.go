// Package bulk keeps the names that releases 0.2 and 0.3 offered under this path.
//
// This package is a part of the server, and is not meant for applications. They use the packages
// client, bitcask and node.
//
// Deprecated: Run the raftcask program, or use package client.
package bulk

import (
	"github.com/spf13/cobra"

	"github.com/raftcask/raftcask/cmd/internal/bulk"
)

// NewExport forwards to the function of that name in cmd/internal/bulk.
func NewExport() *cobra.Command { return bulk.NewExport() }

// NewImport forwards to the function of that name in cmd/internal/bulk.
func NewImport() *cobra.Command { return bulk.NewImport() }

// NewVerify forwards to the function of that name in cmd/internal/bulk.
func NewVerify() *cobra.Command { return bulk.NewVerify() }
