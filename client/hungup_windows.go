package client

// Package native has the same system calls. They are repeated here, because importing it would add
// a module to every program that uses the SDK.

import (
	"syscall"
	"unsafe"
)

// errReset is the system's error for a connection that the other side has reset.
const errReset = syscall.WSAECONNRESET

var poll = syscall.NewLazyDLL("ws2_32.dll").NewProc("WSAPoll")

// hangUpCheck returns a function that asks the system, without waiting, whether an idle connection
// has anything to read: its end, or a farewell. If the system cannot tell, hangUpCheck returns nil.
func hangUpCheck(conn any) func() bool {
	sock, ok := conn.(syscall.Conn)
	if !ok {
		return nil
	}
	raw, err := sock.SyscallConn()
	if err != nil {
		return nil
	}
	return func() bool {
		polled := struct {
			socket         uintptr
			wanted, events int16
		}{wanted: 0x100} // POLLRDNORM
		err := raw.Control(func(socket uintptr) {
			polled.socket = socket
			_, _, _ = poll.Call(uintptr(unsafe.Pointer(&polled)), 1, 0) // after an error there are no events
		})
		return err != nil || polled.events != 0
	}
}
