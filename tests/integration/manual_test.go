package integration

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

// TestFirstClusterPageWorks: the page's commands make a cluster with TLS and users, which keeps
// every file of an import while its leader is killed, and returns from a backup. No node warns
// about a setting.
func TestFirstClusterPageWorks(t *testing.T) {
	t.Parallel()
	harness.Need(t, "openssl", "version")
	harness.Need(t, "curl", "--version")
	dir := harness.TempDir(t)
	wantInOrder(t, harness.RunPageIn(t, dir, "first-cluster.md"),
		"the settings are valid", "created cluster", "can lose 1 node", "\nhello\n", "\nblue\n", "NOPERM",
		"imported 5000 files", "can lose no node", "can lose 1 node", "holds 5002 keys", "\nblue\n", "identical")
	aboutSettings := regexp.MustCompile(`no effect|setting|password|secret|certificate|\.yaml`)
	for _, node := range []string{"n1", "n2", "n3"} {
		log, err := os.ReadFile(filepath.Join(dir, "first-cluster", node+".log"))
		if err != nil {
			t.Fatal(err)
		}
		for line := range strings.Lines(string(log)) {
			beforeStart := !strings.Contains(line, " node=") // only the settings have been read by then
			if strings.Contains(line, "level=WARN") && (beforeStart || aboutSettings.MatchString(line)) {
				t.Errorf("%s warns about a setting: %s", node, line)
			}
		}
	}
}

func TestGuaranteesPageWorks(t *testing.T) {
	t.Parallel()
	harness.Need(t, "redis-cli", "--version")
	c := harness.StartCluster(t, 3)
	wantInOrder(t, harness.RunPage(t, "guarantees.md", c.Nodes...), "OK\nhello\n")
}

// TestListingsOfTheWatchesPageWork: the section's commands print what their comments say.
func TestListingsOfTheWatchesPageWork(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 1)
	harness.Eventually(t, harness.ReadyTimeout, "the feature level", func() error {
		if refused, ok := harness.Ask(c.Nodes[0].Resp, "RANGE", "svc/").(error); ok {
			return refused
		}
		return nil
	})
	wantInOrder(t, harness.RunPage(t, "watches.md#List and delete by prefix", c.Nodes...),
		"10.0.0.5:5432", "10.0.0.7:80", "10.0.0.8:80", "svc/db\nsvc/web/\n2\n")
}

// TestTourOfTheReadmeWorks: the watch shows both writes, however late it begins, and
// the cluster is whole at the end.
func TestTourOfTheReadmeWorks(t *testing.T) {
	t.Parallel()
	harness.Need(t, "curl", "--version")
	c := harness.StartCluster(t, 3)
	awaitHighestLevel(t, c.Nodes[0])
	var supervisor sync.WaitGroup
	defer supervisor.Wait()
	supervisor.Go(func() { // as make dev does
		if _, err := c.Nodes[1].Wait(harness.ReadyTimeout); err != nil {
			t.Errorf("the tour has not killed n2: %v", err)
			return
		}
		c.Nodes[1].Start()
	})
	out := harness.RunPage(t, "../README.md", c.Nodes...)
	wantInOrder(t, out, "OK\nhello", "hello", "\n2\n", "mail\t(list of 2)", "reset\n", "set\tconfig/color\tblue", "set\tconfig/size\tlarge",
		"ok\n", "can lose 1 node")
}

func wantInOrder(t *testing.T, output string, texts ...string) {
	t.Helper()
	rest := output
	for _, text := range texts {
		var found bool
		if _, rest, found = strings.Cut(rest, text); !found {
			t.Fatalf("%q is missing or out of order in:\n%s", text, output)
		}
	}
}
