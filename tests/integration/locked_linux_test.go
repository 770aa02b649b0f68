package integration

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/raftcask/raftcask/internal/rig"
	"github.com/raftcask/raftcask/tests/integration/harness"
)

// lockedWork survives all signals but SIGKILL, and ends when its file is removed.
const lockedWork = `exec 2> /dev/null
trap "" HUP INT QUIT
trap "touch $1.term" TERM
echo $$ > $1
while [ -e $1 ]; do sleep 0.2; done
touch $1.finished`

// lockedFamily runs lockedWork as an orphan, as a daemon, in another group, and as a plain child.
const lockedFamily = `(sh work orphan &); setsid -f sh work daemon; timeout 600 sh work group & sh work child; true`

var lockedMembers = []string{"orphan", "daemon", "group", "child"}

// lockedScript is a script that a shell has started under "raftcask lock".
type lockedScript struct {
	*testing.T
	node          *harness.Node
	dir           string
	keyboard      *os.File
	holder, guard int
}

// startLockedScript runs the words in before with "raftcask lock" as their arguments.
func startLockedScript(t *testing.T, n *harness.Node, terminal bool, script string, before ...string) *lockedScript {
	s := &lockedScript{T: t, node: n, dir: t.TempDir()}
	s.must(os.WriteFile(filepath.Join(s.dir, "work"), []byte(lockedWork), 0o600))
	script = `echo $PPID > guard; cut -d " " -f 4 /proc/$PPID/stat > holder; ` + script
	// The tests may run as a background job, which ignores SIGINT.
	args := []string{"env", "--default-signal", n.Command().Path, "lock", t.Name(), "--addr", n.Resp, "--ttl", "4s", "--", "sh", "-c", script}
	args = append(before, args...)
	cmd := exec.Command(args[0], args[1:]...)
	if terminal {
		cmd = exec.Command("bash", append([]string{"-mc", `trap : INT; "$@"; echo $? > code; read; fg; echo $? > resumed`, "bash"}, args...)...)
		tty := s.openTerminal()
		defer tty.Close()
		cmd.Stdin, cmd.Stdout, cmd.Stderr = tty, tty, tty
	}
	cmd.Dir = s.dir
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: terminal}
	s.must(cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Process.Kill() // it may have ended
		_ = cmd.Wait()
	})
	s.holder = s.number("holder")
	s.guard = s.number("guard")
	return s
}

func (s *lockedScript) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *lockedScript) openTerminal() *os.File {
	var err error
	s.keyboard, err = os.OpenFile("/dev/ptmx", os.O_RDWR|syscall.O_NOCTTY, 0)
	s.must(err)
	s.Cleanup(func() { s.keyboard.Close() })
	s.must(unix.IoctlSetPointerInt(int(s.keyboard.Fd()), unix.TIOCSPTLCK, 0))
	number, err := unix.IoctlGetInt(int(s.keyboard.Fd()), unix.TIOCGPTN)
	s.must(err)
	tty, err := os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|syscall.O_NOCTTY, 0)
	s.must(err)
	return tty
}

// number waits until a file has a number.
func (s *lockedScript) number(file string) (n int) {
	s.Helper()
	rig.Eventually(s, func() error {
		text, err := os.ReadFile(filepath.Join(s.dir, file))
		if err == nil {
			_, err = fmt.Sscan(string(text), &n)
		}
		return err
	})
	return n
}

func (s *lockedScript) has(file string) bool {
	_, err := os.Stat(filepath.Join(s.dir, file))
	return err == nil
}

// finish lets programs end after the lock has been renewed once more.
func (s *lockedScript) finish(members ...string) {
	first := s.node.Ask("PEXPIRETIME", s.Name()).(int64)
	rig.Holds(s, "a renewal", func() bool { return s.node.Ask("PEXPIRETIME", s.Name()).(int64) > first })
	for _, member := range members {
		s.must(os.Remove(filepath.Join(s.dir, member)))
		rig.Holds(s, member+" finishes", func() bool { return s.has(member + ".finished") })
	}
}

// nextHolderSees takes the lock, and returns the processes that exist then.
func (s *lockedScript) nextHolderSees(pids ...string) string {
	script := "for p in " + strings.Join(pids, " ") + "; do cat /proc/$p/stat; done; true"
	return harness.MustCLI(s, rig.TestTimeout, "lock", s.Name(), "--addr", s.node.Resp, "--", "sh", "-c", script).Stdout
}

