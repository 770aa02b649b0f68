package native

import (
	"bufio"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"
)

// role returns this program as a parent, or as a child that holds a connection while it lives.
func role(name, addr string) *exec.Cmd {
	self, _ := os.Executable()
	cmd := exec.Command(self)
	cmd.Env = append(os.Environ(), "NATIVE_ROLE="+name, "NATIVE_ADDR="+addr)
	return cmd
}

func TestMain(m *testing.M) {
	switch name, addr := os.Getenv("NATIVE_ROLE"), os.Getenv("NATIVE_ADDR"); name {
	case "":
		os.Exit(m.Run())
	case "child":
		if conn, err := net.Dial("tcp", addr); err == nil {
			_, _ = conn.Read(make([]byte, 1))
		}
	case "script":
		fmt.Println("started")
		_ = role("child", addr).Run()
	default:
		if child, err := Start(role("child", addr), Tie{Group: name == "parent of a group"}); err == nil {
			fmt.Println("started")
			_ = child.Wait()
			child.Release()
		}
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestChildrenEndWithTheirKilledParent(t *testing.T) {
	for _, name := range []string{"parent", "parent of a group", "script"} {
		port, err := net.Listen("tcp", "127.0.0.1:0")
		must(t, err)
		cmd := role(name, port.Addr().String())
		out, err := cmd.StdoutPipe()
		must(t, err)
		parent, err := Start(cmd, Tie{Group: true})
		must(t, err)
		_, err = bufio.NewReader(out).ReadString('\n')
		must(t, err)
		child, err := port.Accept()
		must(t, err)
		if name == "script" { // it has not tied its child
			parent.Signal(syscall.SIGKILL)
		} else {
			must(t, cmd.Process.Kill())
		}
		must(t, child.SetDeadline(time.Now().Add(time.Minute)))
		if _, err := child.Read(make([]byte, 1)); os.IsTimeout(err) {
			t.Errorf("the child of a killed %s lives on", name)
		}
		if parent.Wait() == nil || !HasEnded(cmd.Process.Pid) || HasEnded(os.Getpid()) {
			t.Errorf("the end of a %s is not reported", name)
		}
		parent.Release()
		child.Close()
		port.Close()
	}
}

func TestShellGetsItsLineUnchanged(t *testing.T) {
	out, err := Shell(t.Context(), `echo "a  b"&& echo c`).Output()
	if got := strings.NewReplacer(`"`, "", "\r", "").Replace(string(out)); got != "a  b\nc\n" {
		t.Errorf("got %q, %v", out, err)
	}
}
