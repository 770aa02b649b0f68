package netfault

import (
	"bufio"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// Socket is the inode of a TCP socket on this machine. A Source can find its process.
type Socket string

// SocketAt looks a local IPv4 address up in /proc/net/tcp, which writes it as little-endian hex.
func SocketAt(addr net.Addr) (Socket, error) {
	tcp, ok := addr.(*net.TCPAddr)
	if !ok || tcp.IP.To4() == nil {
		return "", fmt.Errorf("%s is not an IPv4 address of TCP", addr)
	}
	ip := tcp.IP.To4()
	want := fmt.Sprintf("%02X%02X%02X%02X:%04X", ip[3], ip[2], ip[1], ip[0], tcp.Port)
	file, err := os.Open("/proc/net/tcp")
	if err != nil {
		return "", err
	}
	defer func() { _ = file.Close() }() // the file was only read
	const localField, inodeField = 1, 9
	for scan := bufio.NewScanner(file); scan.Scan(); {
		if f := strings.Fields(scan.Text()); len(f) > inodeField && f[localField] == want {
			return Socket(f[inodeField]), nil
		}
	}
	return "", fmt.Errorf("no socket at %s", addr)
}

// OpenIn reports whether a process, given as /proc/PID, has the socket.
func (s Socket) OpenIn(process string) bool {
	files, _ := filepath.Glob(filepath.Join(process, "fd", "*")) // the pattern is good
	return slices.ContainsFunc(files, func(file string) bool {
		link, err := os.Readlink(file)
		return err == nil && link == "socket:["+string(s)+"]"
	})
}
