package integration

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

func TestSettingsOfFilesAndConfigSetSurviveRestartsAndABackup(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, 3)
	file, audit := filepath.Join(c.Dir, "raftcask.yaml"), filepath.Join(c.Dir, "audit.log")
	edit := func(text string) {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	edit("leader-wait: 40s\netcd-history: 2h\n")
	for _, n := range c.Nodes {
		n.Flags = append([]string{"--config", file, "--audit-log", audit}, n.Flags...)
	}
	c.StartAll()
	c.WaitReady()
	wantReply(t, fmt.Sprint(c.Follower().Ask("CONFIG", "SET", "leader-wait", "50s", "script-time", "200ms")), "OK")

	edit("leader-wait: 40s\netcd-history: 3h\n")
	leader := c.Leader()
	leader.Kill()
	leader.Start()
	c.WaitReady()
	check := func(n *harness.Node) {
		t.Helper()
		awaitReply(t, n, "CONFIG GET etcd-history", "3h")
		awaitReply(t, n, "CONFIG GET leader-wait", "50s")
		awaitReply(t, n, "INFO cluster", "cluster_enabled:0")
		if got := fmt.Sprint(n.Ask("EVAL", "while true do end", "0")); !strings.Contains(got, "200ms") {
			t.Errorf("an endless script at %s: %s", n.ID, got)
		}
	}
	for _, n := range c.Nodes {
		check(n)
	}
	if text, _ := os.ReadFile(audit); !strings.Contains(string(text), `"setting":"leader-wait","value":"50s"`) {
		t.Errorf("the audit log has %s", text)
	}
	backup := filepath.Join(c.Dir, "backup")
	backUp(t, backup, c.AddrList())
	check(startRestored(t, c, backup, "r1", ""))
}
