package netfault

import (
	"fmt"
	"net"
	"os"
	"syscall"
	"testing"
)

// A connection that is taken for another node's passes a cut.
func TestTwoCallersWithOnePortAreToldApart(t *testing.T) {
	var fd uintptr
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}, Control: func(_, _ string, c syscall.RawConn) error {
		return c.Control(func(s uintptr) {
			fd = s
			_ = syscall.SetsockoptInt(int(s), syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1) // otherwise the second dial fails
		})
	}}
	callers := map[net.Conn]string{}
	for range 2 {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = listener.Close() })
		caller, err := dialer.Dial("tcp", listener.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = caller.Close() })
		accepted, err := listener.Accept()
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = accepted.Close() })
		if callers[accepted], err = os.Readlink(fmt.Sprint("/proc/self/fd/", fd)); err != nil {
			t.Fatal(err)
		}
		dialer.LocalAddr = caller.LocalAddr()
	}
	for accepted, want := range callers {
		if got, err := OtherEnd(accepted); fmt.Sprintf("socket:[%s]", got) != want || !got.OpenIn("/proc/self") {
			t.Errorf("the caller is socket %s, %v; want %s", got, err, want)
		}
	}
}
