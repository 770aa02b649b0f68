package rawtcp

import (
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"syscall"
)

// poller tells which sockets have had input. Nobody ever waits in it.
type poller struct {
	fd      int // negative after close
	events  [64]syscall.EpollEvent
	reports atomic.Uint64 // how often events was filled
}

func newPoller(*sync.Map) *poller {
	fd, err := syscall.EpollCreate1(syscall.EPOLL_CLOEXEC)
	if err != nil {
		return nil
	}
	return &poller{fd: fd}
}

// Add returns the inlet for a connection of Wrap that nobody reads yet. It returns nil for other
// connections, and if the kernel has no room.
func (in *Intake) Add(c net.Conn) (inlet *Inlet) {
	wrapped, ok := c.(*conn)
	if !ok || in.poller == nil {
		return nil
	}
	_ = wrapped.raw.Control(func(fd uintptr) { // fails only on a closed connection
		// The kernel reports an edge only if the socket is still ready for something. With EPOLLOUT,
		// it also reports input that has been read meanwhile.
		const edges = 1 << 31 // EPOLLET, which package syscall has as a negative number
		event := syscall.EpollEvent{Events: syscall.EPOLLIN | syscall.EPOLLOUT | edges, Fd: int32(fd)}
		err := syscall.EpollCtl(in.poller.fd, syscall.EPOLL_CTL_ADD, int(fd), &event)
		if err == nil || errors.Is(err, syscall.EEXIST) { // the socket may have had an inlet before
			inlet = in.attach(wrapped, event.Fd)
		}
	})
	return inlet
}

// maxRounds limits active under a load that makes sockets ready as fast as it can list them.
const maxRounds = 256

// active yields the sockets that have had input since its last call, and whether some is unread.
func (p *poller) active(yield func(fd int32, unread bool) bool) {
	for round := 0; p != nil && p.fd >= 0 && round < maxRounds; round++ {
		n, _ := syscall.EpollWait(p.fd, p.events[:], 0) // does not wait, so no signal interrupts it
		p.reports.Add(1)
		for _, event := range p.events[:max(n, 0)] {
			if !yield(event.Fd, event.Events&syscall.EPOLLIN != 0) {
				return
			}
		}
		if n < len(p.events) {
			return
		}
	}
}

func (p *poller) close() {
	if p != nil && p.fd >= 0 {
		_ = syscall.Close(p.fd) // it has no data to lose
		p.fd = -1
	}
}
