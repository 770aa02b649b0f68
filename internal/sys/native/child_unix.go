//go:build unix

package native

import (
	"os"
	"os/exec"
	"syscall"
)

type bond struct {
	process *os.Process
	group   bool
	release func()
}

func (b *bond) start(cmd *exec.Cmd, tie Tie) (err error) {
	cmd.SysProcAttr.Setpgid = tie.Group
	b.release, err = startTied(cmd, tie)
	b.process, b.group = cmd.Process, tie.Group
	return err
}

// signal ignores the error for a child that has just ended.
func (b *bond) signal(sig syscall.Signal) {
	if b.group {
		_ = syscall.Kill(-b.process.Pid, sig)
	} else {
		_ = b.process.Signal(sig)
	}
}
