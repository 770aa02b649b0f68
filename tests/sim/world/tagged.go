//go:build simulation

package world

import (
	"github.com/raftcask/raftcask/cmd/simulation"
	"github.com/raftcask/raftcask/internal/sys/threshold"
)

var (
	commandLine      = simulation.Run
	shrinkThresholds = threshold.Shrink
)
