//go:build !unix

package rawtcp

import (
	"net"
	"os"
	"syscall"

	"github.com/raftcask/raftcask/internal/sys/native"
)

// conn is a TCP connection that tells its inlet when it reads.
type conn struct {
	*net.TCPConn
	raw syscall.RawConn
	in  struct{ inlet *Inlet }

	nonblocking bool // see nonblocker
}

func newConn(tcp *net.TCPConn, raw syscall.RawConn) *conn { return &conn{TCPConn: tcp, raw: raw} }

// Read first waits for input without taking it. Otherwise the kernel would move the input into p
// before this goroutine wakes, and Intake.Await would find it nowhere.
func (c *conn) Read(p []byte) (int, error) {
	if c.nonblocking && !c.readable() {
		return 0, os.ErrDeadlineExceeded
	}
	if inlet := c.in.inlet; inlet != nil && len(p) > 0 {
		waited := false
		_ = c.raw.Read(func(uintptr) (done bool) { // the read below meets the same error
			inlet.setReading(true)
			if waited || native.Readable(inlet.fd)[0] {
				return true
			}
			inlet.setReading(false)
			waited = true
			return false
		})
	}
	return c.TCPConn.Read(p)
}

// SetNonblocking implements nonblocker.
func (c *conn) SetNonblocking(on bool) { c.nonblocking = on }

// readable reports whether a read would return at once.
func (c *conn) readable() (ready bool) {
	err := c.raw.Control(func(fd uintptr) { ready = native.Readable(int32(fd))[0] })
	return ready || err != nil
}
