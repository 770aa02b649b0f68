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
	shellBlock = regexp.MustCompile("(?ms)^```sh\n(.*?)^```$")
	// usualPort matches the four ports of the first three nodes on one machine.
	usualPort = regexp.MustCompile(`\b(7|8|9|10)3(79|80|81)\b`)
)

// RunPage runs the commands of a page in docs, and returns what they print. The first command that
// fails ends the test.
//
// All blocks that are marked "sh" run in one shell, in an empty directory. The usual ports are
// replaced by free ones. If the page expects a running cluster, nodes are its members, and take the
// Redis ports from 7379 on.
func RunPage(t testing.TB, name string, nodes ...*Node) string {
	t.Helper()
	page, err := os.ReadFile(filepath.Join("..", "..", "docs", name))
	if err != nil {
		t.Fatal(err)
	}
	var script string
	for _, block := range shellBlock.FindAllStringSubmatch(string(page), -1) {
		script += block[1]
	}
	if script == "" {
		t.Fatalf("%s has no sh block", name)
	}
	script = movePorts(t, "export RAFTCASK_ADDR=127.0.0.1:7379\n"+script, nodes)

	// The output goes to a file, because nodes in the background would keep a pipe open.
	out, err := os.Create(filepath.Join(TempDir(t), "output"))
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = out.Close() }() // only the children write to it
	cmd := exec.Command("bash", "-euo", "pipefail", "-c", `trap 'echo "failed: $BASH_COMMAND"' ERR`+"\n"+script)
	cmd.Dir, cmd.Stdout, cmd.Stderr = TempDir(t), out, out
	cmd.Env = []string{"HOME=" + cmd.Dir, "PATH=" + filepath.Dir(binary) + ":" + os.Getenv("PATH")}
	shell, err := StartProcess(cmd)
	if err != nil {
		t.Fatal(err)
	}
	code, waitErr := shell.wait(5 * time.Minute)
	_ = syscall.Kill(-shell.PID(), syscall.SIGKILL) // fails if the page has left nothing running
	printed, err := os.ReadFile(out.Name())
	if err != nil {
		t.Fatal(err)
	}
	if waitErr != nil || code != 0 {
		t.Fatalf("the commands of %s: exit code %d, %v\n%s", name, code, waitErr, printed)
	}
	return string(printed)
}

// movePorts replaces each usual port by the Redis port of a node, or else by a free one.
func movePorts(t testing.TB, script string, nodes []*Node) string {
	addrs := map[string]string{}
	for i, port := range strings.Fields("7379 7380 7381")[:min(len(nodes), 3)] {
		addrs[port] = nodes[i].Resp
	}
	return usualPort.ReplaceAllStringFunc(script, func(usual string) string {
		if addrs[usual] == "" {
			addrs[usual] = FreeAddr(t)
		}
		_, port, _ := net.SplitHostPort(addrs[usual]) // the harness made the address
		return port
	})
}
