package integration

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

// startFollowing runs "backup --follow" until the directory has so many whole copies. It returns a
// function that ends the command, and returns its messages.
func startFollowing(t *testing.T, dir, addrs string, bases int, flags ...string) (stop func() string) {
	t.Helper()
	run := harness.StartCLI(t, append([]string{"backup", dir, "--follow", "--addr", addrs}, flags...)...)
	harness.Eventually(t, time.Minute, "a whole copy", func() error {
		if found, _ := filepath.Glob(filepath.Join(dir, "base-*")); len(found) < bases {
			return fmt.Errorf("there are %q", found)
		}
		return nil
	})
	return func() string {
		t.Helper()
		_ = syscall.Kill(run.PID(), syscall.SIGTERM) // Finish tells if it has ended before
		o, err := run.Finish(time.Minute)
		if err != nil || o.Code != 0 {
			t.Fatal(o, err)
		}
		return o.Stderr
	}
}

// restoreAt starts a node with the data of a moment.
func restoreAt(t *testing.T, c *harness.Cluster, dir string, flags ...string) *harness.Node {
	t.Helper()
	n := harness.NewNode(t, c.Dir, fmt.Sprint("r", len(c.Nodes)))
	harness.MustCLI(t, time.Minute, append([]string{"restore", dir, n.Data, "--id", n.ID}, flags...)...)
	c.Nodes = append(c.Nodes, n)
	n.Start()
	n.WaitReady()
	return n
}

func TestRestoreUndoesAFlushAfterTheBackupsNodeHasDied(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	dir, first := filepath.Join(c.Dir, "history"), c.Leader()
	rest := c.Others(first)
	oldCursor := awaitChanges(t, first)
	c.MustWrite("base", 20, first)
	stop := startFollowing(t, dir, strings.Join(harness.Addrs(first, rest[0], rest[1]), ","), 1)
	mustSay(t, 1, "taken by raftcask backup --follow", "backup", dir, "--follow", "--addr", first.Resp)
	c.MustWrite("log", 20, first)
	first.Kill()
	c.MustWrite("later", 20, rest...)
	conn := dialPlain(t, c.Leader())
	conn.send("INCR n", "INCR n", "FLUSHALL", "SET after 1", "ECHO end")
	conn.readUntil("end")
	advice := regexp.MustCompile(`all keys at (\S+); .* --until (\d+)`).FindStringSubmatch(stop())
	if advice == nil {
		t.Fatal("the backup has not reported the flush")
	}

	for i, until := range advice[1:] {
		n := restoreAt(t, c, dir, "--until", until)
		for _, prefix := range []string{"base", "log"} {
			c.MustHave(prefix, 20, n)
		}
		// By the time, writes in the millisecond of the flush are left out.
		if got := fmt.Sprint(n.Ask("MGET", "n", "after")); i == 1 && got != "[2 <nil>]" || !strings.HasSuffix(got, " <nil>]") {
			t.Errorf("until %s: %s", until, got)
		}
		if got := fmt.Sprint(n.Ask("CHANGES", "AFTER", oldCursor)); !strings.HasPrefix(got, "TOOOLD") {
			t.Errorf("a cursor of the old cluster gets %s", got)
		}
	}
	end := restoreAt(t, c, dir)
	if got := fmt.Sprint(end.Ask("KEYS", "*")); got != "[after]" {
		t.Errorf("at the end: %s", got)
	}

	unused := filepath.Join(c.Dir, "unused")
	mustSay(t, 1, "begins later", "restore", dir, unused, "--until", "1")
	mustSay(t, 1, "begins later", "restore", dir, unused, "--until", "2001-01-01 00:00:00")
	mustSay(t, 1, "ends before revision", "restore", dir, unused, "--until", "999999")
	mustSay(t, 2, "neither a revision nor a time", "restore", dir, unused, "--until", "noon")
	mustSay(t, 1, "another cluster", "backup", dir, "--follow", "--addr", end.Resp)
	mustSay(t, 1, "leave --until out", "restore", dir, unused, "--until", time.Now().Format(time.RFC3339Nano))
	mustSay(t, 1, "directory of its own", "backup", c.Dir, "--follow", "--addr", rest[0].Resp)
	if got := fmt.Sprint(rest[0].Ask("RAFTCASK", "BACKUP-LOG", "1", "0")); !strings.Contains(got, "begin with") {
		t.Errorf("the log can be read without a line in the audit log: %.50q", got)
	}
	if _, err := os.Stat(unused); err == nil {
		t.Error("a refused restore has left its directory")
	}
}

