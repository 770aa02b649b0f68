package locked

import "syscall"

// childAttributes lets the kernel kill the program if raftcask dies, because nobody renews the lock
// then.
func childAttributes(group bool) *syscall.SysProcAttr {
	return &syscall.SysProcAttr{Setpgid: group, Pdeathsig: syscall.SIGKILL}
}
