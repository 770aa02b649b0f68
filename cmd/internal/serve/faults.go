//go:build faults

package serve

import (
	"fmt"
	"os"
	"time"

	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/internal/sys/vfs"
	"github.com/raftcask/raftcask/internal/sys/vfs/diskfault"
)

// clock is the clock for expiry times. The integration tests make it jump.
var clock = time.Now

// init replaces the disk and the clock by those of package diskfault, if the environment asks for
// it. Only the binary that the integration tests build with the tag "faults" contains this file.
func init() {
	settings, sick, err := diskfault.FromEnv(os.Getenv)
	if err == nil && sick {
		err = makeSick(settings)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "raftcask: faults:", err)
		os.Exit(cli.ExitUsage)
	}
}

func makeSick(settings diskfault.Settings) error {
	machine, err := diskfault.Start(vfs.OS(), settings)
	if err != nil {
		return err
	}
	vfs.ReplaceOS(machine.Disk())
	clock = machine.Now
	return nil
}
