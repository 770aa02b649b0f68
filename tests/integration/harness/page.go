package harness

import (
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"
)

var (
	// commandBlock matches a block of shell commands, or a crontab without its five fields of time.
	commandBlock = regexp.MustCompile("(?ms)^```(?:sh\n|crontab\n(?:\\S+ ){5})(.*?)^```$")
	// usualPort matches the four ports of the first three nodes on one machine.
	usualPort = regexp.MustCompile(`\b(7|8|9|10)3(79|80|81)\b`)
)

// RunPage runs the commands of a page in docs in an empty directory, and returns their standard
// output. The first command that fails ends the test.
//
// The usual ports are replaced by free ones. If the page expects a running cluster, nodes are its
// members, and take the Redis ports from 7379 on, and the HTTP ports from 8379 on.
func RunPage(t testing.TB, name string, nodes ...*Node) string {
	t.Helper()
	return RunPageIn(t, TempDir(t), name, nodes...)
}

// RunPageIn is RunPage in a directory of the caller, who can then read what the commands have left.
func RunPageIn(t testing.TB, dir, name string, nodes ...*Node) string {
	t.Helper()
	script := "export RAFTCASK_ADDR=127.0.0.1:7379\n" + PageCommands(t, name)
	o := RunShell(t, dir, movePorts(t, script, nodes))
	if o.Code != 0 {
		t.Fatalf("the commands of %s: %v", name, o)
	}
	return o.Stdout
}

// PageCommands returns the blocks of a page in docs that are marked "sh" or "crontab", as one
// script. A name such as "queues.md#Settings" selects the section with the heading "## Settings".
func PageCommands(t testing.TB, name string) string {
	t.Helper()
	file, section, _ := strings.Cut(name, "#")
	text, err := os.ReadFile(filepath.Join("..", "..", "docs", file))
	if err != nil {
		t.Fatal(err)
	}
	page := string(text)
	if section != "" {
		_, page, _ = strings.Cut(page, "\n## "+section+"\n")
		page, _, _ = strings.Cut(page, "\n## ")
	}
	var script strings.Builder
	for _, block := range commandBlock.FindAllStringSubmatch(page, -1) {
		script.WriteString(block[1])
	}
	if script.Len() == 0 {
		t.Fatalf("%s has no commands", name)
	}
	return script.String()
}

// RunShell runs a script with bash until a command fails, and then ends whatever the script has
// left running. dir is its working and home directory. The program under test is in its PATH.
func RunShell(t testing.TB, dir, script string) Result {
	t.Helper()
	// The output goes to files, because a node in the background would keep a pipe open.
	out := TempDir(t)
	stdout, stderr := filepath.Join(out, "stdout"), filepath.Join(out, "stderr")
	prelude := `exec > "$1" 2> "$2"; trap 'echo "failed: $BASH_COMMAND" >&2' ERR` + "\n"
	cmd := exec.Command("bash", "-euo", "pipefail", "-c", prelude+script, "bash", stdout, stderr)
	cmd.Dir, cmd.Env = dir, []string{"HOME=" + dir, "PATH=" + filepath.Dir(binary) + ":" + os.Getenv("PATH")}
	shell, err := StartProcess(cmd)
	if err != nil {
		t.Fatal(err)
	}
	code, err := shell.Wait(5 * time.Minute)
	_ = syscall.Kill(-shell.PID(), syscall.SIGKILL) // fails if nothing is left
	read := func(path string) string {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	o := Result{code, read(stdout), read(stderr)}
	if err != nil {
		t.Fatalf("%v\n%s%s", err, o.Stdout, o.Stderr)
	}
	return o
}

// movePorts replaces each usual port by that port of a node, or else by a free one.
func movePorts(t testing.TB, script string, nodes []*Node) string {
	addrs := map[string]string{}
	for i, port := range strings.Fields("7379 7380 7381")[:min(len(nodes), 3)] {
		addrs[port], addrs["8"+port[1:]] = nodes[i].Resp, nodes[i].HTTP
	}
	return usualPort.ReplaceAllStringFunc(script, func(usual string) string {
		if addrs[usual] == "" {
			addrs[usual] = FreeAddr(t)
		}
		_, port, _ := net.SplitHostPort(addrs[usual]) // the harness made the address
		return port
	})
}
