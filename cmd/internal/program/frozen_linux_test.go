package program

import (
	"bufio"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/rig"
	"github.com/raftcask/raftcask/internal/sys/certs/certtest"
	"github.com/raftcask/raftcask/internal/sys/vfs/vfstest"
)

// The data, the log and the Unix socket are all on the frozen volume.
func TestFrozenDiskHoldsNoClient(t *testing.T) {
	for _, c := range []struct {
		name, stopTimeout string
		signals           []syscall.Signal
	}{
		{"it gives up", "1h", nil},
		{"stop timeout", "1s", []syscall.Signal{syscall.SIGTERM}},
		{"second signal", "1h", []syscall.Signal{syscall.SIGINT, syscall.SIGTERM}},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			volume := vfstest.NewVolume(t, "ext4", 128<<20)
			socket := filepath.Join(volume.Root, "s")
			pair := certtest.Authority(t).Issue(t, "node", 0, certtest.Year)
			args := []string{
				"-c", `exec "$@" 2>"$0"/log`, volume.Root, program, "serve", "--data", filepath.Join(volume.Root, "data"), "--segment-bytes", "1MiB",
				"--stop-timeout", c.stopTimeout, "--plain-addr", "unix://" + socket, "--tls-cert", pair.Cert, "--tls-key", pair.Key,
			}
			ports := map[string]string{}
			for _, name := range []string{"resp", "sentinel", "http", "etcd", "peer", "gossip"} {
				ports[name] = rig.FreeAddr(t)
				args = append(args, "--"+name+"-addr", ports[name])
			}
			node := startCommand(t, "", exec.Command("sh", args...))
			secure := func(port string) func() (net.Conn, error) {
				return func() (net.Conn, error) { return tls.Dial("tcp", ports[port], &tls.Config{InsecureSkipVerify: true}) }
			}
			unix := func() (net.Conn, error) { return net.Dial("unix", socket) }
			writer := servedConn(t, unix, "SET a 1\r\n", "+OK")
			clients := []net.Conn{
				writer,
				servedConn(t, secure("resp"), "PING\r\nBLPOP jobs 0\r\n", "+PONG"),
				servedConn(t, secure("sentinel"), "SUBSCRIBE +switch-master\r\n", "*3"),
				servedConn(t, secure("http"), "GET /readyz HTTP/1.1\r\nHost: localhost\r\n\r\n", "HTTP"),
				servedConn(t, secure("etcd"), "GET /version HTTP/1.1\r\nHost: localhost\r\n\r\n", "HTTP"),
			}

			thaw := volume.Freeze()
			fmt.Fprint(writer, "SET a 2\r\n")
			rig.Holds(t, "a thread waits for the disk", func() bool { return waitsForDisk(node.cmd.Process.Pid) })
			for _, sig := range c.signals {
				node.signal(sig)
			}
			deadline := time.Now().Add(time.Minute)
			for i, conn := range clients {
				_ = conn.SetDeadline(deadline)
				if rest, err := io.ReadAll(conn); errors.Is(err, os.ErrDeadlineExceeded) || strings.Contains(string(rest), "+OK") {
					t.Fatalf("client %d got %q, %v", i, rest, err)
				}
			}
			rig.Holds(t, "the Unix socket refuses clients", func() bool { return refuses("unix", socket) })
			for name, addr := range ports {
				rig.Holds(t, "the port for "+name+" refuses clients", func() bool { return refuses("tcp", addr) })
			}
			rig.Holds(t, "the process tries to exit", func() bool { return hasExitingThread(node.cmd.Process.Pid) })
			thaw()
			if code := node.exit(t); code == 0 {
				t.Error("the exit code reports a graceful stop")
			}
		})
	}
}

// servedConn returns a connection on which the answer to a request has begun with want.
func servedConn(t *testing.T, dial func() (net.Conn, error), request, want string) (served net.Conn) {
	t.Helper()
	rig.Eventually(t, func() error {
		conn, err := dial()
		if err != nil {
			return err
		}
		t.Cleanup(func() { conn.Close() })
		_ = conn.SetDeadline(time.Now().Add(time.Minute))
		fmt.Fprint(conn, request)
		if line, err := bufio.NewReader(conn).ReadString('\n'); !strings.HasPrefix(line, want) {
			return errors.Join(err, fmt.Errorf("%q got %q", request, line))
		}
		served = conn
		return nil
	})
	return served
}

func refuses(network, addr string) bool {
	conn, err := net.DialTimeout(network, addr, time.Second)
	if err == nil {
		conn.Close()
	}
	return errors.Is(err, syscall.ECONNREFUSED)
}

func waitsForDisk(pid int) bool { return anyThreadHas(pid, "State:\tD") }

// hasExitingThread looks for the SIGKILL that an exit leaves pending at threads that cannot end.
func hasExitingThread(pid int) bool { return anyThreadHas(pid, `SigPnd:\t\w*100\n`) }

func anyThreadHas(pid int, pattern string) bool {
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/status", pid))
	return slices.ContainsFunc(threads, func(path string) bool {
		status, _ := os.ReadFile(path) // the thread may have ended
		return regexp.MustCompile(pattern).Match(status)
	})
}
