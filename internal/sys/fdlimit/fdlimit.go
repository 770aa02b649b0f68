// Package fdlimit keeps file descriptors free for the disk. A node that cannot create a file must
// stop; a node that refuses a client can continue.
//
//	if fdlimit.Left(conn) < fdlimit.Reserve() { … refuse it … }
package fdlimit

import (
	"crypto/tls"
	"net"
	"syscall"
)

// maxReserve is enough for the files of another 64 GB of data, for merges and snapshots, and for
// the connections to other nodes.
const maxReserve = 256

// Reserve returns how many descriptors clients must leave to the rest of the process.
func Reserve() int { return min(Max()/4, maxReserve) }

// Left returns how many descriptors the process can still open. conn must be a new connection. The
// system always assigns the lowest free number, so the number of a new connection tells how many
// descriptors are in use. If conn is not a socket, the result is Max.
func Left(conn net.Conn) int {
	left := Max()
	if t, ok := conn.(*tls.Conn); ok {
		conn = t.NetConn()
	}
	socket, ok := conn.(syscall.Conn)
	if !ok {
		return left
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return left // closed already
	}
	_ = raw.Control(func(fd uintptr) { left -= int(fd) + 1 }) // fails only on a closed connection
	return left
}
