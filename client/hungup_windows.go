package client

// Package native has the same calls, but the SDK would link another module with it.

import (
	"syscall"
	"unsafe"
)

const errReset = syscall.WSAECONNRESET

var poll = syscall.NewLazyDLL("ws2_32.dll").NewProc("WSAPoll")

// hangUpCheck is described in hungup_unix.go.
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
