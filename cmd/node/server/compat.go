// Package server keeps the names that releases 0.2 and 0.3 offered under this path.
//
// This package is a part of the server, and is not meant for applications. They use the packages
// client, bitcask and node.
//
// Deprecated: Run "raftcask serve", and reach the node through package client.
package server

import (
	"context"

	"github.com/raftcask/raftcask/internal/server"
	"github.com/raftcask/raftcask/internal/sys/lastbackup"
)

type (
	// Access is deprecated with its package.
	Access = server.Access
	// Address is deprecated with its package.
	Address = server.Address
	// ClientTLS is deprecated with its package.
	ClientTLS = server.ClientTLS
	// Config is deprecated with its package.
	Config = server.Config
	// RotatedMember is deprecated with its package.
	RotatedMember = server.RotatedMember
	// Rotation is deprecated with its package.
	Rotation = server.Rotation
	// Server is deprecated with its package.
	Server = server.Server
)

// Constants of internal/server.
const (
	BackupMark = lastbackup.File
	SecretFile = server.SecretFile
)

// Check forwards to the function of that name in internal/server.
func Check(ctx context.Context, cfg Config) error { return server.Check(ctx, cfg) }

// DefaultClientMemory forwards to the function of that name in internal/server.
func DefaultClientMemory() int64 { return server.DefaultClientMemory() }

// DefaultScriptMemory forwards to the function of that name in internal/server.
func DefaultScriptMemory() int { return server.DefaultScriptMemory() }

// HasIdentity forwards to the function of that name in internal/server.
func HasIdentity(dir string) bool { return server.HasIdentity(dir) }

// LimitHeap forwards to the function of that name in internal/server.
func LimitHeap() { server.LimitHeap() }

// Loopback forwards to the function of that name in internal/server.
func Loopback(addr string) bool { return server.Loopback(addr) }

// RotatedSecret forwards to the function of that name in internal/server.
func RotatedSecret(dir string) (string, error) { return server.RotatedSecret(dir) }

// Start forwards to the function of that name in internal/server.
func Start(ctx context.Context, cfg Config) (*Server, error) { return server.Start(ctx, cfg) }