func TestScriptDoesNotRunBesideTheNextHolder(t *testing.T) {
	t.Parallel()
	n := harness.StartCluster(t, 1).Nodes[0]
	send := func(sig syscall.Signal) func(*lockedScript) {
		return func(s *lockedScript) { s.must(syscall.Kill(s.holder, sig)) }
	}
	press := func(key string, sig syscall.Signal) func(*lockedScript) {
		return func(s *lockedScript) {
			if s.keyboard != nil && key != "" {
				fmt.Fprint(s.keyboard, key)
			} else {
				s.must(syscall.Kill(-s.holder, sig))
			}
		}
	}
	for _, c := range []struct {
		name      string
		event     func(*lockedScript)
		mayFinish bool
	}{
		{"SIGTERM", send(syscall.SIGTERM), true},
		{"SIGHUP", send(syscall.SIGHUP), true},
		{"SIGQUIT", send(syscall.SIGQUIT), true},
		{"Ctrl-C", press("\x03", syscall.SIGINT), true},
		{"Ctrl-Z", press("\x1a", syscall.SIGSTOP), false},
		{"SIGKILL", send(syscall.SIGKILL), false},
		{"killed group", press("", syscall.SIGKILL), false},
		{"killed guard", func(s *lockedScript) { s.must(syscall.Kill(s.guard, syscall.SIGKILL)) }, false},
	} {
		for _, terminal := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s/terminal=%v", c.name, terminal), func(t *testing.T) {
				t.Parallel()
				s := startLockedScript(t, n, terminal, lockedFamily)
				var pids []string
				for _, member := range lockedMembers {
					pids = append(pids, fmt.Sprint(s.number(member)))
				}
				c.event(s)
				if c.mayFinish {
					for _, member := range lockedMembers {
						rig.Holds(t, member+" gets SIGTERM", func() bool { return s.has(member + ".term") })
					}
					s.finish(lockedMembers...)
				}
				if running := s.nextHolderSees(pids...); running != "" {
					t.Errorf("the next holder runs beside:\n%s", running)
				}
			})
		}
	}
}

func TestScriptEndsWhenItsLockCannotBeRenewed(t *testing.T) {
	t.Parallel()
	n := harness.StartCluster(t, 1).Nodes[0]
	s := startLockedScript(t, n, true, lockedFamily)
	child := s.number("child")
	n.Pause()
	rig.Holds(t, "the work ends", func() bool { return syscall.Kill(child, 0) != nil })
	n.Resume()
	if code := s.number("code"); code != 1 {
		t.Errorf("the exit code is %d", code)
	}
}

func TestStoppedScriptEndsAfterSIGTERM(t *testing.T) {
	t.Parallel()
	s := startLockedScript(t, harness.StartCluster(t, 1).Nodes[0], false, "echo $$ > script; kill -STOP $$")
	script := s.number("script")
	rig.Holds(t, "the script stops", func() bool {
		stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", script)) // empty after an error
		return strings.Contains(string(stat), ") T ")
	})
	s.must(syscall.Kill(s.holder, syscall.SIGTERM))
	rig.Holds(t, "the script ends", func() bool { return syscall.Kill(script, 0) != nil })
}

// The signals go on until one counts as a second request. A slow machine can only delay that.
func TestSignalThatArrivesTwiceDoesNotKillTheScriptAtOnce(t *testing.T) {
	t.Parallel()
	s := startLockedScript(t, harness.StartCluster(t, 1).Nodes[0], false, "exec sh work child")
	child := s.number("child")
	began := time.Now()
	rig.Holds(t, "a later signal kills the script", func() bool {
		s.must(syscall.Kill(s.holder, syscall.SIGTERM))
		return syscall.Kill(child, 0) != nil
	})
	if lived := time.Since(began); lived < 500*time.Millisecond {
		t.Errorf("the script was killed after %v", lived)
	}
}

func TestLockWithALimitedWaitGivesUpInAnOutageAndSaysWhy(t *testing.T) {
	t.Parallel()
	n := harness.StartCluster(t, 1).Nodes[0]
	n.Pause()
	defer n.Resume()
	for _, flags := range []string{"--wait 0 --timeout 100ms", "--wait 100ms"} {
		o := harness.RunShell(t, harness.TempDir(t), "raftcask lock job --addr "+n.Resp+" "+flags+" -- echo ran")
		if o.Code != 1 || o.Stdout != "" || !strings.Contains(o.Stderr, "did not answer within 100ms") {
			t.Errorf("%s: %v", flags, o)
		}
	}
}

func TestLockWaitsForBackgroundWorkButNotForADaemon(t *testing.T) {
	t.Parallel()
	s := startLockedScript(t, harness.StartCluster(t, 1).Nodes[0], false, "setsid -f sh work daemon; sh work child &")
	daemon := s.number("daemon")
	s.number("child")
	s.finish("child")
	if s.nextHolderSees(fmt.Sprint(daemon)) == "" {
		t.Fatal("the daemon has ended")
	}
	s.must(syscall.Kill(daemon, syscall.SIGKILL))
}

