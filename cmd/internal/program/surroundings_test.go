package program

import (
	"errors"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/internal/rig"
)

func TestOnlySignalsThatMeanStopEndANode(t *testing.T) {
	node, port := startServe(t, t.TempDir())
	dev, ports := startDev(t, 1, "--log-level", "error")
	for p, port := range map[*process]int{node: port, dev: ports[0]} {
		for _, sig := range []syscall.Signal{
			syscall.SIGHUP, syscall.SIGPIPE, syscall.SIGUSR1, syscall.SIGUSR2, syscall.SIGALRM, syscall.SIGTTOU, syscall.SIGTTIN, syscall.SIGWINCH, syscall.SIGXFSZ,
		} {
			p.signal(sig)
		}
		mustRun(t, "set", "a", "b", "--addr", loopback(port))
		if code := p.stop(t); code != cli.ExitDone {
			t.Errorf("%s: exit code %d", p.cmd.Args[1], code)
		}
	}
}

func TestNodeStartsServesAndStopsWhileNobodyReadsItsOutput(t *testing.T) {
	for _, name := range []string{"serve/full", "serve/closed", "dev/full", "dev/closed"} {
		t.Run(name, func(t *testing.T) {
			r, w, err := os.Pipe()
			if err != nil {
				t.Fatal(err)
			}
			defer r.Close()
			defer w.Close()
			if strings.HasSuffix(name, "closed") {
				err = r.Close()
			} else if err = w.SetWriteDeadline(time.Now().Add(100 * time.Millisecond)); err == nil {
				_, _ = w.Write(make([]byte, 1<<20)) // ends at the deadline, with a full pipe
			}
			port := rig.FreeDevPort(t, 1)
			args := serveLine(t.TempDir(), "--resp-addr", loopback(port), "--log-level", "debug")
			if strings.HasPrefix(name, "dev") {
				args = []string{"dev", "--nodes", "1", "--resp-port", strconv.Itoa(port), "--dir", t.TempDir()}
			}
			cmd := exec.CommandContext(t.Context(), program, args...)
			cmd.Stdout, cmd.Stderr = w, w
			if err := errors.Join(err, cmd.Start()); err != nil {
				t.Fatal(err)
			}
			defer time.AfterFunc(testTimeout, func() { _ = cmd.Process.Kill() }).Stop()
			if code, _, stderr := raftcask(t, "", "set", "a", "b", "--addr", loopback(port), "--timeout", testTimeout.String()); code != cli.ExitDone {
				t.Error(stderr)
			}
			if err := errors.Join(cmd.Process.Signal(syscall.SIGTERM), cmd.Wait()); err != nil {
				t.Errorf("the stop: %v", err)
			}
		})
	}
}

func TestUnitRestartsANodeThatHasCrashed(t *testing.T) {
	unit, err := os.ReadFile("../../../deploy/raftcask.service")
	if err != nil {
		t.Fatal(err)
	}
	for _, line := range []string{"RestartPreventExitStatus=2", "LimitCORE=0", "RestrictAddressFamilies=.*AF_NETLINK"} {
		if !regexp.MustCompile("(?m)^" + line + "$").Match(unit) {
			t.Errorf("the unit lacks %s", line)
		}
	}
	cmd := exec.Command("sh", append([]string{"-c", `ulimit -c 0; exec "$@"`, "sh", program}, serveLine(t.TempDir(), "--log-level", "info")...)...)
	for _, m := range regexp.MustCompile(`(?m)^Environment=(GO.*)$`).FindAllSubmatch(unit, -1) {
		cmd.Env = append(cmd.Env, string(m[1]))
	}
	node := startCommand(t, "node is up", cmd)
	node.stderr.wait(t)
	node.signal(syscall.SIGABRT) // ends the process as a panic does
	if code := node.exit(t); code == cli.ExitUsage || code == cli.ExitDone {
		t.Errorf("exit code %d", code)
	}
}

func TestAlertsFire(t *testing.T) {
	if testing.Short() {
		t.Skip("needs promtool")
	}
	if out, err := exec.Command("promtool", "test", "rules", "testdata/alerts.yaml").CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
