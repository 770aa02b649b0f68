package integration

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

// aMoment returns a value for --until that lies after all that has happened, and before all that
// will. Backups count in milliseconds, and the cluster's clock may differ by a few.
func aMoment() string {
	time.Sleep(50 * time.Millisecond)
	defer time.Sleep(50 * time.Millisecond)
	return time.Now().Format(time.RFC3339Nano)
}

func TestBackupAfterAFlushDoesNotEraseTheOnlyCopy(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 1)
	n, dir, unused := c.Nodes[0], filepath.Join(c.Dir, "nightly"), filepath.Join(c.Dir, "unused")
	c.MustWrite("k", 20, n)
	backUp(t, dir, n.Resp)
	before := aMoment()
	n.Ask("FLUSHALL")
	mustSay(t, 0, "shared with the generation before", "backup", dir, "--addr", n.Resp)
	if shown := harness.MustCLI(t, time.Minute, "inspect", dir).Stdout; strings.Count(shown, "moment   revision") != 2 || strings.Contains(shown, "GAP") {
		t.Errorf("inspect shows:\n%s", shown)
	}
	mustSay(t, 0, "holds 0 keys", "restore", dir, filepath.Join(c.Dir, "latest"))
	mustSay(t, 1, "leave --until out", "restore", dir, unused, "--until", aMoment())
	restored := restoreAt(t, c, dir, "--until", before)
	c.MustHave("k", 20, restored)

	mustSay(t, 1, "backup of another cluster", "backup", dir, "--addr", restored.Resp, "--keep", "1ms")
	mustSay(t, 1, "backup of another store", "cask", "backup", restored.Data, dir, "--keep", "1ms")
	backUp(t, dir, n.Resp)
	mustSay(t, 0, "holds 20 keys", "restore", dir, filepath.Join(c.Dir, "kept"), "--until", before)
	mustSay(t, 0, "backed up", "backup", dir, "--addr", n.Resp, "--keep", "1ms")
	mustSay(t, 1, "begins later", "restore", dir, unused, "--until", before)
}

func TestInspectShowsWhichGenerationHasTheFlushedKeys(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 1)
	n, dir := c.Nodes[0], filepath.Join(c.Dir, "nightly")
	c.MustWrite("k", 20, n)
	backUp(t, dir, n.Resp)
	harness.MustCLI(t, time.Minute, "do", "--addr", n.Resp, "--db", "2", "HSET", "h", "a", "1", "b", "2")
	backUp(t, dir, n.Resp)
	n.Ask("FLUSHDB")
	backUp(t, dir, n.Resp)
	n.Ask("FLUSHALL")
	backUp(t, dir, n.Resp)

	shown := harness.MustCLI(t, time.Minute, "inspect", dir).Stdout
	var revisions, counts []string
	for _, match := range regexp.MustCompile(`moment +revision (\d+) at \S+ has (\d+) key`).FindAllStringSubmatch(shown, -1) {
		revisions, counts = append(revisions, match[1]), append(counts, match[2])
	}
	if !slices.Equal(counts, []string{"20", "21", "1", "0"}) || !strings.Contains(shown, "keys     0 in the last generation") {
		t.Fatalf("inspect shows:\n%s", shown)
	}
	mustSay(t, 0, "lists the earlier generations, and --until selects one", "restore", dir, filepath.Join(c.Dir, "empty"))
	mustSay(t, 0, "holds 21 keys", "restore", dir, filepath.Join(c.Dir, "full"), "--until", revisions[1])
}

func TestArchiveRemovesWhatAKilledRunHasLeft(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 1)
	script := `touch a.tar.raftcask-123.part b.tar.raftcask-123.part a.tar-123.part && raftcask backup a.tar > /dev/null && echo *.part`
	if o := bash(t, c, script); o.Code != 0 || o.Stdout != "a.tar-123.part b.tar.raftcask-123.part\n" {
		t.Error(o)
	}
}

func TestDirectoryTakesBackupsWithAndWithoutFollow(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 1)
	n, dir := c.Nodes[0], filepath.Join(c.Dir, "backup")
	var revisions []string
	write := func() {
		n.Ask("SET", fmt.Sprint("k", len(revisions)), "v")
		revisions = append(revisions, awaitChanges(t, n))
	}
	awaitChanges(t, n)
	write()
	// A new cluster writes records of its own, so the first generation may end after the write.
	first := harness.MustCLI(t, time.Minute, "backup", dir, "--addr", n.Resp)
	_, rest, _ := strings.Cut(first.Stdout, "up to entry ")
	revisions[0], _, _ = strings.Cut(rest, ":")
	write()
	stop := startFollowing(t, dir, n.Resp, 2)
	write()
	write()
	mustSay(t, 1, "taken by raftcask backup --follow", "backup", dir, "--addr", n.Resp)
	stop()
	write()
	backUp(t, dir, n.Resp)
	for i, revision := range revisions {
		mustSay(t, 0, fmt.Sprintf("holds %d key", i+1), "restore", dir, filepath.Join(c.Dir, revision), "--until", revision)
	}

	// A new generation makes up for a damaged log, which then expires.
	logs, _ := filepath.Glob(filepath.Join(dir, "log-*"))
	data := []byte(textOf(t, logs[0]))
	data[len(data)-1] ^= 1
	if err := os.WriteFile(logs[0], data, 0o600); err != nil {
		t.Fatal(err)
	}
	backUp(t, dir, n.Resp)
	mustSay(t, 0, "holds 5 keys", "restore", dir, filepath.Join(c.Dir, "latest"))
	mustSay(t, 0, "backed up", "backup", dir, "--addr", n.Resp, "--keep", "1ms")
	if logs, _ := filepath.Glob(filepath.Join(dir, "log-*")); len(logs) > 0 {
		t.Errorf("there are still %q", logs)
	}
}

func TestContinuousBackupThatCannotStoreTheLastWritesFails(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 1)
	n, dir := c.Nodes[0], filepath.Join(c.Dir, "backup")
	run := harness.StartCLI(t, "backup", dir, "--follow", "--addr", n.Resp)
	awaitFile(t, filepath.Join(dir, "base-*"), nil)
	n.Kill()
	_ = run.Signal(os.Interrupt) // Finish tells if it has ended before
	if o, err := run.Finish(time.Minute); err != nil || o.Code != 1 || !strings.Contains(o.Stderr, "the last writes may be missing") {
		t.Error(o, err)
	}
}

// awaitFile returns as soon as a file matches a pattern. A busy machine can miss a brief file, so it
// also returns when the work is over, if there is a function that tells.
func awaitFile(t *testing.T, pattern string, over func() bool) {
	t.Helper()
	for looks, end := 1, time.Now().Add(time.Minute); time.Now().Before(end); looks++ {
		if found, _ := filepath.Glob(pattern); len(found) > 0 {
			return
		}
		if over != nil && looks%500 == 0 && over() {
			t.Logf("the moment with %s was missed", pattern)
			return
		}
		time.Sleep(time.Millisecond)
	}
	t.Fatalf("no file matches %s", pattern)
}
