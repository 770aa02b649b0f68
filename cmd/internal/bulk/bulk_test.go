package bulk

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"maps"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/spf13/cobra"

	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/internal/api/resp"
	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/command/acl"
	"github.com/raftcask/raftcask/internal/command/commandtest"
	"github.com/raftcask/raftcask/internal/command/describe"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/dispatch"
	"github.com/raftcask/raftcask/internal/dispatch/dispatchtest"
	"github.com/raftcask/raftcask/internal/rig"
)

// cluster is a server that speaks the Redis protocol and keeps its data in memory. A test can
// replace its answers.
type cluster struct {
	dispatchtest.Store // nil: the methods that the tests need are below
	*commandtest.Memory
	addr string
	// spoil is called before the nth GET or SET. If it returns a reply, the client gets that
	// reply, and the command runs only if applied is true.
	spoil func(n int, name, key string) (reply *command.Reply, applied bool)

	mu sync.Mutex // guards n
	n  int
}

func newCluster(t *testing.T) *cluster {
	t.Helper()
	c := &cluster{Memory: commandtest.New()}
	srv, err := resp.Listen(resp.Config{Addr: "127.0.0.1:0", Logger: slog.New(slog.DiscardHandler)},
		dispatch.New(dispatch.Config{Logger: slog.New(slog.DiscardHandler)}, dispatchtest.Backend{Store: c}))
	if err != nil {
		t.Fatal(err)
	}
	go func() { _ = srv.Serve() }() // ends with Close
	t.Cleanup(func() { _ = srv.Close() })
	c.addr = srv.Addr().String()
	return c
}

func (c *cluster) Exec(_ context.Context, calls []command.Call) []command.Reply {
	replies := make([]command.Reply, len(calls))
	for i, call := range calls {
		var spoiled *command.Reply
		applied := true
		if name := call.Spec.Name; c.spoil != nil && (name == "get" || name == "set") {
			c.mu.Lock()
			c.n++
			n := c.n
			c.mu.Unlock()
			spoiled, applied = c.spoil(n, name, string(call.Args[1]))
		}
		if applied || spoiled == nil {
			replies[i] = c.Run(call.Spec, call.Args)
		}
		if spoiled != nil {
			replies[i] = *spoiled
		}
	}
	return replies
}

var everybody = acl.New("")

func (*cluster) Users() *acl.Users               { return everybody }
func (*cluster) UsersKnown(context.Context) bool { return true }
func (*cluster) Role() string                    { return "master" }
func (*cluster) Login(_ context.Context, _ net.Addr, user, _ string) *acl.User {
	return everybody.Find(user)
}

func (*cluster) Server(_ context.Context, call command.Call) command.Reply {
	switch call.Spec.Name {
	case "role":
		return describe.RoleMaster(0, nil)
	case "info":
		return describe.Info(call.Args, nil)
	}
	return command.Err("NOPERM User default has no permissions to run the '" + call.Spec.Name + "' command")
}

func (c *cluster) keys() map[string]string {
	found := map[string]string{}
	for cursor := uint64(0); ; {
		var names []string
		cursor = c.Scan(cursor, 1000, func(key []byte, _ command.Meta) { names = append(names, string(key)) })
		for _, name := range names {
			value, _, _, _ := c.Get([]byte(name)) // never fails
			found[name] = string(value)
		}
		if cursor == 0 {
			delete(found, string(keyspace.Level))
			return found
		}
	}
}

// Len counts the keys of clients.
func (c *cluster) Len() int { return len(c.keys()) }

// run runs import or verify as the shell does.
func (c *cluster) run(ctx context.Context, t *testing.T, args ...string) (code int, sum summary, stderr string) {
	t.Helper()
	code, stdout, stderr := c.output(ctx, args...)
	if len(stdout) > 0 {
		if err := json.Unmarshal(stdout, &sum); err != nil {
			t.Fatalf("%v in %q", err, stdout)
		}
	}
	return code, sum, stderr
}

func (c *cluster) output(ctx context.Context, args ...string) (code int, stdout []byte, stderr string) {
	var out, errs bytes.Buffer
	root := &cobra.Command{Use: "raftcask"}
	root.AddCommand(NewImport(), NewVerify())
	code = cli.Run(ctx, root, append(args, "--addr", c.addr, "--output", "json"), strings.NewReader(""), &out, &errs)
	return code, out.Bytes(), errs.String()
}

