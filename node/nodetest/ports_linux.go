package nodetest

import (
	"net/netip"
	"syscall"
)

// holdPorts keeps the system from giving the ports of a stopped node to another test. It binds
// them, and does not listen, so connections are refused. If that fails, the port is probably still
// free at the next start.
func (m *member) holdPorts() {
	for _, addr := range m.ports {
		at, err := netip.ParseAddrPort(addr)
		if err != nil || !at.Addr().Is4() {
			continue
		}
		socket, err := newSocket()
		if err != nil {
			continue
		}
		m.held = append(m.held, socket)
		_ = syscall.SetsockoptInt(socket, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1) // closed connections linger
		_ = syscall.Bind(socket, &syscall.SockaddrInet4{Addr: at.Addr().As4(), Port: int(at.Port())})
	}
}

// newSocket returns a socket that no child process inherits.
func newSocket() (int, error) {
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	socket, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0)
	if err == nil {
		syscall.CloseOnExec(socket)
	}
	return socket, err
}

func (m *member) releasePorts() {
	for _, socket := range m.held {
		_ = syscall.Close(socket) // nothing was sent
	}
	m.held = nil
}
