//go:build unix && !linux

package native

import (
	"fmt"
	"os/exec"
	"syscall"
)

// watchScript reads the arguments of kill, and then waits for a line that releases it. If this
// process dies first, the pipe ends without that line.
const watchScript = `trap '' HUP INT TERM; read signal target || exit; read released || kill "$signal" "$target"`

// startTied leaves the signal to a shell, because these kernels cannot send it.
func startTied(cmd *exec.Cmd, tie Tie) (release func(), _ error) {
	watcher := exec.Command("/bin/sh", "-c", watchScript)
	watcher.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // so it survives a kill of our group
	pipe, err := watcher.StdinPipe()
	if err == nil {
		err = watcher.Start()
	}
	if err != nil {
		return nil, fmt.Errorf("start the shell that watches %s: %w", cmd.Path, err)
	}
	end := func() {
		_ = pipe.Close()   // it buffers nothing
		_ = watcher.Wait() // its exit code means nothing
	}
	if err := cmd.Start(); err != nil {
		end()
		return nil, err
	}
	target := cmd.Process.Pid
	if tie.Group {
		target = -target
	}
	fmt.Fprintln(pipe, -int(tie.OnDeath), target)
	return func() {
		fmt.Fprintln(pipe)
		end()
	}, nil
}
