//go:build unix

package client

import "syscall"

// hangUpCheck returns a function that asks the system whether an idle connection has anything to
// read: its end, or a farewell. If the system cannot tell, hangUpCheck returns nil.
func hangUpCheck(conn any) func() bool {
	sock, ok := conn.(syscall.Conn)
	if !ok {
		return nil
	}
	raw, err := sock.SyscallConn()
	if err != nil {
		return nil
	}
	var pending bool
	var one [1]byte
	peek := func(fd uintptr) {
		_, _, err := syscall.Recvfrom(int(fd), one[:], syscall.MSG_PEEK|syscall.MSG_DONTWAIT)
		pending = err != syscall.EAGAIN && err != syscall.EINTR
	}
	return func() bool {
		pending = false
		return raw.Control(peek) != nil || pending
	}
}

const errReset = syscall.ECONNRESET
