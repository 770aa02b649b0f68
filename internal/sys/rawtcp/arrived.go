package rawtcp

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
)

// ReadArrived waits for input, and then fills p with as much as has arrived. A socket's own Read
// does that too, but the Read of TLS returns only one record, which often is only one command.
//
// Nobody else may read c meanwhile. If the connection below TLS comes neither from Wrap nor from a
// simulated network, ReadArrived is an ordinary Read.
func ReadArrived(c net.Conn, p []byte) (int, error) {
	n, err := c.Read(p)
	secure, ok := c.(*tls.Conn)
	if !ok || err != nil {
		return n, err
	}
	socket := nonblockerOf(secure)
	if socket == nil {
		return n, nil
	}
	socket.SetNonblocking(true)
	defer socket.SetNonblocking(false)
	for err == nil && n < len(p) {
		var more int
		more, err = secure.Read(p[n:])
		n += more
	}
	// As on a socket, the next read reports the end of the input, or a deadline that has passed.
	if errors.Is(err, os.ErrDeadlineExceeded) || errors.Is(err, io.EOF) {
		return n, nil
	}
	return n, err
}

// WithoutWaiting calls read, whose one read of c fails with os.ErrDeadlineExceeded if nothing has
// arrived. If c cannot be read in that way, WithoutWaiting returns errors.ErrUnsupported.
func WithoutWaiting(c net.Conn, read func() error) error {
	socket := nonblockerOf(c)
	if socket == nil {
		return errors.ErrUnsupported
	}
	socket.SetNonblocking(false) // it forgets that an earlier read has emptied it
	socket.SetNonblocking(true)
	defer socket.SetNonblocking(false)
	return read()
}

// nonblocker is a connection whose reads can fail instead of waiting for input. They fail with
// os.ErrDeadlineExceeded, which TLS survives even in the middle of a record. A real deadline would
// not do: once it has passed, a read does not return what has arrived either.
type nonblocker interface {
	// SetNonblocking affects only reads. Only the goroutine that reads may call it.
	SetNonblocking(on bool)
}

// nonblockerOf looks below the wrappers of a connection. It returns nil if it finds no nonblocker.
func nonblockerOf(c net.Conn) nonblocker {
	switch socket := c.(type) {
	case nonblocker:
		return socket
	case interface{ NetConn() net.Conn }:
		return nonblockerOf(socket.NetConn())
	}
	return nil
}