// The first renewal of this lock comes long after the test's timeout.
func TestFailedScriptThatLeavesADaemonFreesItsLock(t *testing.T) {
	t.Parallel()
	n := harness.StartCluster(t, 1).Nodes[0]
	dir := t.TempDir()
	script := `cd "$0"; touch runs; setsid -f sh -c 'while [ -e runs ]; do sleep 0.2; done' > /dev/null 2>&1; exit 3`
	o := harness.RunCLI(t, rig.TestTimeout, "lock", "job", "--addr", n.Resp, "--ttl", "24h", "--", "sh", "-c", script, dir)
	if o.Code != 3 {
		t.Error(o)
	}
	wantReply(t, n.Ask("EXISTS", "job"), int64(0))
}

func TestDaemonEndsIfTheScriptIsKilledJustBeforeItsHolder(t *testing.T) {
	t.Parallel()
	s := startLockedScript(t, harness.StartCluster(t, 1).Nodes[0], true, "echo $$ > script; setsid sh work daemon; true")
	daemon := s.number("daemon")
	script := s.number("script")
	s.must(syscall.Kill(s.holder, syscall.SIGSTOP))
	s.number("code") // the shell has seen the holder stop
	s.must(syscall.Kill(script, syscall.SIGKILL))
	rig.Holds(t, "the script ends", func() bool { return syscall.Kill(script, 0) != nil })
	s.must(syscall.Kill(s.holder, syscall.SIGKILL))
	if running := s.nextHolderSees(fmt.Sprint(daemon)); running != "" {
		t.Errorf("the next holder runs beside:\n%s", running)
	}
}

func TestLockedScriptReadsTheTerminalAfterCtrlZAndFg(t *testing.T) {
	t.Parallel()
	s := startLockedScript(t, harness.StartCluster(t, 1).Nodes[0], true, "until read code && [ $code ]; do :; done; exit $code")
	fmt.Fprint(s.keyboard, "\x1a")
	s.number("code")
	fmt.Fprint(s.keyboard, "\n7\n")
	if code := s.number("resumed"); code != 7 {
		t.Errorf("the exit code is %d", code)
	}
}

func TestLockedCommandKeepsItsSurroundingsAndLeavesNoKeys(t *testing.T) {
	t.Parallel()
	n := harness.StartCluster(t, 1).Nodes[0]
	o := harness.RunShell(t, harness.TempDir(t),
		"nohup raftcask lock job --addr "+n.Resp+" -- sh -c 'kill -HUP $$; cat <&3' 3<<< inherited")
	if o.Code != 0 || o.Stdout != "inherited\n" {
		t.Error(o)
	}
	wantReply(t, n.Ask("DBSIZE"), int64(0))
}

func TestLockedScriptAsksForAPasswordWhileItsInputIsAPipe(t *testing.T) {
	t.Parallel()
	s := startLockedScript(t, harness.StartCluster(t, 1).Nodes[0], true,
		"read piped; read typed < /dev/tty; echo $((piped + typed)) > sum; "+lockedFamily, "sh", "-c", `echo 40 | "$@"`, "sh")
	fmt.Fprint(s.keyboard, "2\n")
	if sum := s.number("sum"); sum != 42 {
		t.Errorf("the sum is %d", sum)
	}
	var pids []string
	for _, member := range lockedMembers {
		pids = append(pids, fmt.Sprint(s.number(member)))
	}
	s.must(syscall.Kill(s.holder, syscall.SIGKILL))
	if running := s.nextHolderSees(pids...); running != "" {
		t.Errorf("the next holder runs beside:\n%s", running)
	}
}

func TestLockRunsWhatFlockRuns(t *testing.T) {
	t.Parallel()
	n := harness.StartCluster(t, 1).Nodes[0]
	for _, script := range []string{
		`echo 'echo $# $1; exit 3' > plain; chmod +x plain; LOCK ./plain "a b"; echo $?`,
		`echo 'echo found' > plain; chmod +x plain; PATH=$PATH:. LOCK plain`,
		`env -u PATH LOCK echo found`,
		`env --default-signal --ignore-signal=HUP,INT,TSTP,TTIN,TTOU LOCK grep SigIgn /proc/self/status`,
		`env --default-signal LOCK grep SigIgn /proc/self/status`,
	} {
		run := func(lock string) string {
			return harness.RunShell(t, harness.TempDir(t), strings.ReplaceAll(script, "LOCK", lock)).Stdout
		}
		want, got := run("/usr/bin/flock file"), run(n.Command().Path+" lock job --addr "+n.Resp+" --")
		if got != want || want == "" {
			t.Errorf("%s prints %q, and with flock %q", script, got, want)
		}
	}
}
