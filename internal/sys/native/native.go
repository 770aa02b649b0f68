// Package native has what Linux, other Unix systems and Windows do differently: errors, open files,
// child processes, sockets, terminals, and the size of the memory.
//
//	child, err := native.Start(cmd, native.Tie{Group: true}) // it ends with this process
//	defer child.Release()
//	child.Signal(syscall.SIGTERM)
//	err = child.Wait()
//
// Fast paths that only Linux has, such as memory maps and epoll, stay in the packages that use them.
package native

import (
	"cmp"
	"os/exec"
	"runtime"
	"syscall"
)

// Tie says how a child is bound to this process.
type Tie struct {
	// Group gives the child a process group of its own. Child.Signal then reaches its children too,
	// and Ctrl-C does not. It cannot read from the terminal. On Windows, Group is always on.
	Group bool
	// OnDeath is the signal that the child gets if this process dies; default SIGKILL. Windows always
	// kills the child.
	OnDeath syscall.Signal
}

// Child is a process that does not outlive this one.
type Child struct {
	bond
	ended chan struct{}
	err   error // of exec.Cmd.Wait; valid when ended is closed
}

// Start starts a command. The caller must call Release after Wait.
func Start(cmd *exec.Cmd, tie Tie) (*Child, error) {
	tie.OnDeath = cmp.Or(tie.OnDeath, syscall.SIGKILL)
	cmd.SysProcAttr = cmp.Or(cmd.SysProcAttr, &syscall.SysProcAttr{})
	c := &Child{ended: make(chan struct{})}
	started := make(chan error, 1)
	go func() {
		// Linux signals the child when the thread that has started it ends. So this goroutine keeps
		// its thread for as long as the child lives.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		err := c.start(cmd, tie)
		started <- err
		if err == nil {
			c.err = cmd.Wait()
			close(c.ended)
		}
	}()
	if err := <-started; err != nil {
		return nil, err
	}
	return c, nil
}

// Wait waits for the child's end, and returns the result of exec.Cmd.Wait.
func (c *Child) Wait() error {
	<-c.ended
	return c.err
}

// Signal sends SIGTERM or SIGKILL. On Windows, SIGTERM is Ctrl-Break, or kills a child that has no
// console.
func (c *Child) Signal(sig syscall.Signal) { c.signal(sig) }

// Release frees what the tie needs. Processes that the child has left behind keep running.
func (c *Child) Release() { c.release() }