// testTree is a directory with a bit of everything.
func testTree(t *testing.T) (dir string, want map[string]string) {
	t.Helper()
	dir = t.TempDir()
	want = map[string]string{"a.txt": "hello", "empty": "", "sub/dir/b": "x\x00y\r\n", "sub/c d": "space"}
	for name, content := range want {
		path := filepath.Join(dir, filepath.FromSlash(name))
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(content), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	return dir, want
}

// TestImportStoresEveryRegularFile: the user has no right to run RAFTCASK commands, and the path is
// a link to the directory.
func TestImportStoresEveryRegularFile(t *testing.T) {
	dir, want := testTree(t)
	link := filepath.Join(t.TempDir(), "link")
	if err := os.Symlink(dir, link); err != nil {
		t.Fatal(err)
	}
	c := newCluster(t)
	code, sum, stderr := c.run(t.Context(), t, "import", link)
	if code != cli.ExitDone || !maps.Equal(c.keys(), want) {
		t.Fatalf("exit code %d, %q, %s", code, c.keys(), stderr)
	}
	if sum.Files != 4 || sum.Bytes != 15 || sum.Skipped != 0 || sum.Problems != 0 || !sum.Complete {
		t.Errorf("summary %+v", sum)
	}
}

// TestImportRefusesOneFileAndDoesTheOthers: import also goes on after a directory that it cannot
// list. Here the path of that directory is too long for the system. A directory without permissions
// would not be enough, because root can list it too.
func TestImportRefusesOneFileAndDoesTheOthers(t *testing.T) {
	dir, want := testTree(t)
	root, err := os.OpenRoot(dir)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(root.MkdirAll(strings.Repeat(strings.Repeat("d", 200)+"/", 25), 0o755), root.Close()); err != nil {
		t.Fatal(err)
	}
	for name, size := range map[string]int64{"large": command.DefaultMaxValueBytes + 1, "sub/larger": maxValueBytes + 1} {
		file, err := os.Create(filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		if err := file.Truncate(size); err != nil {
			t.Fatal(err)
		}
		_ = file.Close()
	}
	c := newCluster(t)
	no := command.Err("NOPERM No permissions to access a key")
	c.spoil = func(_ int, _, key string) (*command.Reply, bool) {
		if key == "a.txt" {
			return &no, false
		}
		return nil, true
	}
	code, sum, stderr := c.run(t.Context(), t, "import", dir)
	if delete(want, "a.txt"); code != cli.ExitFailed || !maps.Equal(c.keys(), want) || sum.Problems != 4 || !sum.Complete {
		t.Errorf("exit code %d, %d keys, %+v", code, c.Len(), sum)
	}
	for _, name := range []string{"large", "larger", "a.txt"} {
		if !strings.Contains(stderr, name) {
			t.Errorf("%s is not named in\n%s", name, stderr)
		}
	}
}

func TestImportStopsWhenTheClusterIsGone(t *testing.T) {
	dir, _ := testTree(t)
	for name, reply := range map[string]command.Reply{
		"nobody leads": command.NotApplied("nobody leads"), "WRONGPASS": command.Err("WRONGPASS invalid username-password pair"),
	} {
		c := newCluster(t)
		c.spoil = func(int, string, string) (*command.Reply, bool) { return &reply, false }
		code, sum, stderr := c.run(t.Context(), t, "import", dir, "--timeout", "100ms")
		if code != cli.ExitFailed || !strings.Contains(stderr, "run it again") || !strings.Contains(stderr, name) || sum.Complete {
			t.Errorf("exit code %d, %+v, %s", code, sum, stderr)
		}
	}
}

func TestInterruptedImportSaysSo(t *testing.T) {
	dir, _ := testTree(t)
	ctx, cancel := context.WithCancel(t.Context())
	c := newCluster(t)
	refusal := command.NotApplied("nobody leads") // an answer could overtake the interruption
	c.spoil = func(int, string, string) (*command.Reply, bool) { cancel(); return &refusal, false }
	if code, sum, stderr := c.run(ctx, t, "import", dir); code != cli.ExitFailed || sum.Complete || !strings.Contains(stderr, "canceled") {
		t.Errorf("exit code %d, %+v, %s", code, sum, stderr)
	}
}

func TestVerifyFindsWhatIsWrong(t *testing.T) {
	dir, _ := testTree(t)
	const prefix = "below/"
	damaged := command.Err("ERR damaged")
	for _, tc := range []struct {
		name, change string
		text         string // what the command reports; "": nothing is wrong
	}{
		{"nothing", "", ""},
		{"missing", "DEL KEY/empty", "missing: KEY/empty"},
		{"one byte", "SET KEY/a.txt hellO", "different: KEY/a.txt: from byte 4 on"},
		{"shorter", "SET KEY/a.txt hell", "(file 5 bytes, value 4 bytes)"},
		{"not empty", "SET KEY/empty x", "different: KEY/empty"},
		{"another key", "SET KEY/more x", ""},
		{"error", "GET KEY/a.txt", "ERR damaged"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			c := newCluster(t)
			if code, _, stderr := c.run(t.Context(), t, "import", dir, "--prefix", prefix); code != cli.ExitDone {
				t.Fatal(stderr)
			}
			if args := bytes.Fields([]byte(strings.ReplaceAll(tc.change, "KEY/", prefix))); len(args) > 0 {
				spec, _ := command.Find(args[0])
				c.Run(spec, args)
			}
			c.spoil = func(n int, _, _ string) (*command.Reply, bool) {
				if n == 1 && tc.name == "error" {
					return &damaged, true
				}
				return nil, true
			}
			code, sum, stderr := c.run(t.Context(), t, "verify", dir, "--prefix", prefix)
			if want := min(len(tc.text), 1); code != want || sum.Problems != int64(want) || !strings.Contains(stderr, strings.ReplaceAll(tc.text, "KEY/", prefix)) {
				t.Errorf("exit code %d, %+v, %s", code, sum, stderr)
			}
		})
	}
}

func TestTreeThatCannotBeRead(t *testing.T) {
	path := filepath.Join(t.TempDir(), "f")
	if err := os.WriteFile(path, nil, 0o644); err != nil {
		t.Fatal(err)
	}
	c := newCluster(t)
	for dir, want := range map[string]string{path: "not a directory", path + "nowhere": "nowhere"} {
		if code, _, stderr := c.run(t.Context(), t, "import", dir); code != cli.ExitFailed || !strings.Contains(stderr, want) {
			t.Errorf("exit code %d, %s", code, stderr)
		}
	}
}

func link(t *testing.T, dir string, targets map[string]string) {
	t.Helper()
	for name, target := range targets {
		if err := os.Symlink(target, filepath.Join(dir, name)); err != nil {
			t.Fatal(err)
		}
	}
}

func TestImportReadsAMountedConfigMapAsItsUserSeesIt(t *testing.T) {
	data, want := testTree(t)
	link(t, data, map[string]string{"link": "a.txt", "loop": "."})
	dir := t.TempDir()
	if err := os.Rename(data, filepath.Join(dir, "..2026_01_02_03_04_05.6")); err != nil {
		t.Fatal(err)
	}
	link(t, dir, map[string]string{"..data": "..2026_01_02_03_04_05.6", "a.txt": "..data/a.txt", "empty": "..data/empty", "sub": "..data/sub"})
	c := newCluster(t)
	if code, sum, stderr := c.run(t.Context(), t, "import", dir); code != cli.ExitDone || !maps.Equal(c.keys(), want) || sum.Skipped != 0 {
		t.Errorf("exit code %d, %q, %s", code, c.keys(), stderr)
	}
}

func TestImportNamesWhatItSkipsAndFollowsLinksOnlyInsideTheTree(t *testing.T) {
	dir, want := testTree(t)
	link(t, dir, map[string]string{"link": "a.txt", "loop": ".", "out": t.TempDir(), "two\nlines": "nowhere", "alias": "sub/dir"})
	c := newCluster(t)
	if code, sum, stderr := c.run(t.Context(), t, "import", dir); code != cli.ExitFailed || sum.Skipped != 5 || strings.Count(stderr, "\n") != 5 || !strings.Contains(stderr, "/alias: a link") {
		t.Errorf("%+v, %s", sum, stderr)
	}
	want["link"], want["alias/b"] = want["a.txt"], want["sub/dir/b"]
	_, sum, stderr := c.run(t.Context(), t, "import", dir, "--follow-links")
	if !maps.Equal(c.keys(), want) || sum.Skipped != 3 || !strings.Contains(stderr, "/out: a link that leads out") {
		t.Errorf("%q, %s", c.keys(), stderr)
	}
}

func TestSummariesCountEachKindOfProblem(t *testing.T) {
	dir, _ := testTree(t)
	c := newCluster(t)
	unknown, no := command.Err("UNKNOWN the leader died"), command.Err("NOPERM No permissions to access a key")
	c.spoil = func(n int, _, key string) (*command.Reply, bool) {
		switch {
		case n == 1:
			return &unknown, false
		case key == "[x]/empty":
			return &no, false
		}
		return nil, true
	}
	counts := func(args ...string) (got map[string]any) {
		_, stdout, stderr := c.output(t.Context(), append(args, dir, "--prefix", "[x]/", "--workers", "1", "--timeout", "1m")...)
		if err := json.Unmarshal(stdout, &got); err != nil {
			t.Fatal(err, stderr)
		}
		return got
	}
	if got := counts("import"); got["files"] != 3.0 || got["refused"] != 1.0 || got["unknown_outcomes"] != 1.0 {
		t.Errorf("import: %v", got)
	}
	for _, line := range []string{"DEL [x]/a.txt", "SET [x]/sub/dir/b other", "SET [x]/more 1", "SET x/elsewhere 1"} {
		args := bytes.Fields([]byte(line))
		spec, _ := command.Find(args[0])
		c.Run(spec, args)
	}
	got := counts("verify", "--exact")
	for _, name := range []string{"identical", "missing", "different", "failed", "extra"} {
		if got[name] != 1.0 {
			t.Errorf("verify: %s is %v", name, got[name])
		}
	}
}

func TestVerifyCanDemandAllNodes(t *testing.T) {
	down := rig.FreeAddr(t)
	c, dir := newCluster(t), t.TempDir()
	if code, _, stderr := c.output(t.Context(), "verify", dir, "--addr", down); code != cli.ExitDone || !strings.Contains(stderr, "is not checked") {
		t.Errorf("exit code %d, %s", code, stderr)
	}
	if code, _, stderr := c.output(t.Context(), "verify", dir, "--addr", down, "--all-nodes"); code != cli.ExitFailed || !strings.Contains(stderr, down) {
		t.Errorf("with --all-nodes: exit code %d, %s", code, stderr)
	}
}
