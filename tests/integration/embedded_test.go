package integration

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/rig"
	"github.com/raftcask/raftcask/tests/integration/harness"
)

// TestProgramsOfThePageOnEmbeddedNodes builds them in a module outside the checkout.
func TestProgramsOfThePageOnEmbeddedNodes(t *testing.T) {
	t.Parallel()
	module, server := harness.TempDir(t), harness.NewNode(t, harness.TempDir(t), "server")
	addrs := []string{harness.FreeAddr(t), harness.FreeAddr(t), server.Gossip}
	ports := strings.NewReplacer("127.0.0.1:10379", addrs[0], "127.0.0.1:10380", addrs[1], "127.0.0.1:10381", addrs[2])
	writeModule(t, module, "node.md", ports, "alone/main.go", "counter/main.go", "tested/counter_test.go")
	runInModule(t, module, "go", "build", "-buildvcs=false", "-o", "bin/", "./alone", "./counter")
	runInModule(t, module, "go", "test", "-buildvcs=false", "-vet=off", "./tested")
	for _, want := range []string{"1 <nil>\n", "2 <nil>\n"} {
		if got := runInModule(t, module, "bin/alone"); !strings.HasSuffix(got, want) {
			t.Errorf("the first program prints %q, want %q", got, want)
		}
	}

	// Two copies found their cluster together with a server.
	server.Flags, server.Env = []string{"--join", strings.Join(addrs, ",")}, []string{"RAFTCASK_SECRET="}
	server.Start()
	defer server.Kill()
	copies := []*counter{{t: t, module: module, addr: addrs[0]}, {t: t, module: module, addr: addrs[1]}}
	copies[0].start("-init")
	copies[1].start()
	for _, c := range copies {
		c.awaitAbove(0)
	}
	for i, c := range copies {
		c.end(syscall.SIGKILL)
		copies[1-i].awaitAbove(slices.Max(c.counts()))
		c.start()
		c.awaitAbove(slices.Max(copies[1-i].counts()))
	}
	server.Kill()
	copies[0].awaitAbove(slices.Max(copies[1].counts()) + 2)
	if code := copies[0].end(syscall.SIGTERM); code != 0 {
		t.Errorf("exit code %d", code)
	}
	all := slices.Sorted(slices.Values(append(copies[0].counts(), copies[1].counts()...)))
	if len(slices.Compact(slices.Clone(all))) != len(all) {
		t.Errorf("a count came twice: %v", all)
	}
}

func TestProgramsOfThePageOnTheEmbeddedEngine(t *testing.T) {
	t.Parallel()
	module := harness.TempDir(t)
	writeModule(t, module, "embedded.md", strings.NewReplacer(), "greet/main.go", "finish/main.go")
	runInModule(t, module, "go", "build", "-buildvcs=false", "-o", "bin/", "./greet", "./finish")
	for program, want := range map[string]string{"bin/greet": "hello\n", "bin/finish": "done:1=wash\ndone:2=cook\n"} {
		if got := runInModule(t, module, program); got != want {
			t.Errorf("%s prints %q, want %q", program, got, want)
		}
	}
}

// runInModule returns the output of a command, which must succeed.
func runInModule(t *testing.T, module, name string, args ...string) string {
	t.Helper()
	cmd := exec.Command(name, args...)
	cmd.Dir = module
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
	return string(out)
}

// writeModule writes the programs of a page into the named files of a module that uses this
// checkout.
func writeModule(t *testing.T, dir, page string, ports *strings.Replacer, names ...string) {
	root, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	read := func(name string) string {
		text, err := os.ReadFile(filepath.Join(root, name))
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	// With this module's requirements, the build needs no network.
	const ours = "github.com/raftcask/raftcask"
	files := map[string]string{
		"go.mod": strings.Replace(read("go.mod"), ours, "outside", 1) + fmt.Sprintf("\nrequire %s v0.0.0\nreplace %s => %q\n", ours, ours, root),
		"go.sum": read("go.sum"),
	}
	blocks := regexp.MustCompile("(?ms)^```go\n(package .*?)^```$").FindAllStringSubmatch(read("docs/"+page), -1)
	if len(blocks) != len(names) {
		t.Fatalf("the page has %d programs", len(blocks))
	}
	for i, name := range names {
		files[name] = ports.Replace(blocks[i][1])
	}
	for name, text := range files {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

// counter is a copy of the page's second program.
type counter struct {
	t            *testing.T
	module, addr string
	process      *harness.Process
}

func (c *counter) dir() string { return filepath.Join(c.module, strings.ReplaceAll(c.addr, ":", "-")) }

func (c *counter) start(flags ...string) {
	process, err := rig.StartLogged(exec.Command(filepath.Join(c.module, "bin/counter"), append(flags, c.dir(), c.addr)...), c.dir()+".log")
	if err != nil {
		c.t.Fatal(err)
	}
	c.process = process
	c.t.Cleanup(func() { _ = process.Kill() }) // it may have ended
}

func (c *counter) end(signal syscall.Signal) (code int) {
	if err := c.process.Signal(signal); err != nil {
		c.t.Fatal(err)
	}
	code, err := c.process.Wait(time.Minute)
	if err != nil {
		c.t.Fatal(err)
	}
	return code
}

// counts returns those that all runs of the copy have printed.
func (c *counter) counts() (counts []int) {
	text, _ := os.ReadFile(c.dir() + ".log") // start has made it
	for _, line := range regexp.MustCompile(`(?m) (\d+) <nil>$`).FindAllSubmatch(text, -1) {
		n, _ := strconv.Atoi(string(line[1]))
		counts = append(counts, n)
	}
	return counts
}

func (c *counter) awaitAbove(count int) {
	c.t.Helper()
	harness.Eventually(c.t, time.Minute, fmt.Sprintf("%s counts above %d", c.addr, count), func() error {
		if counts := c.counts(); len(counts) > 0 && slices.Max(counts) > count {
			return nil
		}
		text, _ := os.ReadFile(c.dir() + ".log")
		return fmt.Errorf("it has printed:\n%s", text)
	})
}
