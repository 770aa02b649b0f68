package dev

import "syscall"

// childAttributes gives a node a process group of its own. So Ctrl-C reaches only dev, which then
// stops the nodes. If dev dies for any reason, the kernel kills the nodes.
func childAttributes() *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
}
