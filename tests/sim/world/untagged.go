//go:build !simulation

package world

import (
	"context"
	"io"

	"github.com/raftcask/raftcask/internal/sys/host"
)

// These functions let tools check this package without the build tag.

func shrinkThresholds(uint64) {}

func commandLine(context.Context, host.Host, []string, io.Reader, io.Writer, io.Writer) int {
	panic(`the product was built without the tag "simulation"`)
}
