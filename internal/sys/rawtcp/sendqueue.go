package rawtcp

import (
	"net"
	"syscall"
	"time"
)

// SendQueue describes the bytes that were written to a socket, and that the other end may lack.
type SendQueue struct {
	Bytes  int  // not acknowledged; on a Unix socket, the memory of what is not read
	Silent bool // the other machine owes an acknowledgement; otherwise its program does not read
	Reset  bool // the other end has broken the connection
	Ended  bool // The other end has closed its side. Only a Unix socket tells.

	// InputAge is the time since the last data arrived, whether or not it was read. Only TCP tells.
	InputAge time.Duration
	// Unheard is the time since the last packet arrived, such as the answer to a keep-alive. Only
	// TCP tells.
	Unheard time.Duration
}

// SendQueueOf returns false if c is closed. Where the system does not tell, the queue is empty.
func SendQueueOf(c net.Conn) (q SendQueue, open bool) {
	switch socket := c.(type) {
	case interface{ SendQueue() (SendQueue, bool) }: // a simulated network
		return socket.SendQueue()
	case interface{ NetConn() net.Conn }:
		return SendQueueOf(socket.NetConn())
	case syscall.Conn:
		raw, err := socket.SyscallConn()
		if err == nil {
			local := c.LocalAddr().Network() == "unix"
			err = raw.Control(func(fd uintptr) { q = sendQueue(int(fd), local) })
		}
		return q, err == nil
	}
	return q, true
}

// PeerHasClosed reports whether the other end has closed its side of c or has broken it, even if
// input is still unread. It is false where the system does not tell.
func PeerHasClosed(c net.Conn) (closed bool) {
	switch socket := c.(type) {
	case interface{ PeerHasClosed() bool }: // a simulated network
		return socket.PeerHasClosed()
	case interface{ NetConn() net.Conn }:
		return PeerHasClosed(socket.NetConn())
	case syscall.Conn:
		if raw, err := socket.SyscallConn(); err == nil {
			_ = raw.Control(func(fd uintptr) { closed = peerHasClosed(int(fd)) }) // it fails only if c is closed
		}
	}
	return closed
}
