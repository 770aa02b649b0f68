package locked

import (
	"context"
	"os/exec"

	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/internal/sys/native"
)

// runGuarded needs no second process, because Windows kills the work if this one dies.
func runGuarded(work *exec.Cmd, permits <-chan permit) (outcome, error) {
	return supervise(func() (*native.Family, error) { return native.StartFamily(work) }, permits), nil
}

func serveAsGuard(context.Context, string, *exec.Cmd) error { return cli.Usagef(notForUsers) }

func findProgram(name string) (string, error) { return exec.LookPath(name) }
