package bulk

import (
	"bytes"
	"fmt"
	"maps"
	"path/filepath"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/command/acl"
)

// clusterAfter returns a cluster that has run some commands.
func clusterAfter(t *testing.T, lines ...string) *cluster {
	c := newCluster(t)
	for _, line := range lines {
		c.answer(t, line)
	}
	return c
}

func (c *cluster) answer(t *testing.T, line string) string {
	args := bytes.Fields([]byte(line))
	spec, _ := command.Find(args[0])
	spec, _ = spec.Sub(args)
	reply := c.Run(spec, args)
	if reply.IsErr() {
		t.Fatal(line, reply.Text())
	}
	return reply.Text() + string(reply.Bytes())
}

func TestImportOfAFileReplacesNoKeyUnasked(t *testing.T) {
	dir := writeFiles(t, map[string]string{
		"tree/k": "file", "tree/new": "file",
		"csv":    "key,value\nk,file\nnew,file\n",
		"map":    `{"k": "file", "new": "file"}`,
		"jsonl":  `{"key": "k", "value": "file"}` + "\n" + `{"key": "new", "value": "file"}`,
		"consul": `[{"key": "k", "flags": 0, "value": "ZmlsZQ=="}, {"key": "new", "flags": 0, "value": "ZmlsZQ=="}]`,
		"etcd":   `{"header": {}, "kvs": [{"key": "aw==", "value": "ZmlsZQ=="}, {"key": "bmV3", "value": "ZmlsZQ=="}]}`,
	})
	for _, name := range []string{"tree", "csv", "map", "jsonl", "consul", "etcd"} {
		live := []string{"SET k live", "RPUSH k job", "SET k file EX 1000"}
		if name == "consul" {
			live = append(live, "CONSUL WRITE set k file 7 0 -")
		}
		for _, line := range live {
			c, source := clusterAfter(t, line), filepath.Join(dir, name)
			before := c.keys()["k"]
			code, sum, stderr := c.run(t.Context(), t, "import", source)
			if code != cli.ExitFailed || sum.Problems != 1 || !strings.Contains(stderr, "--replace") || c.keys()["k"] != before || c.keys()["new"] != "file" {
				t.Errorf("%s after %s: exit code %d, %q, %s", name, line, code, c.keys(), stderr)
			}
			for _, flag := range []string{"--exclude=k", "--replace", "--replace=false"} { // at the end, all keys are equal
				if code, _, stderr := c.run(t.Context(), t, "import", source, flag); code != cli.ExitDone || (c.keys()["k"] != before && flag == "--exclude=k") {
					t.Errorf("%s after %s, with %s: exit code %d, %s", name, line, flag, code, stderr)
				}
			}
			if got := c.answer(t, "GET k"); got != "file" {
				t.Errorf("%s after %s: --replace has left %q", name, line, got)
			}
		}
	}
}

func TestWriteWhoseAnswerWasLostIsNoConflict(t *testing.T) {
	c, unknown := newCluster(t), command.Err("UNKNOWN the leader died")
	c.spoil = func(n int, _, _ string) (*command.Reply, bool) {
		if n == 1 {
			return &unknown, true
		}
		return nil, true
	}
	if code, sum, stderr := c.run(t.Context(), t, "import", writeFiles(t, map[string]string{"k": "v"})); code != cli.ExitDone || sum.Files != 1 {
		t.Errorf("exit code %d, %s", code, stderr)
	}
}

func TestWhatIsLeftOutFailsTheImportUnlessItIsExcluded(t *testing.T) {
	dir := writeFiles(t, map[string]string{
		"session":    `[{"Key": "k", "Flags": 0, "Value": "dg=="}, {"Key": "out: 1", "Flags": 0, "Value": "dg==", "Session": "s"}]`,
		"lease":      `{"header": {}, "kvs": [{"key": "aw==", "value": "dg=="}, {"key": "b3V0Cg==", "value": "dg==", "lease": 7}]}`,
		"collection": `{"key": "k", "value": "v"}` + "\n" + `{"key": "out", "type": "list"}`,
		"link/k":     "v",
		"users/k":    "v", "users/out/people": "user app on >secret ~* +@all\n",
		"redis/k": "v", "redis/out/dump": "REDIS0011\xfa",
	})
	link(t, dir, map[string]string{"link/out: 1": "k"})
	for _, name := range []string{"session", "lease", "collection", "link", "users", "redis"} {
		c, source := clusterAfter(t), filepath.Join(dir, name)
		for _, verb := range []string{"import", "verify"} {
			for pattern, want := range map[string]int{"other*": cli.ExitFailed, "out*": cli.ExitDone} {
				code, _, stderr := c.run(t.Context(), t, verb, source, "--prefix", "p/", "--exclude", pattern)
				keys := c.keys()
				if code != want || !maps.Equal(keys, map[string]string{"p/k": "v"}) {
					t.Errorf("%s of %s without %s: exit code %d, %q, %s", verb, name, pattern, code, keys, stderr)
				}
			}
		}
	}
}

func TestUserIsEqualOnlyWithTheSameRulesAndPasswords(t *testing.T) {
	const rules = "on >pw ~a:* +get"
	cluster, err := acl.New("").Set("a", strings.Fields(rules))
	if err != nil {
		t.Fatal(err)
	}
	listed := strings.Fields(cluster.Find("a").String())[2:]
	for other, want := range map[string]bool{rules: true, "on >other ~a:* +get": false, rules + " >second": false, rules + " +set": false, "on ~a:* +get": false} {
		if u := (userLine{name: "a", rules: strings.Fields("reset " + other)}); u.equals(listed) != want {
			t.Errorf("%s: want equal: %v", other, want)
		}
	}
}

func TestKeyWithALeaseFlagsOrAShorterLifeIsNotEqual(t *testing.T) {
	dir := writeFiles(t, map[string]string{
		"tree/k": "v",
		"jsonl":  `{"key":"k","type":"string","value":"v"}`,
		"csv":    "key,value,flags\nk,v,0\n",
		"ttl":    "key,value,raftcask_ttl\nk,v,86400\n",
	})
	for _, name := range []string{"tree", "jsonl", "csv", "ttl"} {
		for _, change := range []string{"EXPIRE k 300", "CONSUL WRITE set k v 9 0 -", "SET k v KEEPTTL LEASE "} {
			c, source := clusterAfter(t), filepath.Join(dir, name)
			run := func(want int, args ...string) {
				t.Helper()
				if code, _, stderr := c.run(t.Context(), t, append(args, source)...); code != want {
					t.Errorf("%s of %s, %s: exit code %d, want %d; %s", args, name, change, code, want, stderr)
				}
			}
			run(cli.ExitDone, "import")
			if strings.HasSuffix(change, "LEASE ") {
				lease, err := c.dial(t).Do(t.Context(), "LEASE", "GRANT", 600000)
				if err != nil {
					t.Fatal(err)
				}
				change += fmt.Sprint(lease)
			}
			c.answer(t, change)
			run(cli.ExitFailed, "verify")
			run(cli.ExitFailed, "import")
			run(cli.ExitDone, "import", "--replace")
			run(cli.ExitDone, "import")
			run(cli.ExitDone, "verify")
		}
	}
}

func (c *cluster) dial(t *testing.T) *client.Client {
	sdk, err := client.New(client.Options{Addrs: []string{c.addr}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = sdk.Close() })
	return sdk
}
