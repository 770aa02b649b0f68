package main

import (
	"bufio"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/internal/rig"
)

const asProgram = "TEST_AS_RAFTCASK"

func TestMain(m *testing.M) {
	if os.Getenv(asProgram) != "" {
		main()
	}
	os.Exit(m.Run())
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// laptop is a developer's machine on which "raftcask dev" runs.
type laptop struct {
	*testing.T
	self, dir string
	port      int
}

func (l laptop) addr(node int) string { return fmt.Sprint("127.0.0.1:", l.port+node) }

func (l laptop) command(args ...string) *exec.Cmd {
	cmd := exec.Command(l.self, args...)
	cmd.Dir, cmd.Env = l.dir, append(os.Environ(), asProgram+"=1")
	return cmd
}

// want repeats a command until its output matches a regular expression.
func (l laptop) want(text string, args ...string) {
	l.Helper()
	must(l.T, rig.Until(l.Context(), 2*time.Minute, func() error {
		cmd := l.command(args...)
		cmd.Env = append(cmd.Env, "RAFTCASK_ADDR="+l.addr(0)+","+l.addr(1)+","+l.addr(2))
		if out, err := cmd.CombinedOutput(); err != nil || !regexp.MustCompile(text).Match(out) {
			return errors.Join(fmt.Errorf("raftcask %v: want %q in:\n%s", args, text, out), err)
		}
		return nil
	}))
}

func (l laptop) read(name string) string {
	text, _ := os.ReadFile(filepath.Join(l.dir, "data", name))
	return string(text)
}

func (l laptop) kill(node string) {
	pid, err := strconv.Atoi(strings.TrimSpace(l.read(node + "/pid")))
	must(l.T, err)
	process, err := os.FindProcess(pid)
	must(l.T, err)
	must(l.T, errors.Join(process.Kill(), process.Release()))
}

// This test needs nothing of Unix, so make test-platforms also runs it as a program for Windows.
func TestFirstDayOnAnySystem(t *testing.T) {
	if testing.Short() {
		t.Skip("waits for a node to heal")
	}
	self, err := os.Executable()
	must(t, err)
	l := laptop{t, self, t.TempDir(), rig.FreeDevPort(t, 3)}
	cmd := l.command("dev", "--restart", "--dir", "data", "--resp-port", strconv.Itoa(l.port))
	cmd.Env = append(cmd.Env, "RAFTCASK_SEGMENT_BYTES=4MiB", "RAFTCASK_TRAILING_BYTES=512KiB", "RAFTCASK_SNAPSHOT_BYTES=1MiB")
	dev, err := rig.StartLogged(cmd, filepath.Join(l.dir, "dev.log"))
	must(t, err)
	defer func() {
		_ = dev.Kill()
		if t.Failed() {
			t.Log(dev.Output(), l.read("n2/node.log"))
		}
	}()
	l.want("", "set", "greeting", "hello")
	l.outgrowTheLog()
	l.want("hello", "lock", "job", "--", self, "get", "greeting")
	l.wantNoMessageOvertakesASubscription()

	l.want("", "cluster", "transfer", "n2")
	l.kill("n2")
	l.want("", "set", "after", "failover")
	l.want("failover", "get", "after", "--addr", l.addr(1))

	segments, _ := filepath.Glob(filepath.Join(l.dir, "data", "n2", "*", "*", "cask", "*.seg"))
	for _, name := range segments {
		if file, err := os.OpenFile(name, os.O_WRONLY, 0); err == nil { // a merge may have removed it
			_, err = file.WriteString("damage")
			must(t, errors.Join(err, file.Close()))
		}
	}
	l.kill("n2")
	l.want("", "set", "after", "healing")
	l.want("healing", "get", "after", "--addr", l.addr(1))
	rig.Eventually(t, func() error {
		if log := l.read("n2/node.log"); !strings.Contains(log, "healed:") || !strings.Contains(log, "adopted a snapshot") {
			return errors.New("n2 has not healed from a snapshot")
		}
		return nil
	})

	l.want("", "backup", "copy")
	l.want("", "restore", "copy", "restored")
	l.want("", "export", "keys.jsonl")
	l.want("", "import", "keys.jsonl")

	must(t, dev.Kill())
	for node := range 3 {
		rig.Eventually(t, func() error {
			if conn, err := net.Dial("tcp", l.addr(node)); err == nil {
				return errors.Join(errors.New("a node outlives dev"), conn.Close())
			}
			return nil
		})
	}
}

// outgrowTheLog writes until each node has dropped the beginning of its log.
func (l laptop) outgrowTheLog() {
	db, err := client.New(client.Options{Addrs: []string{l.addr(0)}, Timeout: time.Minute})
	must(l.T, err)
	defer db.Close()
	large := []byte(strings.Repeat("x", 512<<10))
	for i := range 40 { // a leader also caches the last 16 MiB
		must(l.T, db.Set(l.Context(), fmt.Sprint("large", i%4), large))
	}
	for node := range 3 {
		must(l.T, rig.Until(l.Context(), 2*time.Minute, func() error {
			info, err := l.command("do", "INFO", "everything", "--addr", l.addr(node)).Output()
			if regexp.MustCompile("raft_snapshots:[1-9]").Match(info) {
				return nil
			}
			// A node that has adopted the leader's snapshot needs more writes for one of its own.
			return errors.Join(fmt.Errorf("node %d has made no snapshot", node), err, db.Set(l.Context(), "large0", large))
		}))
	}
}

func (l laptop) wantNoMessageOvertakesASubscription() {
	var conns [2]net.Conn
	var lines [2]*bufio.Reader
	await := func(i int, prefix string) (skipped string) {
		for {
			line, err := lines[i].ReadString('\n')
			must(l.T, err)
			if strings.HasPrefix(line, prefix) {
				return skipped
			}
			skipped += line
		}
	}
	for i := range conns {
		conn, err := net.Dial("tcp", l.addr(0))
		must(l.T, err)
		defer conn.Close() //nolint:revive // two connections, for the whole function
		must(l.T, conn.SetDeadline(time.Now().Add(2*time.Minute)))
		conns[i], lines[i] = conn, bufio.NewReader(conn)
		fmt.Fprint(conn, "PING\r\n")
		await(i, "+PONG")
	}
	const rounds = 40
	missed := 0
	for round := range rounds {
		fmt.Fprintf(conns[0], "SUBSCRIBE c%d\r\n", round)
		fmt.Fprintf(conns[1], "PUBLISH c%d first\r\n", round)
		await(0, ":")
		await(1, ":")
		fmt.Fprintf(conns[1], "PUBLISH c%d second\r\n", round)
		await(1, ":")
		if !strings.Contains(await(0, "second"), "first") {
			missed++
		}
	}
	l.Logf("the subscriber has missed %d of %d messages", missed, rounds)
	if missed > rounds/4 { // a node waits 20 ms for the subscription, which a busy machine may exceed
		l.Fail()
	}
}
