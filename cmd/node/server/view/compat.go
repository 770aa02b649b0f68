// Package view keeps the names that releases 0.2 and 0.3 offered under this path.
//
// This package is a part of the server, and is not meant for applications. They use the packages
// client, bitcask and node.
//
// Deprecated: Run "raftcask serve", and reach the node through package client.
package view

import (
	"log/slog"

	"github.com/raftcask/raftcask/cluster"
	"github.com/raftcask/raftcask/internal/server/admin/view"
)

type (
	// Peer is deprecated with its package.
	Peer = view.Peer
	// View is deprecated with its package.
	View = view.View
)

// Watch forwards to the function of that name in internal/server/admin/view.
func Watch(node *cluster.Node, log *slog.Logger, name string) *View {
	return view.Watch(node, log, name)
}
