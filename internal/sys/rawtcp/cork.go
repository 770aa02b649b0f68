package rawtcp

import (
	"net"
	"syscall"
)

// Cork holds back short writes to c, so that they leave in one packet when the caller calls uncork,
// or closes the sending side. The kernel holds them for 200 ms at most. Cork returns false unless c
// is a TCP connection of Linux.
func Cork(c net.Conn) (uncork func(), ok bool) {
	socket, ok := Socket(c).(syscall.Conn)
	if !ok {
		return nil, false
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return nil, false
	}
	set := func(on int) (done bool) {
		_ = raw.Control(func(fd uintptr) { done = setCork(int(fd), on) }) // it fails only if c is closed
		return done
	}
	return func() { set(0) }, set(1)
}
