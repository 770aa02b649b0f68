// Package accounts keeps the names that releases 0.2 and 0.3 offered under this path.
//
// This package is a part of the server, and is not meant for applications. They use the packages
// client, bitcask and node.
//
// Deprecated: Run "raftcask serve", and reach the node through package client.
package accounts

import (
	"context"
	"log/slog"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/raftcask/raftcask/cluster"
	"github.com/raftcask/raftcask/command"
	"github.com/raftcask/raftcask/internal/server/accounts"
)

type (
	// Accounts is deprecated with its package.
	Accounts = accounts.Accounts
)

// New forwards to the function of that name in internal/server/accounts.
func New(password string, exec func(context.Context, []command.Call) []command.Reply, node *cluster.Node, registry prometheus.Registerer, log *slog.Logger) *Accounts {
	return accounts.New(password, exec, node, registry, log)
}
