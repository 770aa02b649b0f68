package rawtcp

import "golang.org/x/sys/unix"

func setCork(fd, on int) (done bool) {
	return unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_CORK, on) == nil
}
