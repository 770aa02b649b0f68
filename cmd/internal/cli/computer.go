package cli

import (
	"context"
	"errors"
	"os"
	"syscall"

	"github.com/raftcask/raftcask/internal/sys/host"
)

// Computer is where backup, restore, recover and salvage find their files and their network. The
// zero value is this machine. The simulation runs these commands on others.
type Computer struct{ host.Host }

type computerKey struct{}

// On returns a context for commands that run on the given computer.
func On(ctx context.Context, c Computer) context.Context {
	return context.WithValue(ctx, computerKey{}, c)
}

// ComputerOf returns the computer of a command.
func ComputerOf(ctx context.Context) *Computer {
	c, _ := ctx.Value(computerKey{}).(Computer)
	return &c
}

// IsReal reports whether the computer is this machine.
func (c *Computer) IsReal() bool { return c.FS == nil }

// IsDir reports whether a path is a directory. It returns an error if the path does not exist.
func (c *Computer) IsDir(path string) (bool, error) {
	if c.IsReal() {
		info, err := os.Stat(path)
		return err == nil && info.IsDir(), err
	}
	_, err := c.FS.List(path)
	if errors.Is(err, syscall.ENOTDIR) {
		return false, nil
	}
	return err == nil, err
}
