//go:build !linux

package rawtcp

import (
	"net"
	"sync"
	"sync/atomic"

	"github.com/raftcask/raftcask/internal/sys/native"
)

// poller asks about all sockets each time, so its cost grows with their number.
type poller struct {
	inlets  *sync.Map
	reports atomic.Uint64 // how often it has asked
}

func newPoller(inlets *sync.Map) *poller { return &poller{inlets: inlets} }

// Add returns the inlet for a connection of Wrap that nobody reads yet. It returns nil for other
// connections.
func (in *Intake) Add(c net.Conn) (inlet *Inlet) {
	if wrapped, ok := c.(*conn); ok {
		_ = wrapped.raw.Control(func(fd uintptr) { inlet = in.attach(wrapped, int32(fd)) }) // fails only on a closed connection
	}
	return inlet
}

// active yields all sockets, and whether each has unread input.
func (p *poller) active(yield func(fd int32, unread bool) bool) {
	var sockets []int32
	for key := range p.inlets.Range {
		if fd, ok := key.(int32); ok {
			sockets = append(sockets, fd)
		}
	}
	unread := native.Readable(sockets...)
	p.reports.Add(1)
	for i, fd := range sockets {
		if !yield(fd, unread[i]) {
			return
		}
	}
}

func (*poller) close() {}
