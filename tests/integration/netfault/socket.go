package netfault

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// Socket is the inode of a TCP socket on this machine. A Source can find its process.
type Socket string

// OtherEnd returns the socket at the other end of an IPv4 connection within this machine. One address
// does not name a socket: Linux gives one port to several connections with different destinations.
func OtherEnd(conn net.Conn) (Socket, error) {
	local, remote := tableForm(conn.RemoteAddr()), tableForm(conn.LocalAddr())
	for range 3 { // a table that changes while it is read can lack a line
		table, err := os.ReadFile("/proc/net/tcp")
		if err != nil {
			return "", err
		}
		const inodeField = 7 // after the two addresses
		for line := range strings.Lines(string(table)) {
			_, rest, found := strings.Cut(line, ": "+local+" "+remote+" ")
			if fields := strings.Fields(rest); found && len(fields) >= inodeField {
				return Socket(fields[inodeField-1]), nil
			}
		}
	}
	return "", fmt.Errorf("no socket from %s to %s", conn.RemoteAddr(), conn.LocalAddr())
}

// tableForm writes an address as /proc/net/tcp does, in little-endian hex.
func tableForm(addr net.Addr) string {
	tcp, ok := addr.(*net.TCPAddr)
	if !ok || tcp.IP.To4() == nil {
		return addr.String() // matches no line
	}
	ip := tcp.IP.To4()
	return fmt.Sprintf("%02X%02X%02X%02X:%04X", ip[3], ip[2], ip[1], ip[0], tcp.Port)
}

// OpenIn reports whether a process, given as /proc/PID, has the socket.
func (s Socket) OpenIn(process string) bool {
	files, _ := filepath.Glob(filepath.Join(process, "fd", "*")) // the pattern is good
	return slices.ContainsFunc(files, func(file string) bool {
		link, err := os.Readlink(file)
		return err == nil && link == "socket:["+string(s)+"]"
	})
}