func TestFollowingBackupNamesItsGapsAndItsDamage(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 1, shortLog...)
	n, dir, unused := c.Nodes[0], filepath.Join(c.Dir, "history"), filepath.Join(c.Dir, "unused")
	awaitChanges(t, n)
	write := func(value string) (revision string) {
		n.Ask("SET", "k", value)
		return awaitChanges(t, n)
	}
	stop := startFollowing(t, dir, n.Resp, 1)
	before := write("before")
	stop()
	inGap := write("in the gap")
	outrun(t, n, inGap)
	stop = startFollowing(t, dir, n.Resp, 2)
	after := write("after")
	write("last")
	if said := stop(); !strings.Contains(said, "GAP") {
		t.Errorf("the backup has not told of its gap:\n%s", said)
	}
	mustSay(t, 1, "--until "+before+" restores", "restore", dir, unused, "--until", inGap)
	if got := restoreAt(t, c, dir, "--until", before).Ask("GET", "k"); got != "before" {
		t.Errorf("before the gap: %v", got)
	}

	logs, _ := filepath.Glob(filepath.Join(dir, "log-*"))
	last := logs[len(logs)-1]
	data, err := os.ReadFile(last)
	if err != nil {
		t.Fatal(err)
	}
	data[len(data)-1] ^= 1
	if err := os.WriteFile(last, data, 0o600); err != nil {
		t.Fatal(err)
	}
	mustSay(t, 1, "a checksum is wrong; --until "+after+" restores", "restore", dir, unused)

	// The next run mends the log, and removes what is older than it must keep.
	stop = startFollowing(t, dir, n.Resp, 1, "--keep", "1ms")
	harness.Eventually(t, time.Minute, "old files are removed", func() error {
		if files, _ := filepath.Glob(filepath.Join(dir, "*-*")); len(files) != 2 {
			return fmt.Errorf("there are %q", files)
		}
		return nil
	})
	stop()
	if got := restoreAt(t, c, dir).Ask("GET", "k"); got != "last" {
		t.Errorf("after the repair: %v", got)
	}
}

func TestFollowingBackupMakesAWholeCopyEachDay(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 1)
	n, dir := c.Nodes[0], filepath.Join(c.Dir, "history")
	awaitChanges(t, n)
	stop := startFollowing(t, dir, n.Resp, 1)
	n.Ask("SET", "k", "yesterday")
	yesterday := awaitChanges(t, n)
	stop()
	bases, _ := filepath.Glob(filepath.Join(dir, "base-*"))
	older := fmt.Sprint(strings.TrimRight(bases[0], "0123456789"), time.Now().Add(-25*time.Hour).UnixMilli())
	if err := os.Rename(bases[0], older); err != nil {
		t.Fatal(err)
	}
	n.Ask("SET", "k", "today")
	startFollowing(t, dir, n.Resp, 2)()
	for want, flags := range map[string][]string{"yesterday": {"--until", yesterday}, "today": nil} {
		if got := restoreAt(t, c, dir, flags...).Ask("GET", "k"); got != want {
			t.Errorf("restore %v has %v", flags, got)
		}
	}
}

// TestManualUndoesAFlush puts a flush between the page's backup and its restore. A new job arrives,
// and a worker waits, before anybody notices.
func TestManualUndoesAFlush(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 1)
	follow, undo, _ := strings.Cut(harness.PageCommands(t, "backup.md#Point-in-time recovery"), "\n")
	o := bash(t, c, follow+` > follow.log 2>&1 & backup=$!
until grep -s "backed up" follow.log; do kill -0 $backup; sleep 0.1; done
raftcask do --db 1 LPUSH queue:mail old-1
raftcask do --db 2 LPUSH reports old-2
raftcask do FLUSHALL
raftcask do --db 1 LPUSH queue:mail new
raftcask do --db 2 BRPOP reports 0 > worker.log & worker=$!
kill $backup; wait $backup
revision=$(raftcask inspect backups/prod | sed -n 's/.*--until \([0-9]*\).*/\1/p')
`+strings.ReplaceAll(undo, "--until 8", "--until $revision")+`
raftcask do --db 1 LRANGE queue:mail 0 -1
wait $worker; cat worker.log
raftcask restore backups/prod data --id n1 --until $revision`)
	if o.Code != 0 {
		t.Fatal(o)
	}
	wantInOrder(t, o.Stdout, "deleted all keys",
		"would bring back 1 key, and would merge 1", "brought back 1 key, and merged 1", "new\nold-1\n", "reports\nold-2\n", "holds 2 keys")
}
