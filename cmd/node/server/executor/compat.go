// Package executor keeps the names that releases 0.2 and 0.3 offered under this path.
//
// Deprecated: Run "raftcask serve", and reach the node through package client.
package executor

import (
	"github.com/raftcask/raftcask/command"
	"github.com/raftcask/raftcask/internal/server/executor"
)

// Types of internal/server/executor.
type (
	Accounts = executor.Accounts
	Config   = executor.Config
	Counters = executor.Counters
	Executor = executor.Executor
	Group    = executor.Group
	Node     = executor.Node
	Peers    = executor.Peers
	ReadTx   = executor.ReadTx
)

// Constants of internal/server/executor.
const (
	FreshenBudget   = executor.FreshenBudget
	LeaderWait      = executor.LeaderWait
	MaxMessageBytes = executor.MaxMessageBytes
	RequestBudget   = executor.RequestBudget
)

// New forwards to the function of that name in internal/server/executor.
func New(c Config) *Executor { return executor.New(c) }

// Reason forwards to the function of that name in internal/server/executor.
func Reason(err error) string { return executor.Reason(err) }

// RemovedReply forwards to the function of that name in internal/server/executor.
func RemovedReply() command.Reply { return executor.RemovedReply() }
