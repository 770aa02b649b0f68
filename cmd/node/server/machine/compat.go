// Package machine keeps the names that releases 0.2 and 0.3 offered under this path.
//
// This package is a part of the server, and is not meant for applications. They use the packages
// client, bitcask and node.
//
// Deprecated: Run "raftcask serve", and reach the node through package client.
package machine

import (
	"github.com/raftcask/raftcask/internal/sys/machine"
)

type (
	// Space is deprecated with its package.
	Space = machine.Space
)

// CPUSeconds forwards to the function of that name in internal/sys/machine.
func CPUSeconds() (system, user float64) { return machine.CPUSeconds() }

// HeapBytes forwards to the function of that name in internal/sys/machine.
func HeapBytes() int64 { return machine.HeapBytes() }

// ResidentBytes forwards to the function of that name in internal/sys/machine.
func ResidentBytes() (now, peak int64) { return machine.ResidentBytes() }

// SpaceOf forwards to the function of that name in internal/sys/machine.
func SpaceOf(dir string) Space { return machine.SpaceOf(dir) }
