//go:build simulation

package world

import "github.com/raftcask/raftcask/cmd/simulation"

var commandLine = simulation.Run
