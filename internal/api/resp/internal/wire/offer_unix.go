//go:build unix

package wire

import (
	"errors"
	"syscall"

	"github.com/raftcask/raftcask/internal/sys/rawtcp"
)

// writeNow writes parts to a socket until it accepts no more, and returns how many bytes it took.
func writeNow(fd uintptr, parts [][]byte) (taken int, err error) {
	for _, part := range parts {
		n, err := rawtcp.Write(fd, part)
		for errors.Is(err, syscall.EINTR) {
			n, err = rawtcp.Write(fd, part)
		}
		if errors.Is(err, syscall.EAGAIN) {
			return taken, nil
		}
		if err != nil {
			return taken, err
		}
		if taken += n; n < len(part) {
			return taken, nil
		}
	}
	return taken, nil
}
